"""The buckets that a group serves after it was recovered from one replica.

That replica may lack the end of the log.

What is lost may have moved buckets. The config table knows which group has each bucket, except for
those that are moving. Their moves are being cancelled: what the other group has applied decides, by
the ordinary steps. `docs/spec/move.pml` has this too.
"""

from enum import IntEnum
from itertools import groupby
from typing import NamedTuple

from eraft import limits
from eraft._impl import resp
from eraft.metaserver.table import ConfigTable
from eraft.shardkv.ownership import Run, State
from eraft.storage import rows as layout
from eraft.types import BUCKETS

RECOVER = b"_RECOVER"


class Part(IntEnum):
    """The part of a group in a move, as the config table says."""

    NONE = 0
    """It belongs to another group, or to none."""
    OWNER = 1
    """It belongs to the group, and is not moving."""
    SOURCE = 2
    """It is moving to another group."""
    TARGET = 3
    """It is moving here."""


class Span(NamedTuple):
    """Neighbouring buckets with which a group has to do the same thing."""

    start: int
    end: int
    part: Part
    epoch: int = 0
    """The epoch of the buckets' open move, 0 without one."""
    peer: int = 0
    """The other group of the open move."""


def spans(table: ConfigTable, gid: int) -> list[Span]:
    """Return all buckets, in order."""
    parts = [(Part.OWNER if it == gid else Part.NONE, 0, 0) for it in table.owners()]
    for move in table.moves:
        if gid in (move.src, move.dst):
            leaves = move.src == gid
            part = Part.SOURCE if leaves else Part.TARGET
            found = (part, move.epoch, move.dst if leaves else move.src)
            parts[move.start : move.end + 1] = [found] * (move.end + 1 - move.start)
    alike = []
    start = 0
    for found, run in groupby(parts):
        end = start + len(list(run))
        alike.append(Span(start, end - 1, *found))
        start = end
    return alike


def entry(table: ConfigTable, gid: int) -> bytes:
    """Return the entry that ends the log from which a group goes on: see `Moves._recover`."""
    numbers = [table.version, *(number for span in spans(table, gid) for number in span)]
    batch = resp.WriteBatch(layout.prefix(0, layout.DATA), limits.ENTRY_TARGET_BYTES)
    batch.add([RECOVER, *(b"%d" % number for number in numbers)])
    return batch.take(0)


def read(numbers: tuple[int, ...]) -> list[Span] | None:
    """Return the spans that the arguments of the command name, None if they are malformed."""
    size = len(Span._fields)
    if not numbers or len(numbers) % size:
        return None
    found = []
    for pos in range(0, len(numbers), size):
        start, end, part, epoch, peer = numbers[pos : pos + size]
        if not start <= end < BUCKETS or part > max(Part):
            return None
        found.append(Span(start, end, Part(part), epoch, peer))
    return found


def recovered(run: Run, span: Span, version: int) -> Run:
    """Return the new state of buckets: `run` is their state here, `span` their part in the table.

    `version` is that of the table. Late commands of moves that are over are refused by it.
    """
    own = run._replace(epoch=span.epoch, peer=span.peer)
    if span.part is Part.SOURCE:
        # The target may serve them: nobody does here before the target says that it gives up.
        stays = run.epoch == span.epoch and run.state != State.EXPORTING
        return run if stays else own._replace(state=State.FROZEN)
    if span.part is Part.TARGET:
        stays = run.epoch == span.epoch and run.state == State.OWNED
        return run if stays else own._replace(state=State.GONE)
    state = State.OWNED if span.part is Part.OWNER else State.GONE
    return Run(run.start, run.end, state, version)
