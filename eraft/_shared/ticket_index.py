"""The in-memory index of a group's tickets, which are its blocked commands.

Each ticket is a replicated row. With this index, a push finds the oldest ticket that waits for its
key, and a front's message finds its own tickets, without reading rows. `eraft.shardkv.tickets` and
the compiled `ticket_handlers` both update it. That package has the rules, and its `records`
describes the rows.
"""

from __future__ import annotations

import struct
from collections import OrderedDict
from collections.abc import Callable, Container, Iterator, Sequence
from enum import IntEnum
from heapq import heappop, heappush
from itertools import count
from operator import attrgetter
from typing import Any, Final, NamedTuple, Protocol, TypeAlias

from eraft.errors import InvariantViolation

KEY: Final = struct.Struct(">HI")
"""Behind the prefix of the rows: bucket and slot."""
HEAD: Final = struct.Struct(">BQQQQI")
"""State, node, serial number, place, expiry time, and the size of the call."""
_HEAD_BYTES: Final = HEAD.size

Line: TypeAlias = "OrderedDict[Ticket, None]"
"""The tickets with one condition at one key, oldest first."""
_numbers = count()
"""Breaks ties in the heap of `ready`, so that conditions and lines are never compared."""


class State(IntEnum):
    """The state of a ticket."""

    WAITING = 0
    """The ticket waits in the line of each of its keys."""
    FILLED = 1
    """The command was executed, and the ticket holds its reply."""
    FLUSHED = 2
    """Filled, but a flush has followed. The popped elements never return to their key."""
    AGAIN = 3
    """The command was not executed. In place of a reply, the ticket holds the call that its front
    should send next."""
    LASTING = 4
    """Filled by a move of an element that an eviction could not undo. The move must not be
    repeated."""
    UNNOTED = 5
    """Filled with a message of Celery, whose note has not come: see `shardkv.tickets.notes`."""
    NOTED = 6
    """That note has come. The message never returns to its key, but the reply may be unsent."""


_WAITING: Final = State.WAITING
_UNNOTED: Final = State.UNNOTED


class Answer(NamedTuple):
    """The reply to `_TICKETS`."""

    evictions: int
    """The count of the front's evictions, as its session has it."""
    kept: Sequence[int]
    """The serial numbers of tickets that the front wanted to cancel, but that are already
    filled."""
    evictions_before: int
    """The count of evictions before the message was first executed; this may answer a repeat."""


class Rows(Protocol):
    """This stands for `eraft.storage.replica_rows.ReplicaRows`, which this layer cannot import."""

    data_prefix: bytes
    awaited: dict[bytes, Any]
    signalled: dict[bytes, None]
    unnoted: dict[bytes, list[Any]]
    noted: list[list[Any]]
    key_index: Any

    def get(self, key: bytes) -> bytes | None: ...
    def delete(self, key: bytes) -> None: ...


class Call:
    """The command of a ticket, read for the rows of one replica; see `shardkv.tickets.calls`."""

    def __init__(
        self,
        encoded: bytes,
        tag: bytes,
        args: list[bytes],
        request: Any,
        conditions: tuple[tuple[bytes, Any], ...],
        sources: tuple[bytes, ...],
        keys: int,
        is_move: bool,
        counts_key: bytes,
        marks_key: bytes,
    ) -> None:
        self.encoded = encoded
        self.tag = tag
        self.command = encoded[len(tag) :]
        self.args = args
        self.is_move = is_move
        """Whether the command pushes its element to another key, as BLMOVE does."""
        self.request = request
        """Its `BlockingRequest`, None if the command never waits."""
        self.conditions = conditions
        """Each `Condition` with its row key; each pair once."""
        self.sources = sources
        """The row keys from which the command pops elements that can be returned, in its order."""
        self.keys = keys
        """The number of keys that the call counts towards limits.WAITED_KEYS."""
        self.counts_key = counts_key
        """The stored key of the counts of returns; empty without `sources`."""
        self.marks_key = marks_key
        """The stored key of the marks of queues; empty unless the call can await a note."""


