"""The log commands of tickets. Integers are big-endian.

    _TICKETS head new done back leave [call ...]
    _EVICT head extent

A head is u16 bucket, u64 node, u64 its start, u64 the number of its message, and u64 the number of
evictions that it knows of. `new` has u64 serial number and u16 index of the call for each ticket.
The next three are serial numbers, each a u64. They are executed in this order:

    new     execute the call. If it has to wait, so does the ticket; otherwise that is filled
    done    the reply was sent: delete the ticket
    back    the reply will not be sent: delete the ticket, and return its elements
    leave   delete the ticket if it still waits

From features.COUNTED_RETURNS on, a number in `back` may have the bit of a `Cause` too. Only such a
return is counted.

`eraft.node.tickets.ticket_frames` makes and checks this command.
A front numbers its messages for a bucket from 1 on, and repeats each until it is answered.

`_EVICT` takes back the tickets of a front, as far as its `Extent` says. It has no
effect if the front has sent a later message than that in its head.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from enum import IntEnum
from typing import Final, NamedTuple, TypeAlias

from eraft._shared import ticket_index

Answer: TypeAlias = ticket_index.Answer

TICKETS: Final = b"_TICKETS"
EVICT: Final = b"_EVICT"
BACK_AT: Final = 4
LEAVE_AT: Final = 5
CALLS_AT: Final = 6
"""The indexes of `back`, of `leave` and of the first call in `_TICKETS`."""
RETURN: Final = 1 << 32
"""An eviction that may return elements adds this to a front's count of evictions. Any other
eviction adds 1. So the front can tell from the count whether an element may have returned."""
FIRST_RESERVED: Final = 1 << 62
"""The first serial number for the tickets of scripts. Sessions count their own from 1."""

HEAD: Final = struct.Struct(">HQQQQ")
NEW: Final = struct.Struct(">QH")
SERIAL_BYTES: Final = 8


class Extent(IntEnum):
    """The tickets that an eviction takes back."""

    WAITING = 0
    FILLED = 1
    """The filled tickets too. Only that of a BLMOVE which cannot be undone stays, or its front
    would ask for the same BLMOVE again."""
    ALL = 2
    """Every ticket, even that of such a BLMOVE."""


class Cause(IntEnum):
    """Why a worker has failed to take its job, as a bit that no serial number has."""

    UNREAD = 1 << 60
    """The worker's machine has acknowledged a part of the reply, but not all of it."""
    UNNOTED = 1 << 61
    """The worker of a held ticket has hung up, or has used up the time for its note."""


def split_cause(back: int) -> tuple[int, Cause | None]:
    """Return the serial number and the cause in a number of `back`."""
    for cause in Cause:
        if back & cause:
            return back & ~cause, cause
    return back, None


class Head(NamedTuple):
    """The sender and the number of a message."""

    bucket: int
    node: int
    start: int
    number: int
    evictions: int

    @classmethod
    def decode(cls, data: bytes) -> Head:
        """Return the head that `encode` was called on."""
        return cls._make(HEAD.unpack(data))

    def encode(self) -> bytes:
        """Return the argument of a command."""
        return HEAD.pack(*self)


class Message(NamedTuple):
    """The arguments of `_TICKETS`."""

    head: Head
    new: Sequence[tuple[int, bytes]]
    """Serial numbers with their calls."""
    done: Sequence[int]
    back: Sequence[int]
    leave: Sequence[int]

    @classmethod
    def read(cls, args: list[bytes]) -> Message:
        """Return the message of a command; `eraft.node.tickets.ticket_frames` has checked that."""
        new = [(serial, args[CALLS_AT + index]) for serial, index in NEW.iter_unpack(args[2])]
        return cls(Head.decode(args[1]), new, *map(decode_serials, args[3:CALLS_AT]))


def eviction(head: Head, extent: Extent) -> list[bytes]:
    """Return an `_EVICT`."""
    return [EVICT, head.encode(), b"%d" % extent]


def decode_serials(data: bytes) -> tuple[int, ...]:
    """Return the serial numbers in an argument; struct.error if it has a part of one."""
    return struct.unpack(f">{len(data) // SERIAL_BYTES}Q", data) if data else ()
