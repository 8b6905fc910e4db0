"""Ownership of buckets: which of them a group serves, according to its own applied log.

The state machine asks here before it executes a command, and `moves/bucket_transfer.py` changes the
states. They are stored as BUCKET rows.

Adjacent buckets mostly have the same state, so they are kept as *runs*. A row stands for its bucket
and all buckets before the next row. Buckets before the first row have never been owned.
"""

import re
import struct
from bisect import bisect_right
from collections.abc import Iterable
from enum import IntEnum
from typing import Final, NamedTuple

from eraft import databases
from eraft._impl import resp
from eraft._shared import base_classes
from eraft.shardkv.errors import parse_int
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import BUCKETS

_ROW = struct.Struct(">BQI")
_FIRST_EPOCH = 1
_SERVED_RUN = re.compile(b"\x01+")
_MALFORMED = resp.ReplyError(b"ERR malformed _OWN")
_REFUSED = resp.ReplyError(b"ERR some bucket has been owned before, or the epoch is not the first")


class State(IntEnum):
    """The state of a bucket in a group."""

    NONE = 0
    """This group has never had the bucket."""
    OWNED = 1
    """Served."""
    EXPORTING = 2
    """Served while it is copied to another group."""
    FROZEN = 3
    """Not served: the last rows are on their way to the other group."""
    IMPORTING = 4
    """Not served yet: its rows are arriving."""
    GONE = 5
    """Handed over to another group."""


SERVED: Final = frozenset((State.OWNED, State.EXPORTING))
MARKED: Final = frozenset((State.EXPORTING, State.FROZEN))
"""The states in which each changed row gets a *dirty mark*, so that the move copies it again."""
_MOVING = (State.EXPORTING, State.FROZEN, State.IMPORTING)
_STATES = frozenset(int(state) for state in State)


class Run(NamedTuple):
    """Adjacent buckets from `start` to `end`, both included, with one state, epoch and peer."""

    start: int
    end: int
    state: State
    epoch: int = 0
    """The version of the config table that began their last move. It is 1 after the first
    assignment. After a recovery, it is the version that the group knew then."""
    peer: int = 0
    """The other group of the move of `epoch`."""