class Ticket:
    """A ticket in memory; its reply is only in its row.

    It belongs to the process of its front, the one whose start is recorded in that node's session.
    """

    def __init__(
        self, bucket: int, slot: int, node: int, serial: int, place: int, call: Call
    ) -> None:
        self.bucket = bucket
        self.slot = slot
        """The number that names its row within the bucket. Later tickets reuse it."""
        self.node = node
        self.serial = serial
        """The number that its front has given it."""
        self.place = place
        """The position in the order of its bucket's tickets. A ticket goes to the end when it is
        issued, and again when it is settled."""
        self.call = call
        self.state = _WAITING
        self.expiry_ms = 0
        """The expiry time of the key from which the command has popped, 0 for none."""
        self.reply_bytes = 0
        """The size of its encoded reply."""
        self.delivery_tag = b""
        """The tag of its message while it is UNNOTED, and otherwise empty."""
        self.queue = b""
        """The key from which that message was popped, as clients know it."""
        self.key = b""
        """The key of the ticket's row, which is set when the ticket enters an index."""
        self._of_front: dict[int, Ticket]
        self._home: _Bucket | None = None
        self._earlier: Ticket | None = None
        self._later: Ticket | None = None


class _Bucket:
    """The tickets of one bucket.

    The next place and slot depend only on the present tickets, so a restarted replica chooses the
    same ones as the others.
    """

    def __init__(self) -> None:
        self.last: Ticket | None = None
        """The end of a doubly linked list, which is in the order of the places."""
        self.count = 0
        self.free_slots: list[int] = []
        """A heap of all free slots below the highest that was taken. So if it is empty, the tickets
        have the slots below `count`."""
        self.row_keys: dict[int, bytes] = {}
        """The row key of each slot. Jobs reuse a few slots, and a reused key is not hashed
        again."""

    def next_place(self) -> int:
        return 0 if self.last is None else self.last.place + 1

    def append(self, ticket: Ticket) -> None:
        ticket._home = self
        ticket._earlier = self.last
        if self.last is not None:
            self.last._later = ticket
        self.last = ticket
        self.count += 1

    def unlink(self, ticket: Ticket) -> None:
        if ticket._earlier is not None:
            ticket._earlier._later = ticket._later
        if ticket._later is None:
            self.last = ticket._earlier
        else:
            ticket._later._earlier = ticket._earlier
        ticket._home = ticket._earlier = ticket._later = None
        self.count -= 1

    def check_invariants(self, tickets: list[Ticket]) -> None:
        """Raise InvariantViolation unless the next place and slot are free. For tests."""
        places = [it.place for it in tickets]
        if not tickets or len(tickets) != self.count or places != sorted(set(places)):
            raise InvariantViolation(f"ticket index: {self.count} tickets have the places {places}")
        slots = sorted([it.slot for it in tickets] + self.free_slots)
        if slots != list(range(len(slots))):
            raise InvariantViolation(f"ticket index: the taken and the free slots are {slots}")


