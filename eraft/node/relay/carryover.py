"""The carryover of a relay queue: commands that cannot leave in the batch that the parser made.

Usually a batch is one buffer, which is sent and answered whole. But a leader may execute only its
first commands, a command may time out, and a client may stop reading its replies. `RelayQueue` then
splits the buffer into *runs*, one for each waiter, and keeps them in a list: the carryover. It
calls the functions here to answer a part of a batch, and to put the next batch together.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple, Protocol

from eraft import limits
from eraft._impl import apply
from eraft._shared import pending_replies
from eraft.node.session.reply_queue import PendingReply, ReplyQueue


class Sender(pending_replies.Waiter, Protocol):
    """A waiter for the replies to relayed commands."""

    @property
    def queue(self) -> Any:
        """The `ReplyQueue` of the client, which also identifies the connection."""


class Run(NamedTuple):
    """Consecutive commands of one connection, each encoded, and the waiter for their replies."""

    waiter: Sender
    commands: list[bytes]


def runs_of(waiters: Iterable[Sender], commands: bytes) -> Iterator[Run]:
    """Yield the commands of each waiter of a batch."""
    offset = 0
    for waiter in waiters:
        own = []
        for _ in range(waiter.count):
            start = offset
            _, offset = apply.read_command(commands, start)
            own.append(commands[start:offset])
        yield Run(waiter, own)


def resolve_first(runs: Iterable[Run], replies: list[Any]) -> Iterator[Run]:
    """Answer as many commands as there are replies, and yield the runs that are left."""
    start = 0
    for waiter, commands in runs:
        count = min(len(commands), len(replies) - start)
        if count == len(commands):
            waiter.resolve(replies, start)
        else:
            if count:
                _split(waiter, count).resolve(replies, start)
            yield Run(waiter, commands[count:])
        start += count


def take_first(runs: list[Run]) -> PendingReply:
    """Take the first command out of a batch, and return a pending reply for it alone."""
    waiter, commands = runs.pop(0)
    if len(commands) > 1:
        runs.insert(0, Run(waiter, commands[1:]))
        return _split(waiter, 1)
    assert isinstance(waiter, PendingReply), "no other waiter asks for a reply in pieces"
    return waiter


def _split(pending: Sender, count: int) -> PendingReply:
    """Split the first `count` commands off a run, and return a pending reply for them.

    Their replies can then leave at once. To keep them until the whole run is answered could take
    any amount of memory.
    """
    assert isinstance(pending, PendingReply), "only the parser makes runs of several commands"
    first = PendingReply(pending.queue, count, pending.protocol, 0.0)
    names = pending.names or []
    first.names = names[:count]
    pending.names = names[count:]
    first.prefix, pending.prefix = pending.prefix, b""
    pending.count -= count
    if pending.data is None and not pending.queue.closed:
        pending.queue.add_before(pending, first)
    else:
        first.data = b""  # the run has timed out, or its client is gone: drop the replies
    return first


def size_of(commands: list[bytes]) -> int:
    """Return how many bytes of a batch these commands count as."""
    return sum(map(len, commands)) + limits.RELAY_COMMAND_BYTES * len(commands)


def put_last(carryover: list[Run], queues: set[ReplyQueue]) -> None:
    """Move the commands of the connections that have these queues behind all others."""
    carryover.sort(key=lambda run: run.waiter.queue in queues)


def next_batch(
    carryover: list[Run], is_stalled: Callable[[ReplyQueue], bool]
) -> tuple[list[Run], int]:
    """Take the runs of the next batch out of a carryover, except those of stalled connections.

    Also return the size of the runs for which the batch had no room. The caller charges that to the
    parsers' batch, as backpressure. The runs of a stalled connection count as that connection's
    memory instead, so that a client which does not read cannot block the others.
    """
    taken = []
    left = []
    stalled = {}
    taken_bytes = left_bytes = 0
    stalled_bytes = Counter[ReplyQueue]()
    for run in carryover:
        queue = run.waiter.queue
        if queue not in stalled:
            stalled[queue] = is_stalled(queue)
        size_bytes = size_of(run.commands)
        if stalled[queue]:
            left.append(run)
            stalled_bytes[queue] += size_bytes
        elif taken_bytes < limits.RELAY_BATCH_BYTES:
            taken.append(run)
            taken_bytes += size_bytes
        else:
            left.append(run)
            left_bytes += size_bytes
    carryover[:] = left
    for queue in stalled:
        queue.count_stalled(stalled_bytes[queue])
    return taken, left_bytes
