"""An error in what a node does for one client ends that connection and no other one."""

from __future__ import annotations

from contextlib import AbstractContextManager, nullcontext
from types import FrameType
from typing import Any

import pytest

from eraft._impl import IMPL
from eraft.errors import StorageError
from eraft.node.clients import (
    command_handlers,
    connection,
    input_parsing,
    parser_setup,
    shard_reads,
    shortcuts,
)
from eraft.node.clients.cluster import key_commands
from eraft.node.session import reply_queue
from eraft.node.session.reply_queue import ReplyQueue
from tests.injection import injected, recorded
from tests.sim import conversation
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow


FILES = {
    module.__file__
    for module in (
        *(command_handlers, shortcuts, connection, input_parsing, parser_setup),
        *(key_commands, shard_reads, reply_queue),
    )
}
NOT_HERE = {
    *("take", "close", "on_lost", "input_bytes", "gone"),
    *("close_on_error", "abort", "_abort", "count_memory", "_watched_bytes", "do_nothing"),
}
"""What the shell calls, what read queues ask, and what ends a connection because of an error."""

OWNERS = ("self", "connection", "client", "parser")
"""The arguments that tell for whom a function works."""

COMMANDS = (
    *("SET {a}v 1", "SET {b}v 2", "SET {a}v 3", "APPEND {b}v x", "GET {a}v", "GET {b}v"),
    *("MGET {a}v {a}w", "SET {a}v 3 EX 100", "DBSIZE", "PING", "GETSET {b}v 4"),
)


class Victim:
    """The client for which an error comes up."""

    client: Any = None

    def concerns(self, frame: FrameType) -> bool:
        """Whether this code is at work for the client."""
        code = frame.f_code
        if self.client is None or code.co_filename not in FILES or code.co_name in NOT_HERE:
            return False
        owner = next((frame.f_locals[it] for it in OWNERS if it in frame.f_locals), None)
        for name in ("client", "slot", "queue"):
            owner = getattr(owner, name, owner)
        return owner is not None and owner in (self.client, self.client.replies, self.client.parser)


def exchange(world: World, victim: Victim, number: int, during: AbstractContextManager[Any]) -> str:
    """Let three clients fill the same batches; return why the second one's connection ended."""
    first, second, last = (world.connect(1) for _ in range(3))
    victim.client = second.client
    with during:
        first.send("INCR {a}n", f"GETSET {{b}}first {number}")
        second.send("\r\n".join(COMMANDS))
        last.send(f"GETSET {{a}}last {number}", "INCR {b}n", "GET {a}last")
        world.tick(2)
    before, now = (b"$%d\r\n%d\r\n" % (len(str(it)), it) for it in (number - 1, number))
    assert first.received == b":%d\r\n" % number + before
    assert last.received == before + b":%d\r\n" % number + now
    return second.closed


@pytest.mark.ci
def test_an_error_at_any_line_ends_one_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ReplyQueue, "close_on_error", conversation.close_on_error)
    world, victim = opened(2, 1), Victim()
    world.connect(1).send("SET {a}n 0", "SET {b}n 0", "SET {b}first 0", "SET {a}last 0")
    with recorded(victim.concerns) as found:
        exchange(world, victim, 1, nullcontext())
    # Compiled modules have no lines to trace, so the release check repeats this in pure Python.
    assert len(found) > (30 if IMPL == "cython" else 150)
    for number, place in enumerate(found, 2):
        injection = injected(place, victim.concerns)
        assert exchange(world, victim, number, injection).startswith("Injected"), place


def test_a_broken_store_stops_the_node(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ReplyQueue, "close_on_error", conversation.close_on_error)
    world = opened(1, 1)
    client = world.connect(1).client
    with pytest.raises(StorageError):
        client.close_on_error(StorageError("test"))
    assert not client.closed
