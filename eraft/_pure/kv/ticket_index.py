"""The tickets of a group in memory, with their rows. `eraft.shardkv.tickets` has the rules.

The format of the rows is described in `records` there.
"""

from __future__ import annotations

import struct
from collections import OrderedDict
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from enum import IntEnum
from heapq import heappop, heappush
from itertools import count
from operator import attrgetter
from typing import Any, Final, NamedTuple, Protocol, TypeAlias

from eraft._pure.kv.row_codec import digest_change

__all__ = ["HEAD", "KEY", "Answer", "State", "Ticket", "TicketIndex", "put_row", "ready"]

KEY: Final = struct.Struct(">HI")
"""Behind the prefix of the rows: bucket and slot."""
HEAD: Final = struct.Struct(">BQQQQI")
"""State, node, serial number, place, expiry time, and the size of the call."""

Line: TypeAlias = "OrderedDict[Ticket, None]"
"""The tickets with one condition at one key, oldest first."""
_numbers = count()


class State(IntEnum):
    """The state of a ticket."""

    WAITING = 0
    """It is in its lines."""
    FILLED = 1
    """It has the reply to its command."""
    FLUSHED = 2
    """It has the reply, but a flush has come since: its elements are never returned."""
    AGAIN = 3
    """Its command was not executed. In place of a reply it has the call to ask for next."""
    LASTING = 4
    """It has the reply to a move that an eviction could not undo, and that must not be repeated."""


class Answer(NamedTuple):
    """The reply to `_TICKETS`."""

    evictions: int
    kept: Sequence[int]
    """The tickets that were to leave, but are filled."""
    evictions_before: int
    """Those before the message was executed: the answer may be to a repeat of it."""


class Rows(Protocol):
    """This stands for `eraft.storage.replica_rows.ReplicaRows`, which this layer cannot import."""

    digest: int
    awaited: dict[bytes, Any]
    signalled: dict[bytes, None]
    key_index: Any

    def get(self, key: bytes) -> bytes | None: ...
    def put(self, key: bytes, row: bytes) -> None: ...
    def delete(self, key: bytes) -> None: ...


class Ticket:
    """A ticket without its reply. It belongs to the start in the session of its node."""

    __slots__ = ("bucket", "call", "expiry_ms", "node", "place", "serial", "slot", "state")

    def __init__(
        self, bucket: int, slot: int, node: int, serial: int, place: int, call: Any
    ) -> None:
        self.bucket = bucket
        self.slot = slot
        self.node = node
        self.serial = serial
        self.place = place
        """Higher than that of all tickets in its bucket when it was made, and again when filled."""
        self.call = call
        """An `eraft.shardkv.tickets.calls.Call`."""
        self.state = State.WAITING
        self.expiry_ms = 0
        """That of the key from which it has popped, 0 for none."""


class _Bucket:
    """The tickets of one bucket. Its next place and slot follow from them alone."""

    __slots__ = ("free_slots", "tickets")

    def __init__(self, tickets: Iterable[Ticket] = ()) -> None:
        self.tickets = dict.fromkeys(sorted(tickets, key=attrgetter("place")))
        slots = {it.slot for it in self.tickets}
        self.free_slots = [it for it in range(max(slots, default=0)) if it not in slots]
        """A heap of all free slots below the highest that was taken."""

    def next_place(self) -> int:
        return next(reversed(self.tickets)).place + 1 if self.tickets else 0

    def take_slot(self) -> int:
        return heappop(self.free_slots) if self.free_slots else len(self.tickets)


