"""The replay of one group: a node's state machine, run on a base and the entries that follow it.

A `Replay` loads the base (a snapshot) into a temporary RocksDB, which `Scratch` holds. It applies
the archived entries, and compares its digest with those that the cluster has logged.
`extraction.py`, `pushes.py` and `verification.py` make the replays.

A *stretch* names the base and the log objects of one replay. Each entry comes with the *track* of
its object, which says how far the group is archived there. The track may have the digest after its
last entry, and the commands that an operator has made the replicas skip.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Collection, Iterator
from contextlib import closing
from functools import partial
from typing import TypeVar

from eraft import limits
from eraft.errors import EraftError, ProtocolError, StorageError, StoreStalled
from eraft.node.replica.divergence import Check, Verdict
from eraft.node.replica.skipped_commands import Position
from eraft.raft.kinds import CHECK, COMMANDS
from eraft.shardkv import logged_commands
from eraft.shardkv.key_copy import KeyCopy
from eraft.shardkv.ownership import Ownership, Run
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.storage import rows as layout
from eraft.storage import snapshots
from eraft.storage.replica_rows import ReplicaRows, StateStore
from eraft.tools.archive.contents import Archive, Entry, Stretch
from eraft.tools.archive.objects import Damaged
from eraft.tools.failures import restated

_T = TypeVar("_T")


class Differs(EraftError):
    """A replay has not led to the state that the cluster had."""


class Scratch:
    """The archive, and a store in which each replay has a generation of its own."""

    def __init__(
        self,
        archive: Archive,
        store: StateStore,
        skips: Collection[Position] = (),
        *,
        checks_digests: bool = True,
        on_stall: Callable[[], None] = lambda: None,
    ) -> None:
        """`skips` are commands that the cluster has skipped, but not noted in the archive."""
        self.archive = archive
        self.store = store
        self.skips = skips
        self.checks_digests = checks_digests
        self.generations = itertools.count(1)
        self._on_stall = on_stall

    def patiently(self, write: Callable[[], _T]) -> _T:
        """Repeat a write while RocksDB stalls its writers. A node would go on with other work."""
        while True:
            try:
                return write()
            except StoreStalled:
                self._on_stall()

    def load(self, stretch: Stretch, last_kind: int | None = None) -> ReplicaRows:
        """Load the rows of a stretch's base. With `last_kind`, stop after that kind of row."""
        gid, base, _ = stretch
        generation = next(self.generations)
        sink = snapshots.SnapshotSink(self.store, gid, base.snapshot_id, generation)
        with restated(ProtocolError, Damaged, f"a base of group {gid} is damaged"):
            for chunk in self.archive.chunks(gid, base):
                self.patiently(partial(sink.add, chunk))
                if last_kind and sink.cursor.last_key[:1] > bytes([last_kind]):
                    break
        if base.pieces and not sink.complete and not last_kind:
            raise Damaged(f"the base of group {gid} at entry {base.index} lacks its end")
        return ReplicaRows(self.store, generation)

    def epoch_in_base(self, stretch: Stretch, bucket: int) -> int:
        """Return the epoch with which a base serves a bucket, or else 0, from its first rows."""
        try:
            ownership = Ownership(self.load(stretch, layout.BUCKET))
        except Damaged:  # if the group is needed, its replay raises this again
            return 0
        # `epoch_of` negates the epoch while the bucket is being copied to another group.
        return abs(ownership.epoch_of(bucket)) if ownership.served[bucket] else 0


