"""Entries that wait for more commands are made in time, although nothing else happens."""

import pytest

from tests.cluster.nodes import Node
from tests.net.serving import serving, until

pytestmark = pytest.mark.slow


async def test_each_wait_for_more_commands_ends(node: Node) -> None:
    async with serving(node.options()) as server:
        turn = server.node.turn
        for _ in range(2):
            turn.linger(server.node.replicas[0], turn.now_s)
            server.shell.schedule()
            await until(lambda: not turn.lingering)