class TicketIndex:
    """Keeps `rows.awaited`, which has the lines of each row key by their condition.

    `read_call` is `eraft.shardkv.tickets.calls.read`, which this layer cannot import.
    """

    def __init__(self, rows: Rows, prefix: bytes, read_call: Callable[..., Any]) -> None:
        self.read_call = read_call
        self.filled: list[Ticket] = []
        """The tickets that were settled since the replica has cleared this."""
        self.entry_index = self.entry_bytes = 0
        """The last entry that has filled a ticket, and the size of its replies."""
        self.of_fronts: dict[tuple[int, int], dict[int, Ticket]] = {}
        """By bucket and node, then by serial number. None of these is empty."""
        self.waiting = 0
        self.keys = 0
        """The sum of `Call.keys` of the tickets that wait."""
        self.ending: OrderedDict[tuple[bytes, Any], Line] = OrderedDict()
        """The lines whose conditions `can_end`, with their row keys."""
        self._rows = rows
        self._prefix = prefix
        self._buckets: dict[int, _Bucket] = {}
        rows.awaited.clear()

    def buckets(self) -> list[int]:
        """Return the buckets that have tickets, in their order."""
        return sorted(self._buckets)

    def of_bucket(self, number: int) -> list[Ticket]:
        """Return the tickets of one of the `buckets`, by their places."""
        return list(self._buckets[number].tickets)

    def holds(self, ticket: Ticket) -> bool:
        """Return whether a ticket still exists."""
        bucket = self._buckets.get(ticket.bucket)
        return bucket is not None and ticket in bucket.tickets

    def restore(self, number: int, tickets: list[Ticket]) -> None:
        """Take all tickets of a bucket, which are read from their rows."""
        self._buckets[number] = _Bucket(tickets)
        for ticket in self._buckets[number].tickets:
            self.of_fronts.setdefault((number, ticket.node), {})[ticket.serial] = ticket
            if ticket.state is State.WAITING:
                self._enter_lines(ticket)

    def issue(self, number: int, node: int, serial: int, call: Any) -> Ticket | None:
        """Return a new ticket, for `wait` or `settle`; None if its serial number is taken."""
        tickets = self.of_fronts.setdefault((number, node), {})
        if serial in tickets:
            return None
        bucket = self._buckets.get(number) or self._buckets.setdefault(number, _Bucket())
        ticket = Ticket(number, bucket.take_slot(), node, serial, bucket.next_place(), call)
        bucket.tickets[ticket], tickets[serial] = None, ticket
        return ticket

    def wait(self, ticket: Ticket) -> None:
        """Put the newest ticket into its lines, and write it."""
        self._enter_lines(ticket)
        self._put(ticket, b"")

    def _enter_lines(self, ticket: Ticket) -> None:
        self.waiting += 1
        self.keys += ticket.call.keys
        for row_key, condition in ticket.call.conditions:
            line = self._rows.awaited.setdefault(row_key, {}).setdefault(condition, OrderedDict())
            if not line and condition.can_end:
                self.ending[row_key, condition] = line
            line[ticket] = None

    def leave_lines(self, ticket: Ticket) -> None:
        """Take a waiting ticket out of its lines, before `settle`."""
        awaited = self._rows.awaited
        self.waiting -= 1
        self.keys -= ticket.call.keys
        for row_key, condition in ticket.call.conditions:
            lines = awaited[row_key]
            del lines[condition][ticket]
            if not lines[condition]:
                del lines[condition]
                self.ending.pop((row_key, condition), None)
                if not lines:
                    del awaited[row_key]

    def settle(self, ticket: Ticket, state: State, reply: bytes) -> None:
        """Write a ticket that is in no line with its reply, and give it the next place."""
        bucket = self._buckets[ticket.bucket]
        ticket.state, ticket.place = state, bucket.next_place()
        del bucket.tickets[ticket]
        bucket.tickets[ticket] = None
        self._put(ticket, reply)
        self.filled.append(ticket)

    def restate(self, ticket: Ticket, state: State) -> None:
        """Change the state of a ticket that has a reply."""
        reply, ticket.state = self.reply(ticket), state
        self._put(ticket, reply)

    def reply(self, ticket: Ticket) -> bytes:
        """Return the reply of a ticket that does not wait."""
        row = self._rows.get(self._key(ticket))
        assert row is not None, "each ticket has a row"
        return row[HEAD.size + len(ticket.call.encoded) :]

    def delete(self, ticket: Ticket) -> None:
        """Delete a ticket with its row."""
        self._rows.delete(self._key(ticket))
        self.forget(ticket)

    def forget(self, ticket: Ticket) -> None:
        """Drop a ticket from memory."""
        if ticket.state is State.WAITING:
            self.leave_lines(ticket)
        bucket, front = self._buckets[ticket.bucket], (ticket.bucket, ticket.node)
        del bucket.tickets[ticket], self.of_fronts[front][ticket.serial]
        heappush(bucket.free_slots, ticket.slot)
        if not bucket.tickets:
            del self._buckets[ticket.bucket]
        if not self.of_fronts[front]:
            del self.of_fronts[front]

    def _key(self, ticket: Ticket) -> bytes:
        return self._prefix + KEY.pack(ticket.bucket, ticket.slot)

    def _put(self, ticket: Ticket, reply: bytes) -> None:
        call = ticket.call.encoded
        head = HEAD.pack(
            ticket.state, ticket.node, ticket.serial, ticket.place, ticket.expiry_ms, len(call)
        )
        put_row(self._rows, self._key(ticket), head + call, reply)


def put_row(rows: Rows, key: bytes, covered: bytes, reply: bytes) -> None:
    """Write a row of which the digest covers only the first part."""
    digest = digest_change(rows.digest, key, covered)
    rows.put(key, covered + reply)
    rows.digest = digest


def ready(
    rows: Rows, holds: Callable[[bytes, Any], bool], served: Container[Ticket]
) -> Iterator[Ticket]:
    """Yield the oldest ticket at a signalled key whose condition `holds`, until there is none.

    The caller executes each before it asks for the next, and takes it out of its lines or adds it
    to `served`.
    """
    heap: list[tuple[int, int, bytes, Any, Line]] = []

    def push(row_key: bytes, condition: Any, line: Line) -> None:
        if (first := _first(line, served)) is not None:
            heappush(heap, (first.place, next(_numbers), row_key, condition, line))

    def push_signalled() -> None:
        for row_key in rows.signalled:
            for condition, line in rows.awaited.get(row_key, {}).items():
                push(row_key, condition, line)

    push_signalled()
    rows.signalled.clear()
    while heap:
        place, _, row_key, condition, line = heappop(heap)
        ticket = _first(line, served)
        if ticket is not None and ticket.place == place:
            if rows.key_index.lacks(row_key) or not holds(row_key, condition):
                continue
            yield ticket
            if ticket.call.is_move:  # no other command adds an element
                push_signalled()
            rows.signalled.clear()
        push(row_key, condition, line)


def _first(line: Line, served: Container[Ticket]) -> Ticket | None:
    for ticket in line:
        if ticket not in served:
            return ticket
    return None