class Ownership(base_classes.OwnershipBase):
    """The state of every bucket in one group."""

    def __init__(self, rows: ReplicaRows) -> None:
        super().__init__()
        self._before_export: dict[int, int] = {}
        """For the bucket of each database: its epoch before its last export. This is kept only in
        memory, so after a restart `has_served_since` may answer False."""
        self._rows = rows
        self.runs = _load(rows)
        """All buckets, in order; neighbours that are alike are one run."""
        self.states = bytearray(BUCKETS)
        """A `State` for each bucket."""
        self.served = bytearray(BUCKETS)
        """1 for each bucket whose commands are answered here, otherwise 0."""
        self.fenced: frozenset[int] = frozenset()
        """The served buckets that are being restored: see `fence.py`."""
        self.fencings = 0
        """Counts how often a bucket was fenced."""
        self.open = bytearray(BUCKETS)
        """Like `served`, but 0 for fenced buckets. Only commands on open buckets are executed."""
        self._starts: dict[int, set[int]] = {}
        """By epoch: where its runs begin."""
        self._moving: dict[int, Run] = {}
        """By first bucket: the runs on their way from or to another group."""
        self._index((), self.runs)
        for run in self.runs:
            self._note(run)
        self.changes = 0
        """Counts the changes of any bucket's state."""
        self.gone = 0
        """Counts how often buckets have gone to another group."""
        self._mark()

    @property
    def moving(self) -> bool:
        """Whether any bucket is on its way from or to another group."""
        return bool(self._moving)

    @property
    def moving_runs(self) -> list[Run]:
        """The runs on their way from or to another group, in order."""
        return [run for _, run in sorted(self._moving.items())]

    @property
    def served_runs(self) -> list[tuple[int, int]]:
        """First and last bucket of each run of adjacent served buckets, in order."""
        return runs_in(self.served)

    def within(self, start: int, end: int) -> list[Run]:
        """Return the runs between two buckets, both included, cut to that range."""
        return _cut(self.runs[self._pos(start) : self._pos(end) + 1], start, end)

    def epoch_of(self, bucket: int) -> int:
        """Return the version of the config table that began the bucket's last move.

        WATCH records this number, and EXEC fails if it has changed. The versions of keys are log
        indexes, so they cannot be compared between groups. But source and target have the same
        epoch for a move. To tell them apart, the result is negated while the bucket is exported.
        """
        run = self.runs[self._pos(bucket)]
        return -run.epoch if run.state is State.EXPORTING else run.epoch

    def has_served_since(self, bucket: int, epoch: int) -> bool:
        """Return whether a served database has certainly stayed since `epoch_of` gave `epoch`.

        That is so if the epoch is the same, or if only an export has begun since, during which the
        bucket is still served here.
        """
        present = self.epoch_of(bucket)
        return epoch == present or (present < 0 and epoch == self._before_export.get(bucket))

    def fence(self, buckets: frozenset[int]) -> None:
        """Fence those of these buckets that are served, and no others."""
        fenced = frozenset(it for it in buckets if self.served[it])
        for bucket in self.fenced | fenced:
            self.open[bucket] = self.served[bucket] and bucket not in fenced
        # `version` tells the users of `served` and `open` that these have changed.
        if fenced != self.fenced:
            self.version += 1
        if not fenced <= self.fenced:
            self.fencings += 1
        self.fenced = fenced

    def export(self, run: Run) -> None:
        """Set the state of buckets that begin to be exported."""
        for bucket in databases.BUCKET_OF:
            if run.start <= bucket <= run.end:
                self._before_export[bucket] = self.epoch_of(bucket)
        self.set(run)

    def find(self, epoch: int) -> Run | None:
        """Return the first run whose last move was that of `epoch`."""
        starts = self._starts.get(epoch)
        return self.runs[self._pos(min(starts))] if starts else None

    def set(self, run: Run) -> None:
        """Give buckets another state."""
        rows = self._rows
        generation = self._rows.generation
        # A row also stands for the buckets behind it. So the first bucket behind the run needs a
        # row of its own, to keep its state. The rows within the run are then replaced by one.
        behind = run.end + 1
        if behind < BUCKETS:
            next_key = layout.bucket_key(generation, behind)
            if rows.get(next_key) is None:
                rows.put(next_key, _encode(self.runs[self._pos(behind)]))
        replaced = rows.scan(
            layout.bucket_key(generation, run.start + 1), layout.bucket_key(generation, behind)
        )
        for key in [key for key, _ in replaced]:
            rows.delete(key)
        rows.put(layout.bucket_key(generation, run.start), _encode(run))
        # Rebuild the runs in memory, with a neighbour on either side that may now merge with `run`.
        first = max(self._pos(run.start) - 1, 0)
        last = min(self._pos(run.end) + 1, len(self.runs) - 1)
        around = self.runs[first : last + 1]
        before = _cut(around, around[0].start, run.start - 1)
        after = _cut(around, behind, around[-1].end)
        merged = self.runs[first : last + 1] = _merged([*before, run, *after])
        self._index(around, merged)
        if self._note(run):
            self.version += 1
        self.changes += 1
        if run.state == State.GONE:
            self.gone += 1
        if self._rows.marked or run.state in MARKED:
            self._mark()

    def replace(self, runs: Iterable[Run]) -> None:
        """Give all buckets another state at once. The runs are in order, and cover every bucket."""
        rows = self._rows
        generation = self._rows.generation
        known = self.runs
        self.runs = _merged(runs)
        self._index(known, self.runs)
        rows.delete_range(*layout.kind_range(generation, layout.BUCKET))
        for run in self.runs:
            rows.put(layout.bucket_key(generation, run.start), _encode(run))
            self._note(run)
        self.version += 1
        self.changes += 1
        self.gone += 1
        self._mark()

    def _pos(self, bucket: int) -> int:
        """Return the index in `runs` of the run that contains a bucket."""
        return bisect_right(self.runs, bucket, key=_start) - 1

    def _index(self, before: Iterable[Run], after: Iterable[Run]) -> None:
        """Put runs in place of others in the indexes by epoch and by first bucket."""
        for run in before:
            starts = self._starts[run.epoch]
            starts.remove(run.start)
            if not starts:
                del self._starts[run.epoch]
            self._moving.pop(run.start, None)
        for run in after:
            self._starts.setdefault(run.epoch, set()).add(run.start)
            if run.state in _MOVING:
                self._moving[run.start] = run

    def _note(self, run: Run) -> bool:
        """Update the state of each bucket; return whether that changes which ones are served."""
        size = run.end + 1 - run.start
        self.states[run.start : run.end + 1] = bytes((run.state,)) * size
        served = bytes((run.state in SERVED,)) * size
        changed = self.served[run.start : run.end + 1] != served
        self.served[run.start : run.end + 1] = self.open[run.start : run.end + 1] = served
        for bucket in self.fenced:
            self.open[bucket] = 0
        return changed

    def _mark(self) -> None:
        """Tell the rows to write dirty marks in exactly the buckets that another group copies."""
        self._rows.marked = [
            layout.bucket_range(self._rows.generation, kind, run.start, run.end)
            for run in self.moving_runs
            if run.state in MARKED
            for kind in layout.DIRTY_MARKS
        ]
        # A shadow page that is deleted again is simply forgotten, and would get no dirty mark. But
        # another replica may have sent that page to the target, which must learn of the deletion.
        # So the present shadow pages become ordinary rows.
        self._rows.release_shadows()


