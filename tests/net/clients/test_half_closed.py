"""Clients that send no more, and still read."""

import pytest

from eraft import limits
from tests.cluster.nodes import Node, command
from tests.net.serving import Stream, open_cluster, serving, until

pytestmark = pytest.mark.slow


async def test_a_connection_stays_while_replies_leave(node: Node) -> None:
    async with serving(node.options()) as server:
        stream = await Stream.to(node.client)
        assert await stream.ask("PING") == b"+PONG\r\n"
        (connection,) = server.shell.traffic.clients
        taken = connection.conversation.replies.taken
        assert await stream.ask("PING") == b"+PONG\r\n"
        connection._check_replies(taken)
        assert connection.open
        connection._check_replies(taken + 1)
        assert not connection.open
        stream.writer.close()


@pytest.mark.parametrize("end", [lambda it: it.writer.close(), Stream.reset], ids=["FIN", "reset"])
async def test_the_write_of_a_closed_connection_waits_for_the_patience(
    node: Node, end, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "HALF_CLOSED_S", 0.01)
    monkeypatch.setattr(limits, "RESET_INPUT_S", 0.01)
    async with serving(node.options(patience_s=60.0)) as server:
        await open_cluster(server, "standalone")
        clients = server.node.service.clients
        patient, impatient, other = [await Stream.to(node.client) for _ in range(3)]
        assert await impatient.ask("CLIENT", "TRACKING", "ON") == b"+OK\r\n"
        assert await other.ask("CLIENT", "PAUSE", 3_600_000, "WRITE") == b"+OK\r\n"
        for stream in (patient, impatient):
            stream.writer.write(command("INCR", "n"))
        await until(lambda: sum(it.held is not None for it in clients.values()) == 2)
        end(patient)
        await until(lambda: any(it.session.input_ended for it in clients.values()))
        end(impatient)
        await until(lambda: len(clients) <= 2)
        assert await other.ask("CLIENT", "UNPAUSE") == b"+OK\r\n"
        await until(lambda: len(clients) == 1)
        assert await other.ask("INCR", "n") == b":2\r\n"
        other.writer.close()