class Replay:
    """The state of a group. It begins as that of a stretch's base."""

    def __init__(
        self,
        scratch: Scratch,
        stretch: Stretch,
        kind: type[ShardStateMachine] = ShardStateMachine,
    ) -> None:
        self.stretch = stretch
        self.gid = stretch.gid
        self.index = stretch.base.index
        self.time_ms = stretch.base.time_ms
        self._scratch = scratch
        # How far the group's clock is ahead of the wall clocks.
        self.offset_ms = scratch.archive.header(stretch.last).track(self.gid).offset_ms
        self._check_index = 0
        self._check_digest = 0
        """The index of the last CHECK entry, and the digest there."""
        self.rows = scratch.load(stretch)
        self.rows.late_expiries = True
        self.machine = kind(self.rows)

    def run_of(self, bucket: int) -> Run:
        """Return a bucket's state in this group, with the epoch and the peer of its last move."""
        return self.machine.ownership.within(bucket, bucket)[0]

    def entries(self) -> Iterator[Entry]:
        """Yield the entries of the stretch, for `apply`."""
        return self._scratch.archive.entries(self.stretch)

    def run(self, stops: Callable[[Entry], bool] = lambda _: False) -> None:
        """Apply the entries before the first one that `stops`."""
        for entry in itertools.takewhile(lambda it: not stops(it), self.entries()):
            self.apply(entry)

    def run_through(self, index: int) -> None:
        """Apply the entries up to an index."""
        self.run(lambda it: it.entry_index > index)

    def apply(self, entry: Entry, change: Callable[[bytes], bytes] | None = None) -> None:
        """Apply the next entry, or what `change` makes of it; Differs if a digest is wrong."""
        rows = self.rows
        index = entry.entry_index
        track = entry.track
        if entry.kind == COMMANDS:
            payload = self._executed(entry)
            self._execute(entry, change(payload) if change else payload)
            self.time_ms = max(self.time_ms, entry.time_ms)
        elif entry.kind == CHECK:
            # Each CHECK entry tells the digest that a majority had at an earlier CHECK entry.
            check = Check.decode(entry.payload)
            if check.verdict is Verdict.AGREED and check.index == self._check_index:
                self._compare(check.index, self._check_digest, check.digest)
            self._check_index = index
            self._check_digest = rows.digest
        if index == track.index and track.digest is not None:
            self._compare(index, rows.digest, track.digest)
        self.index = index
        self.offset_ms = track.offset_ms
        rows.set_applied(index, entry.term, self.machine.clock_ms)
        if rows.exceeds(limits.WRITE_BEHIND_ROWS, limits.WRITE_BEHIND_BYTES):
            self.write()

    def _executed(self, entry: Entry) -> bytes:
        """Return the payload as the replicas have executed it."""
        index = entry.entry_index
        numbers = {it.number for it in entry.track.skips if it.entry_index == index}
        numbers |= {it.number for it in self._scratch.skips if it[:2] == (self.gid, index)}
        return logged_commands.skip(entry.payload, numbers) if numbers else entry.payload

    def _execute(self, entry: Entry, payload: bytes) -> None:
        machine = self.machine
        index = entry.entry_index
        try:
            machine.apply(self.rows, index, entry.term, payload, None)
        except StorageError:
            raise
        except Exception as error:
            number = logged_commands.number_at(payload, (), machine.failed_at)
            raise Differs(
                f"entry {index} of group {self.gid} cannot be applied: {error!r}. If the nodes have"
                f" skipped it, give --skip {self.gid}:{index}:{number or 'NUMBER'}"
            ) from error
        # A node would pass these on to subscribers and blocked clients. Here they would pile up.
        self.rows.events.clear()
        machine.tickets.filled.clear()

    def _compare(self, index: int, own: int, archived: int) -> None:
        if own != archived and self._scratch.checks_digests:
            raise Differs(
                f"at entry {index} of group {self.gid} the replay has the digest {own:08x}, but the"
                f" cluster had {archived:08x}. If its nodes have skipped a command, give --skip;"
                " see docs/reference/archive.md"
            )

    def write(self) -> None:
        """Write the overlay to the store."""
        self._scratch.patiently(self.rows.write)

    def copy(self, buckets: bytes, offset_ms: int) -> Iterator[bytes | int]:
        """Yield the commands of a backup of some buckets, and then the number of their keys."""
        self.write()
        with closing(KeyCopy(self.machine, buckets, offset_ms)) as copy:
            while type(answer := _finished(copy)) is bytes:
                yield answer
        # An error reply is an instance of a subclass of `bytes`, so it has ended the loop.
        if isinstance(answer, bytes):
            raise Differs(f"group {self.gid}: {answer.decode(errors='replace')}")
        yield answer

    def discard(self) -> None:
        """Give the space in the store back."""
        self._scratch.patiently(
            lambda: snapshots.delete_generation(self._scratch.store, self.rows.generation)
        )


def _finished(copy: KeyCopy) -> bytes | int:
    """Return the next result of a copy, without the pauses that a node makes between turns."""
    steps = copy.read()
    while True:
        try:
            next(steps)
        except StopIteration as end:
            answer: bytes | int = end.value
            return answer
