"""The buckets that a group serves after it was recovered from a single replica.

That replica may lack the end of the log, and the lost entries may have moved buckets. So the
recovery appends a `_RECOVER` entry, which resets the ownership of all buckets by the config table.
`node/placement/group_recovery.py` makes the entry, and `Moves._recover` executes it.

The table knows which group has each bucket, except for the buckets that are moving. Their moves are
being cancelled. The ordinary steps of a cancellation then decide who keeps them, by what the other
group has applied. `docs/spec/move.pml` models this too.

A `Run` is a range of buckets with their state in this group. OWNED buckets are served, and so are
EXPORTING ones, while a target copies them. FROZEN buckets are not served, but keep their rows. GONE
buckets belong to another group, and have no rows here.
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
    """The relation of the recovered group to a bucket, as the config table says."""

    NONE = 0
    """It belongs to another group, or to none."""
    OWNER = 1
    """It belongs to the group, and is not moving."""
    SOURCE = 2
    """It is moving to another group."""
    TARGET = 3
    """It is moving here."""


class Span(NamedTuple):
    """Neighbouring buckets with the same `Part` and the same open move."""

    start: int
    end: int
    part: Part
    epoch: int = 0
    """The epoch of the buckets' open move, 0 without one."""
    peer: int = 0
    """The other group of the open move."""


def spans(table: ConfigTable, gid: int) -> list[Span]:
    """Return spans that cover all buckets, in order."""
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
    """Return the payload of the `_RECOVER` entry, which is appended to the surviving log."""
    numbers = [table.version, *(number for span in spans(table, gid) for number in span)]
    batch = resp.WriteBatch(layout.prefix(0, layout.DATA), limits.ENTRY_TARGET_BYTES)
    batch.add([RECOVER, *(b"%d" % number for number in numbers)])
    # The timestamp is 0, so the entry does not advance the group's clock.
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

    `version` is that of the table. It becomes the epoch of the buckets that are not moving, so that
    late commands of finished moves are refused.
    """
    own = run._replace(epoch=span.epoch, peer=span.peer)
    if span.part is Part.SOURCE:
        # The target may already serve them. So they stay frozen here until it says that it has
        # given up the import. If the surviving log has got beyond the export of this move, its
        # state is kept.
        stays = run.epoch == span.epoch and run.state != State.EXPORTING
        return run if stays else own._replace(state=State.FROZEN)
    if span.part is Part.TARGET:
        # If the surviving log shows that this group has begun to serve them, it keeps them.
        # Otherwise the import counts as given up.
        stays = run.epoch == span.epoch and run.state == State.OWNED
        return run if stays else own._replace(state=State.GONE)
    state = State.OWNED if span.part is Part.OWNER else State.GONE
    return Run(run.start, run.end, state, version)