class TicketIndex:
    """The tickets of one replica, by bucket, by front, and by the keys that they wait for.

    The last of these is `rows.awaited`, which maps a row key and a condition to a `Line`. The
    UNNOTED tickets are also in `rows.unnoted`, by their delivery tags. Between two commands, all of
    these follow from the lists of the buckets, so a replica that has restarted has the same.

    `read_call` and `put_row` are `calls.read` and `Records.put_row` of `eraft.shardkv.tickets`,
    which this layer cannot import.
    """

    def __init__(
        self,
        rows: Rows,
        prefix: bytes,
        read_call: Callable[..., Call],
        put_row: Callable[..., None],
    ) -> None:
        self._read_call = read_call
        self._put_row = put_row
        self._last_call: Call | None = None
        self.filled: list[Ticket] = []
        """Newly settled tickets. The node clears the list when it takes them for delivery."""
        self.entry_index = 0
        """The last entry that has filled a ticket."""
        self.entry_bytes = 0
        """The size of the replies with which that entry has filled tickets."""
        self.of_fronts: dict[tuple[int, int], dict[int, Ticket]] = {}
        """By bucket and node, then by serial number. None of these is empty."""
        self.waiting = 0
        """How many tickets are WAITING. Each is in the lines of all its conditions."""
        self.keys = 0
        """The sum of `Call.keys` of the tickets that wait."""
        self.ending: OrderedDict[tuple[bytes, Any], Line] = OrderedDict()
        """By row key and condition: the lines whose wait an error can end (`Condition.can_end`).
        Those are the lines of consumer groups."""
        self._rows = rows
        self._awaited = rows.awaited
        self._prefix = prefix
        self._buckets: dict[int, _Bucket] = {}
        self._unnoted = rows.unnoted
        rows.awaited.clear()
        rows.unnoted.clear()
        rows.noted.clear()

    def read(self, encoded: bytes) -> Call:
        """Decode the call of a new ticket. Workers repeat theirs, so the last one is cached."""
        if self._last_call is None or self._last_call.encoded != encoded:
            self._last_call = self._read_call(encoded, self._rows.data_prefix)
        return self._last_call

    def buckets(self) -> list[int]:
        """Return the buckets that have tickets, in their order."""
        return sorted(self._buckets)

    def of_bucket(self, number: int) -> list[Ticket]:
        """Return the tickets of one of the `buckets`, by their places."""
        found = []
        ticket = self._buckets[number].last
        while ticket is not None:
            found.append(ticket)
            ticket = ticket._earlier
        return found[::-1]

    def holds(self, ticket: Ticket) -> bool:
        """Return whether a ticket still exists."""
        return ticket._home is not None and ticket._home is self._buckets.get(ticket.bucket)

    def restore(self, number: int, tickets: list[Ticket]) -> None:
        """Index all tickets of a bucket, which the caller has read from their rows."""
        bucket = self._buckets[number] = _Bucket()
        slots = {it.slot for it in tickets}
        bucket.free_slots = [it for it in range(max(slots, default=0)) if it not in slots]
        for ticket in sorted(tickets, key=attrgetter("place")):
            self._add(bucket, self.of_fronts.setdefault((number, ticket.node), {}), ticket)
            if ticket.state is _WAITING:
                self.enter_lines(ticket)
            elif ticket.state is _UNNOTED:
                self._await_note(ticket)

    def issue(self, number: int, node: int, serial: int, call: Call) -> Ticket | None:
        """Return a new ticket, for `wait` or `settle`; None if its serial number is taken.

        `number` is that of its bucket.
        """
        front = number, node
        tickets = self.of_fronts.get(front) or self.of_fronts.setdefault(front, {})
        if serial in tickets:
            return None
        bucket = self._buckets.get(number) or self._buckets.setdefault(number, _Bucket())
        slot = heappop(bucket.free_slots) if bucket.free_slots else bucket.count
        ticket = Ticket(number, slot, node, serial, bucket.next_place(), call)
        self._add(bucket, tickets, ticket)
        return ticket

    def _add(self, bucket: _Bucket, of_front: dict[int, Ticket], ticket: Ticket) -> None:
        if (key := bucket.row_keys.get(ticket.slot)) is None:
            key = bucket.row_keys[ticket.slot] = self._prefix + KEY.pack(ticket.bucket, ticket.slot)
        ticket.key = key
        ticket._of_front = of_front
        bucket.append(ticket)
        of_front[ticket.serial] = ticket

    def wait(self, ticket: Ticket) -> None:
        """Put the newest ticket into its lines, and write it."""
        self.enter_lines(ticket)
        self._put(ticket, b"")

    def enter_lines(self, ticket: Ticket) -> None:
        """Do the part of `wait` that changes no row."""
        awaited = self._awaited
        self.waiting += 1
        self.keys += ticket.call.keys
        for row_key, condition in ticket.call.conditions:
            lines = awaited.get(row_key) or awaited.setdefault(row_key, {})
            if (line := lines.get(condition)) is None:
                line = lines[condition] = OrderedDict()
                if condition.can_end:
                    self.ending[row_key, condition] = line
            line[ticket] = None

    def leave_lines(self, ticket: Ticket) -> None:
        """Take a waiting ticket out of its lines, before `settle`."""
        awaited = self._awaited
        self.waiting -= 1
        self.keys -= ticket.call.keys
        for row_key, condition in ticket.call.conditions:
            lines = awaited[row_key]
            line = lines[condition]
            del line[ticket]
            if not line:
                del lines[condition]
                if condition.can_end:
                    self.ending.pop((row_key, condition), None)
                if not lines:
                    del awaited[row_key]

    def settle(self, ticket: Ticket, state: State, reply: bytes) -> None:
        """Write a ticket that is in no line with its reply, and give it the next place.

        For UNNOTED, the caller has set its `delivery_tag` and its `queue`.
        """
        self.mark_settled(ticket, state)
        self._put(ticket, reply)

    def mark_settled(self, ticket: Ticket, state: State) -> None:
        """Do the part of `settle` that changes no row."""
        bucket = ticket._home
        assert bucket is not None, "the index holds it"
        ticket.state = state
        ticket.place = bucket.next_place()
        bucket.unlink(ticket)
        bucket.append(ticket)
        self.filled.append(ticket)
        if state is _UNNOTED:
            self._await_note(ticket)

    def _await_note(self, ticket: Ticket) -> None:
        if (tickets := self._unnoted.get(ticket.delivery_tag)) is None:
            self._unnoted[ticket.delivery_tag] = [ticket]
        else:
            tickets.append(ticket)

    def _end_wait_for_note(self, ticket: Ticket) -> None:
        tickets = self._unnoted.pop(ticket.delivery_tag)
        if len(tickets) > 1:
            tickets.remove(ticket)
            self._unnoted[ticket.delivery_tag] = tickets
        ticket.delivery_tag = b""

    def restate(self, ticket: Ticket, state: State) -> None:
        """Change the state of a ticket that has a reply."""
        self.mark_restated(ticket, state)
        self._put(ticket, self.reply(ticket))

    def mark_restated(self, ticket: Ticket, state: State) -> None:
        """Do the part of `restate` that changes no row."""
        if ticket.state is _UNNOTED:
            self._end_wait_for_note(ticket)
        ticket.state = state

    def reply(self, ticket: Ticket) -> bytes:
        """Return the reply of a ticket that does not wait."""
        row = self._rows.get(ticket.key)
        assert row is not None, "each ticket has a row"
        return row[_HEAD_BYTES + len(ticket.call.encoded) :]

    def delete(self, ticket: Ticket) -> None:
        """Delete a ticket with its row."""
        self._rows.delete(ticket.key)
        self.forget(ticket)

    def forget(self, ticket: Ticket) -> None:
        """Drop a ticket from memory."""
        bucket = ticket._home
        tickets = ticket._of_front
        assert bucket is not None, "the index holds it"
        if ticket.state is _WAITING:
            self.leave_lines(ticket)
        elif ticket.state is _UNNOTED:
            self._end_wait_for_note(ticket)
        del tickets[ticket.serial]
        bucket.unlink(ticket)
        heappush(bucket.free_slots, ticket.slot)
        if not bucket.count:
            del self._buckets[ticket.bucket]
        if not tickets:
            del self.of_fronts[ticket.bucket, ticket.node]

    def _put(self, ticket: Ticket, reply: bytes) -> None:
        call = ticket.call.encoded
        head = HEAD.pack(
            ticket.state, ticket.node, ticket.serial, ticket.place, ticket.expiry_ms, len(call)
        )
        ticket.reply_bytes = len(reply)
        self._put_row(ticket.key, head + call, reply)

    def check_invariants(self) -> None:
        """Raise InvariantViolation unless all ways to the tickets agree. For tests."""
        tickets: list[Ticket] = []
        of_fronts: dict[tuple[int, int], dict[int, Ticket]] = {}
        for number, bucket in self._buckets.items():
            own = self.of_bucket(number)
            bucket.check_invariants(own)
            tickets += own
        for ticket in tickets:
            of_fronts.setdefault((ticket.bucket, ticket.node), {})[ticket.serial] = ticket
        if of_fronts != self.of_fronts:
            raise InvariantViolation("ticket index: fronts and buckets have different tickets")
        self._check_lines([it for it in tickets if it.state is _WAITING])
        unnoted = {(it.delivery_tag, it) for it in tickets if it.state is _UNNOTED}
        if unnoted != {(tag, it) for tag, awaiting in self._unnoted.items() for it in awaiting}:
            raise InvariantViolation("ticket index: other tickets than the UNNOTED await notes")

    def _check_lines(self, waiting: list[Ticket]) -> None:
        keys = sum([it.call.keys for it in waiting])
        if (len(waiting), keys) != (self.waiting, self.keys):
            raise InvariantViolation(
                f"ticket index: {len(waiting)} tickets wait for {keys} keys, but {self.waiting} and"
                f" {self.keys} are counted"
            )
        expected: dict[tuple[bytes, Any], list[Ticket]] = {}
        for ticket in waiting:
            for awaited in ticket.call.conditions:
                expected.setdefault(awaited, []).append(ticket)
        found = {
            (row_key, condition): list(line)
            for row_key, lines in self._awaited.items()
            for condition, line in lines.items()
        }
        if found != expected:
            raise InvariantViolation("ticket index: the lines are not the waiting tickets in order")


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
