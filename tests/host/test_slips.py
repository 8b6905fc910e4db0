"""A slip of a program costs little, and has a message that names it."""

import asyncio
import time

import pytest

from eraft.errors import BadReply
from tests.host.members import GID, Total, free_peers, member
from tests.net.serving import until

pytestmark = pytest.mark.slow


class Careless(Total):
    """Gives as many replies as the payload says."""

    def apply(self, rows, index, term, payload, replies):
        super().apply(rows, index, term, b"1", None)
        if replies is not None:
            replies += [self.value(rows)] * int(payload)
        return "ignored"


async def test_a_wrong_number_of_replies_fails_only_the_caller(tmp_path):
    peers = free_peers(2)
    one, two = (member(tmp_path, n, peers, Careless) for n in peers)
    async with one, two:
        for host in (one, two):
            for count in (0, 2):
                with pytest.raises(BadReply, match=f"is applied, but .* appended {count} replies"):
                    await host.propose(GID, b"%d" % count, forward=True)
        assert [await it.propose(GID, b"1", forward=True) for it in (one, two)] == [5, 6]


async def test_a_blocked_event_loop_is_named_in_the_log(tmp_path, caplog):
    async with member(tmp_path, 1, free_peers(1)) as host:
        await host.ready()
        await asyncio.sleep(0)
        caplog.clear()
        time.sleep(host._options.election_s + 2 * host._options.tick_s)
        await until(lambda: "the event loop was blocked for" in caplog.text)
