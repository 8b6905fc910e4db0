"""Clients that write much before they read: the node stops to work for them until they do."""

import socket
from pathlib import Path

import pytest

from tests.cluster.nodes import command
from tests.net.serving import Stream, serving_tls, until

pytestmark = pytest.mark.system


@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
async def test_the_node_waits_each_time_that_a_client_does_not_read(
    tmp_path: Path, tls: bool
) -> None:
    async with serving_tls(tmp_path) as server:
        stream = await (Stream.with_tls(server) if tls else Stream.to(server.options.client))
        # By itself the kernel lets this buffer grow, on some machines until all replies fit in it.
        sock = stream.writer.get_extra_info("socket")
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1_000_000)
        assert await stream.ask("PING") == b"+PONG\r\n"
        (connection,) = server.shell.traffic.clients
        for _ in range(2):
            stream.writer.write(command("COMMAND") * 1000 + command("PING"))
            await until(lambda: connection.conversation.output_full)
            last = b""
            while not last.endswith(b"+PONG\r\n"):
                last = last[-7:] + await stream.reader.read(1_000_000)
            await until(lambda: not connection.conversation.output_full)
        stream.writer.close()
