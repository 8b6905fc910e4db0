"""Jobs of queues, as each replica applies them: a batch of producers, and as many workers."""

import sys
from collections.abc import Iterator
from importlib import import_module
from itertools import count
from random import Random
from types import ModuleType
from typing import Any

import pytest

from bench.conftest import BATCH, Hot, Measure
from eraft._impl import IMPL

VALUE = b"v" * 64
BACKLOG = 2000
Command = list[bytes]


class Replica:
    """The state machine of a group, and a node whose clients block."""

    def __init__(self) -> None:
        self._calls = import_module("eraft.shardkv.tickets.calls")
        self._messages = import_module("eraft.shardkv.tickets.messages")
        self._decode = import_module("eraft._impl").reply_codec.decode
        self._bucket = import_module("eraft._impl").hashing.bucket_of(b"queue")
        self.group = import_module("tests.shardkv.group").Group()
        self.group.configure()
        self._numbers = count(1)

    def serve(self, pop: Command, push: Command) -> list[Any]:
        """Block a batch of workers, and push a job for each. Return the workers' replies."""
        number, tickets = next(self._numbers), self.group.state_machine.tickets
        call, serials = self._calls.encode(b"", pop), range(number * BATCH, (number + 1) * BATCH)
        done = [ticket.serial for ticket in tickets.filled]
        tickets.filled.clear()
        head = self._messages.Head(self._bucket, 1, 1, number, 0)
        message = self._messages.Message(head, [(it, call) for it in serials], done, (), ())
        self.group.entry(message.command(), *[push] * BATCH)
        return [self._decode(tickets.index.reply(ticket)) for ticket in tickets.filled]


def forget_modules() -> dict[str, ModuleType]:
    """Remove the modules of eraft and its tests from those that are imported, and return them."""
    names = [it for it in sys.modules if it.partition(".")[0] in ("eraft", "tests")]
    return {name: sys.modules.pop(name) for name in names}


@pytest.fixture
def replica(hot: Hot, monkeypatch: pytest.MonkeyPatch) -> Iterator[Replica]:
    """A replica that has only the twins of one implementation."""
    assert hot.apply  # refuses a traced build
    if hot.impl == IMPL:
        yield Replica()
        return
    # A job passes many twins, and each module has chosen its own when it was imported.
    monkeypatch.setenv("ERAFT_IMPL", hot.impl)
    modules = forget_modules()
    try:
        yield Replica()
    finally:
        forget_modules()
        sys.modules.update(modules)


def words(text: str) -> Command:
    return text.encode().split()


def test_list(replica: Replica, measure: Measure) -> None:
    pop, push = words("BRPOP queue 0"), [*words("LPUSH queue"), VALUE]
    replies = measure("queues: LPUSH to blocked BRPOP", replica.serve, pop, push)
    assert replies == [[b"queue", VALUE]] * BATCH


def test_stream(replica: Replica, measure: Measure) -> None:
    replica.group.execute(*words("XGROUP CREATE queue workers $ MKSTREAM"))
    pop = words("XREADGROUP GROUP workers worker COUNT 1 BLOCK 0 STREAMS queue >")
    push = [*words(f"XADD queue MAXLEN ~ {BACKLOG} * job"), VALUE]
    replica.group.entry(*[push] * BACKLOG, words("XGROUP SETID queue workers $"))

    def run() -> list[Any]:
        ids = [reply[0][1][0][0] for reply in replica.serve(pop, push)]
        return replica.group.entry(*([b"XACK", b"queue", b"workers", it] for it in ids))

    assert measure("queues: XADD, XREADGROUP, XACK", run) == [1] * BATCH


def test_sorted_set(replica: Replica, measure: Measure) -> None:
    chance = Random(1)

    def add(score: int) -> Command:
        return [b"ZADD", b"queue", b"%d" % score, b"%d" % chance.getrandbits(48)]

    replica.group.entry(*map(add, range(BATCH, BATCH + BACKLOG)))
    batch = [*map(add, range(BATCH)), *[words("ZPOPMIN queue")] * BATCH]
    assert measure("queues: ZADD, ZPOPMIN", replica.group.entry, *batch)[:BATCH] == [1] * BATCH
