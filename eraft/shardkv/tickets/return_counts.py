"""The counts of returns, by which a job that no worker can take goes to a dead list.

A front says with its `back` whether a return counts, and why: see `messages.Cause`. An eviction
never counts. The counts are an ordinary hash in the bucket of their queues, so moves and backups
need no code for them:

    eraft:returns         in standalone mode
    eraft:returns:{TAG}   in cluster mode

Each reason has a count of its own. The field is the delivery tag for a missing note, or the SHA-1
of an unread element, and then the name of the queue. A receipt for an equal element deletes both
fields. Logs depend on the constants here.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import product
from typing import Final, NamedTuple, TypeAlias

from eraft import databases, limits
from eraft._impl import row_codec as codec
from eraft._shared import ticket_index
from eraft.shardkv.fiber import Steps
from eraft.shardkv.tickets import dead_lists
from eraft.shardkv.tickets.dead_lists import Reason, Record
from eraft.shardkv.tickets.returns import Return
from eraft.shardkv.types.keyspace import Data

Ticket: TypeAlias = ticket_index.Ticket

COUNTS: Final = b"eraft:returns"
COUNTS_TTL_MS: Final = 24 * 3600 * 1000
"""The hash expires so long after its last count. That is needed because a job can also leave its
queue without a ticket, and then no receipt deletes its count."""
MAX_COUNTS = 10_000
"""The counts of such jobs are never deleted one by one. So all counts begin anew once the hash has
more fields than this."""


class DeadJob(NamedTuple):
    """A job that was set aside, for the leader's log."""

    database: int
    queue: bytes
    record: Record


def counts_key(tag: bytes, queue: bytes) -> bytes:
    """Return the stored key of the counts, given the tag of the database and a stored queue."""
    return tag + COUNTS if tag else b"%b:{%b}" % (COUNTS, dead_lists.hash_tag(queue))


class ReturnCounts:
    """The counts in a group. `run` executes a command on stored keys."""

    def __init__(self, data: Data, run: Callable[[list[bytes]], Steps]) -> None:
        self.dead_jobs: list[DeadJob] = []
        """The jobs that were set aside since the node last cleared this list."""
        self._data = data
        self._run = run

    def count(self, ticket: Ticket, reason: Reason, max_returns: int, found: Return) -> Steps:
        """Count the return of a ticket's elements, and set aside those that have no return left.

        Return the other elements, which go back to their queue.
        """
        key = ticket.call.counts_key
        queue = found.key.removeprefix(ticket.call.tag)
        counts: dict[bytes, int] = {}  # equal elements in one reply count once
        returning = []
        for args in found.elements:
            field = _field(ticket, queue, args[-1], reason)
            if field and field not in counts:
                counts[field] = yield from self._increment(key, field)
            # The count includes this return, which has not happened yet.
            returns = counts.get(field, 0) - 1
            if returns >= max_returns and (
                yield from self._set_aside(ticket, found, args, reason, returns)
            ):
                yield from self._run([b"HDEL", key, field])
            else:
                returning.append(args)
        return returning

    def _increment(self, key: bytes, field: bytes) -> Steps:
        """Return the new count, or 0 if a client has stored something else in its place."""
        fields = yield from self._run([b"HLEN", key])
        if type(fields) is int and fields > MAX_COUNTS:
            yield from self._run([b"DEL", key])
        count = yield from self._run([b"HINCRBY", key, field, b"1"])
        if type(count) is not int:
            return 0
        yield from self._run([b"PEXPIREAT", key, b"%d" % (self._data.clock_ms + COUNTS_TTL_MS)])
        return count

    def _set_aside(
        self, ticket: Ticket, found: Return, args: list[bytes], reason: Reason, returns: int
    ) -> Steps:
        """Put an element on the dead list of its queue; return False if that cannot take it."""
        tag = ticket.call.tag
        element = args[-1]
        queue = found.key.removeprefix(tag)
        dead_key = tag + dead_lists.dead_key(queue, standalone=bool(tag))
        reasons_key = tag + dead_lists.reasons_key(queue, standalone=bool(tag))
        if len(reasons_key) > limits.KEY_SIZE_BYTES:
            return False
        length = yield from self._run([b"LPUSH", dead_key, element])
        if type(length) is not int:
            return False
        if length == 1:  # an operator may have deleted the last list, and not its records
            yield from self._run([b"DEL", reasons_key])
        # Only a member of a sorted set has two arguments: its score, and itself.
        score = args[0].decode() if len(args) > 1 else None
        record = Record(reason, returns, self._data.clock_ms, found.command[0].decode(), score)
        yield from self._run([b"HSET", reasons_key, dead_lists.field_of(element), record.encode()])
        database = databases.TAGS.index(tag) if tag else 0
        self.dead_jobs.append(DeadJob(database, queue, record))
        return True

    def exist(self, ticket: Ticket) -> bool:
        """Return whether any job in the bucket of a ticket may have a count."""
        row_key = codec.data_key(self._data.prefix, ticket.call.counts_key)
        return self._data.head(row_key) is not None

    def reset(self, ticket: Ticket, found: Return) -> Steps:
        """Delete the counts of the elements for which a ticket has got its receipt."""
        queue = found.key.removeprefix(ticket.call.tag)
        for args, reason in product(found.elements, (Reason.UNREAD, Reason.UNNOTED)):
            if field := _field(ticket, queue, args[-1], reason):
                yield from self._run([b"HDEL", ticket.call.counts_key, field])


def _field(ticket: Ticket, queue: bytes, element: bytes, reason: Reason) -> bytes:
    """Return the field for the count of an element, or b"" if it is not counted.

    A small element fits into the buffers of any socket, so reading it cannot have killed a worker.
    That is why the token of a semaphore or a lock is never set aside.
    """
    if reason is Reason.UNNOTED:
        return ticket.delivery_tag + queue if ticket.delivery_tag else b""
    return dead_lists.field_of(element) + queue if len(element) >= limits.COUNTED_JOB_BYTES else b""
