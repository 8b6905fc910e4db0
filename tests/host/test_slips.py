"""A slip of a program costs little, and has a message that names it."""

import asyncio
import time
from contextvars import ContextVar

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


async def test_a_state_machine_does_not_see_the_context_of_a_caller(tmp_path):
    variable, seen = ContextVar("variable"), set()

    class Looking(Total):
        def apply(self, *args):
            seen.add(variable.get())
            super().apply(*args)

    async def keep_reading(host):
        variable.set("of a caller")
        while True:
            await host.read(GID, lambda *_: seen.add(variable.get()))

    variable.set("of the start")
    async with member(tmp_path, 1, free_peers(1), Looking) as host:
        await host.ready()
        reader = asyncio.create_task(keep_reading(host))
        for _ in range(50):
            await host.propose(GID, b"1")
        reader.cancel()
    assert seen == {"of the start"}


async def test_a_blocked_event_loop_is_named_in_the_log(tmp_path, caplog):
    async with member(tmp_path, 1, free_peers(1)) as host:
        await host.ready()
        await asyncio.sleep(0)
        caplog.clear()
        time.sleep(host._options.election_s + 2 * host._options.tick_s)
        await until(lambda: "the event loop was blocked for" in caplog.text)
