"""The shell detects a freeze by either clock, before it takes any input."""

import asyncio
import socket

import pytest

from eraft import limits
from eraft.types import split_address
from tests.cluster.nodes import command
from tests.net.serving import Stream, open_cluster, serving

pytestmark = pytest.mark.slow

REQUEST = "ERAFT.ONCE", "k", "t", "INCR", "k"


@pytest.mark.parametrize(("clock", "mode"), [("now_s", "cluster"), ("wall_ms", "standalone")])
async def test_no_token_from_before_a_freeze_is_executed(node, clock, mode):
    async with serving(node.options()) as server:
        await open_cluster(server, mode)
        address, turn = server.options.client, server.node.turn
        served, other = await Stream.to(address), await Stream.to(address)
        assert await served.ask("ERAFT.ONCE", "n", "first", "INCR", "n") == b":1\r\n"

        # The event loop stands still from here to the next `await`.
        count = 2 * limits.CLIENTS_ACCEPTED_AT_ONCE + 1
        unaccepted = [socket.create_connection(split_address(address)) for _ in range(count)]
        served.writer.write(command(*REQUEST))
        unaccepted[-1].sendall(command(*REQUEST))
        frozen = limits.FREEZE_S if clock == "now_s" else int(1000 * limits.FREEZE_S)
        setattr(turn, clock, getattr(turn, clock) - frozen)

        assert await served.reader.readline() == b""
        assert await asyncio.to_thread(unaccepted[-1].recv, 9) == b""
        assert await other.ask("EXISTS", "k") == b":0\r\n"
        new = await Stream.to(address)
        assert await new.ask(*REQUEST) == b":1\r\n"
        for it in (*unaccepted, served.writer, other.writer, new.writer):
            it.close()
