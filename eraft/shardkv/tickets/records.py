"""The rows of tickets, and of the sessions of fronts. Integers are big-endian.

    TICKETS    u16 bucket, u32 slot -> u8 state, u64 node, u64 serial number, u64 place,
               u64 expiry time, u32 size of the call, call, reply
    SESSIONS   u16 bucket, u64 node -> u64 start, u64 number of the last message, u64 evictions,
               u64 evictions before that message

A *slot* here is only the number of a row, and no hash slot. A new ticket takes the lowest free slot
of its bucket, so rows are reused. With a name of its own, each job would leave a tombstone in the
store. The digest does not cover replies, or no release could correct the text of an error.

    _TICKET_ROW kind name [row]     copy or delete a row, for the group that gets its bucket
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from contextlib import closing
from typing import Any, Final, NamedTuple, TypeAlias

from eraft._impl import celery_messages, reply_codec, resp
from eraft._impl import row_codec as codec
from eraft._shared import ticket_index
from eraft.errors import ProtocolError
from eraft.shardkv.errors import parse_int
from eraft.shardkv.tickets import calls
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import BUCKETS

State: TypeAlias = ticket_index.State
Ticket: TypeAlias = ticket_index.Ticket

COPY: Final = b"_TICKET_ROW"
KINDS: Final = (layout.TICKETS, layout.SESSIONS)

_USED_NAME: Final = b"tickets"
"""The name of the META row of a group that has ever had such rows. Other groups delete no ranges of
these kinds: the digest covers each range, and earlier releases delete none."""
_SESSION_KEY: Final = struct.Struct(">IBHQ")
_TICKET: Final = ticket_index.HEAD
_SESSION: Final = struct.Struct(">QQQQ")


class FrontSession(NamedTuple):
    """What a bucket knows of a front."""

    start: int = 0
    """The start of the front's node to which the tickets belong."""
    number: int = 0
    """The number of its last message."""
    evictions: int = 0
    """The count of evictions in that start: see `messages.RETURN`."""
    evictions_before: int = 0
    """The count of evictions before its last message was executed."""


class Records:
    """These rows of one replica. `ticket_index` writes those of the tickets in memory."""

    def __init__(self, rows: ReplicaRows) -> None:
        self._rows = rows

    def session(self, bucket: int, node: int) -> FrontSession:
        """Return the session of a front, an empty one if it has none."""
        rows = self._rows
        row = rows.get(_SESSION_KEY.pack(rows.generation, layout.SESSIONS, bucket, node))
        return FrontSession() if row is None else tuple.__new__(FrontSession, _SESSION.unpack(row))

    def put_session(self, bucket: int, node: int, session: FrontSession) -> None:
        """Set the session of a front."""
        # The first message of a session may make the group's first row of these kinds.
        if session.number == 1:
            self.use()
        key = _SESSION_KEY.pack(self._rows.generation, layout.SESSIONS, bucket, node)
        self._rows.put(key, _SESSION.pack(*session))

    def put_row(self, key: bytes, covered: bytes, reply: bytes) -> None:
        """Write a row of which the digest covers only the first part."""
        digest = codec.digest_change(self._rows.digest, key, covered)
        self._rows.put(key, covered + reply)
        self._rows.digest = digest

    def use(self) -> None:
        """Note that the group has such rows."""
        if not self._is_used:
            self._rows.set_meta(_USED_NAME, b"1")

    @property
    def _is_used(self) -> bool:
        return self._rows.meta(_USED_NAME) is not None

    def scan(self, first: int, last: int) -> Iterator[Ticket]:
        """Yield the tickets of a range of buckets."""
        rows = self._rows
        if not self._is_used:
            return
        start, end = layout.bucket_range(rows.generation, layout.TICKETS, first, last)
        with closing(rows.scan(start, end)) as found:
            for key, row in found:
                bucket, slot = ticket_index.KEY.unpack_from(key, layout.PREFIX_BYTES)
                state, node, serial, place, expiry_ms, size = _TICKET.unpack_from(row)
                call = calls.read(row[_TICKET.size : _TICKET.size + size], rows.data_prefix)
                ticket = Ticket(bucket, slot, node, serial, place, call)
                ticket.state = State(state)
                ticket.expiry_ms = expiry_ms
                ticket.reply_bytes = len(row) - _TICKET.size - size
                if ticket.state is State.UNNOTED:
                    reply = reply_codec.decode(row[_TICKET.size + size :])
                    name_message(ticket, reply)
                yield ticket

    def has_row_of(self, ticket: Ticket) -> bool:
        """Return whether `scan` would read a ticket as it is in memory."""
        row = self._rows.get(ticket.key)
        if row is None:
            return False
        state, node, serial, place, _, size = _TICKET.unpack_from(row)
        stored = state, node, serial, place, len(row) - _TICKET.size - size
        in_memory = ticket.state, ticket.node, ticket.serial, ticket.place, ticket.reply_bytes
        return stored == in_memory

    def drop(self, first: int, last: int, *, marks: bool = False) -> None:
        """Delete the rows of a range of buckets, or their dirty marks."""
        for kind in KINDS if self._is_used else ():
            kind = layout.DIRTY_MARKS[kind] if marks else kind
            self._rows.delete_range(*layout.bucket_range(self._rows.generation, kind, first, last))

    def put_copy(self, args: list[bytes], served: bytearray) -> bytes:
        """Execute `_TICKET_ROW`, which has passed `check_copy`."""
        kind = int(args[1])
        name = args[2]
        key = layout.prefix(self._rows.generation, kind) + name
        if served[_bucket_of(name)]:
            self.use()
            if len(args) == 3:
                self._rows.delete(key)
            else:
                size = _covered_bytes(args[3]) if kind == layout.TICKETS else len(args[3])
                self.put_row(key, args[3][:size], args[3][size:])
        return resp.OK


