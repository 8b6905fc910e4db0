"""Clients that send no more, and still read."""

import pytest

from tests.cluster.nodes import Node
from tests.net.serving import Stream, serving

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
