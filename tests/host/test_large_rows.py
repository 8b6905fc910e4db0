"""A program's row may be larger than a payload, a chunk of a snapshot and a frame."""

import asyncio
from zlib import crc32

import pytest

from eraft import limits
from tests.cli.local import WAIT_S
from tests.host.members import GID, free_peers, member

pytestmark = pytest.mark.system

PAYLOAD = bytes(range(251))
TIMES = limits.PEER_OUTPUT_BYTES // len(PAYLOAD) + 1
STEADY = {"balance_interval_s": 3600.0, "retry_s": WAIT_S}


class Repeating:
    """Makes a large row of a small payload."""

    def __init__(self, gid, rows):
        pass

    def apply(self, rows, index, term, payload, replies):
        rows.put(b"large", payload * TIMES)
        if replies is not None:
            replies.append(None)

    def checksum(self, rows):
        return crc32(rows.get(b"large"))


async def test_the_member_that_replaces_another_gets_a_large_row(tmp_path):
    peers = free_peers(4)

    def start(node_id, ids, **more):
        addresses = {it: peers[it] for it in ids}
        return member(tmp_path, node_id, addresses, Repeating, **STEADY, **more)

    async with start(1, (1, 2, 3)) as one, start(2, (1, 2, 3)):
        async with start(3, (1, 2, 3)) as three:
            await asyncio.gather(one.ready(), three.ready())
        await one.propose(GID, PAYLOAD, forward=True)
        async with start(4, (1, 2, 4), replaces=3) as four:
            await four.ready()
            assert await four.read(GID, Repeating.checksum) == crc32(PAYLOAD * TIMES)