def runs_in(buckets: bytes | bytearray) -> list[tuple[int, int]]:
    """Return first and last bucket of each run of adjacent ones that have a 1, in order."""
    return [(run.start(), run.end() - 1) for run in _SERVED_RUN.finditer(buckets)]


def readable(row: bytes) -> bool:
    """Whether this can be a BUCKET row."""
    return len(row) == _ROW.size and row[0] in _STATES


def own(ownership: Ownership, args: list[bytes]) -> bytes:
    """`_OWN epoch start end [start end ...]`: take buckets that have never been owned.

    If any of them has ever been in another state here, none is taken.
    """
    numbers = [parse_int(arg) for arg in args[1:]]
    if len(numbers) < 3 or not len(numbers) % 2:
        return _MALFORMED
    epoch, *bounds = (-1 if number is None else number for number in numbers)
    runs = list(zip(bounds[::2], bounds[1::2], strict=True))
    if not all(0 <= start <= end < BUCKETS for start, end in runs):
        return _MALFORMED
    if epoch != _FIRST_EPOCH or any(any(ownership.states[start : end + 1]) for start, end in runs):
        return _REFUSED
    for start, end in runs:
        ownership.set(Run(start, end, State.OWNED, epoch))
    return resp.OK


def _load(rows: ReplicaRows) -> list[Run]:
    runs = [Run(0, BUCKETS - 1, State.NONE)]
    for key, row in rows.scan(*layout.kind_range(rows.generation, layout.BUCKET)):
        bucket = key[-2] << 8 | key[-1]
        state, epoch, peer = _ROW.unpack(row)
        runs[-1] = runs[-1]._replace(end=bucket - 1)
        runs.append(Run(bucket, BUCKETS - 1, State(state), epoch, peer))
    return _merged(run for run in runs if run.start <= run.end)


def _encode(run: Run) -> bytes:
    return _ROW.pack(run.state, run.epoch, run.peer)


def _start(run: Run) -> int:
    return run.start


def _cut(runs: list[Run], start: int, end: int) -> list[Run]:
    """Return the parts of the runs that are between two buckets."""
    return [
        run._replace(start=max(run.start, start), end=min(run.end, end))
        for run in runs
        if run.start <= end and run.end >= start
    ]


def _merged(runs: Iterable[Run]) -> list[Run]:
    """Join neighbours that have the same state, epoch and peer."""
    merged: list[Run] = []
    for run in runs:
        if merged and merged[-1][2:] == run[2:]:
            merged[-1] = merged[-1]._replace(end=run.end)
        else:
            merged.append(run)
    return merged