def name_message(ticket: Ticket, reply: Any) -> bool:
    """Set the delivery tag and the queue of a ticket; False if its reply has no such message."""
    ticket.delivery_tag = celery_messages.delivery_tag(reply)
    if ticket.delivery_tag:
        ticket.queue = reply[0]
    return bool(ticket.delivery_tag)


def copy_command(kind: int, name: bytes, row: bytes | None) -> list[bytes]:
    """Return the command that copies a row to another group, or its deletion."""
    return [COPY, b"%d" % kind, name] if row is None else [COPY, b"%d" % kind, name, row]


def check_copy(args: list[bytes]) -> int:
    """Return the bucket of a `_TICKET_ROW`; ProtocolError if it is malformed."""
    kind = parse_int(args[1]) if len(args) in (3, 4) else None
    if kind is None or kind not in KINDS:
        raise ProtocolError(f"ticket: no row is copied as {[it[:20] for it in args[:5]]}")
    check_row(kind, args[2], args[3] if len(args) == 4 else None)
    return _bucket_of(args[2])


def check_row(kind: int, name: bytes, row: bytes | None) -> None:
    """Raise ProtocolError unless a row of this kind can have this name, and this value if any."""
    is_ticket = kind == layout.TICKETS
    bucket = _bucket_of(name)
    name_bytes = ticket_index.KEY.size if is_ticket else _SESSION_KEY.size - layout.PREFIX_BYTES
    good = len(name) == name_bytes and bucket < BUCKETS
    if good and row is not None:
        good = _is_ticket(row, bucket) if is_ticket else len(row) == _SESSION.size
    if not good:
        raise ProtocolError(f"ticket: the row {name[:20]!r} of kind {kind} is malformed")


def _is_ticket(row: bytes, bucket: int) -> bool:
    if len(row) < _TICKET.size or row[0] > max(State) or _covered_bytes(row) > len(row):
        return False
    end = _covered_bytes(row)
    calls.check(row[_TICKET.size : end], bucket)
    if row[0] == State.AGAIN:
        calls.check(row[end:], bucket)
    elif row[0] == State.UNNOTED:
        call = calls.read(row[_TICKET.size : end], layout.prefix(0, layout.DATA))
        return bool(call.marks_key and celery_messages.delivery_tag(reply_codec.decode(row[end:])))
    elif row[0] != State.WAITING:
        reply_codec.decode(row[end:])
    return True


def _covered_bytes(row: bytes) -> int:
    """Return the size of the part of a ticket's row that the digest covers: all but the reply."""
    size: int = _TICKET.size + _TICKET.unpack_from(row)[-1]
    return size


def _bucket_of(name: bytes) -> int:
    return int.from_bytes(name[:2], "big")
