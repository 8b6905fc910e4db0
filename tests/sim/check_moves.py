"""Checks of moves: a bucket has one server, keeps its keys and leaves nothing behind."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, TypeAlias

from eraft._impl import row_codec as codec
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv.ownership import Run, State
from eraft.shardkv.types.pages import SWEEP
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows
from tests.sim.check_state import Violation

if TYPE_CHECKING:
    from tests.sim.world import World

Contents: TypeAlias = dict[bytes, tuple[int, bytes]]
"""By DATA key, from the bucket on: the expiry time and the value."""


@dataclass(slots=True)
class Newest:
    """The state of a group's buckets after the newest entry that any replica has executed."""

    index: int = 0
    runs: tuple[Run, ...] = ()
    served: int = 0
    """The mask of the served buckets, as a number."""


@dataclass(slots=True)
class Frozen:
    """Buckets that a group has frozen, for their last rows to be copied."""

    gid: int
    since_us: int
    contents: Contents
    tokens: dict[bytes, bytes]
    pages: dict[bytes, bytes]
    batches: dict[bytes, bytes]
    tickets: dict[bytes, bytes]


class MoveChecks:
    """The rules for the state of buckets. Each entry is checked when the first replica executes it.

    A group that gives buckets away stops serving them before the other group begins. So the newest
    states of two groups never serve the same bucket, however late other replicas are.
    """

    def __init__(self, world: World) -> None:
        self._world = world
        self._newest: dict[int, Newest] = {}
        self._frozen: dict[int, Frozen] = {}
        """By epoch of the move."""
        self._unsure: set[int] = set()
        """The epochs of moves during which a group has lost entries."""
        self._arrivals: list[tuple[int, Run]] = []
        """When buckets have arrived in another group."""
        self.resumed = 0
        """How often a group has kept buckets that it had frozen."""
        self.longest_pause_us = 0
        """The longest time for which no group served a bucket that has moved."""

    def begin(self) -> None:
        """Take the states that the replicas begin with as the newest: nobody saw others."""
        for node in self._world.nodes.values():
            for gid, replica in node.replicas.items():
                known = self._newest.setdefault(gid, Newest())
                if isinstance(replica, ShardReplica) and replica.applied > known.index:
                    self._newest[gid] = _newest_of(replica, replica.applied)

    @property
    def moved(self) -> int:
        """How often buckets have arrived in another group."""
        return len(self._arrivals)

    def arrived(self, key: bytes, since_us: int, until_us: int) -> bool:
        """Return whether the bucket of a key has arrived in another group in that time."""
        bucket = self._world.bucket_of(key)
        return any(
            since_us < at_us < until_us and run.start <= bucket <= run.end
            for at_us, run in self._arrivals
        )

    def recovered(self, gid: int) -> None:
        """Called when a group has begun anew, and may have lost the end of its log."""
        self._newest.pop(gid, None)
        moves = self._world.table.moves
        self._unsure.update(move.epoch for move in moves if gid in (move.src, move.dst))

    def watch(self, node_id: int, replica: ShardReplica) -> None:
        """Look at the state of the buckets after each entry that changes it."""
        execute = replica.execute
        before = -1

        def watched_execute(
            index: int, term: int, payload: bytes, replies: list[object] | None
        ) -> bool:
            nonlocal before
            if not replica.rows.partial:
                before = replica.state_machine.ownership.changes
            done = execute(index, term, payload, replies)
            if done and replica.state_machine.ownership.changes != before:
                self._changed(node_id, replica, index)
            if done and SWEEP in payload:
                self._swept(node_id, replica)
            return done

        replica.execute = watched_execute  # type: ignore[method-assign]

    def _swept(self, node_id: int, replica: ShardReplica) -> None:
        """Check that a sweep has spared the frozen buckets."""
        for run in replica.state_machine.ownership.runs:
            frozen = self._frozen.get(run.epoch) if run.state is State.FROZEN else None
            if frozen is not None and pages_of(replica.rows, run) != frozen.pages:
                raise Violation(f"frozen pages: node {node_id} changes those of {run}")

    def _changed(self, node_id: int, replica: ShardReplica, index: int) -> None:
        gid = replica.gid
        before = self._newest.setdefault(gid, Newest())
        if index <= before.index:
            return
        where = f"group {gid}, entry {index} on node {node_id}"
        now = _newest_of(replica, index)
        self._newest[gid] = now
        for other, newest in self._newest.items():
            if other != gid and newest.served & now.served:
                raise Violation(f"one server: {where}: group {other} serves some buckets too")
        for run in now.runs:
            for old in _within(before.runs, run):
                if old.epoch > run.epoch:
                    raise Violation(f"epochs: {where}: {run} follows {old}")
            if run not in before.runs:
                self._entered(where, replica, run)

    def _entered(self, where: str, replica: ShardReplica, run: Run) -> None:
        """Called when buckets are in a new state, or when a part of them has left the old one."""
        frozen = self._frozen.get(run.epoch)
        if run.state is State.FROZEN and frozen is None:
            contents = contents_of(replica.rows, run)
            tokens, pages = tokens_of(replica.rows, run), pages_of(replica.rows, run)
            now_us, batches = self._world.now_us, _rows_of(replica.rows, run, layout.BATCHES)
            self._frozen[run.epoch] = Frozen(
                replica.gid, now_us, contents, tokens, pages, batches, tickets_of(replica.rows, run)
            )
        elif run.state is State.OWNED and frozen is not None:
            del self._frozen[run.epoch]
            found = contents_of(replica.rows, run)
            if found != frozen.contents and run.epoch not in self._unsure:
                differing = {*found.items()} ^ {*frozen.contents.items()}
                raise Violation(
                    f"moved keys: {where}: {run} differs from what group {frozen.gid} had:"
                    f" {sorted(differing)[:4]}"
                )
            changed = {*pages_of(replica.rows, run).items()} ^ {*frozen.pages.items()}
            if changed and run.epoch not in self._unsure:
                raise Violation(f"moved pages: {where}: {run} differs in {sorted(changed)[:4]}")
            batches = _rows_of(replica.rows, run, layout.BATCHES)
            if batches != frozen.batches and run.epoch not in self._unsure:
                raise Violation(f"moved batches: {where}: {batches} instead of {frozen.batches}")
            tickets = tickets_of(replica.rows, run)
            if tickets != frozen.tickets and run.epoch not in self._unsure:
                raise Violation(f"moved tickets: {where}: {tickets} instead of {frozen.tickets}")
            kept = tokens_of(replica.rows, run)
            for name, row in frozen.tokens.items():
                lives = int.from_bytes(row[:8], "big") > replica.clock_ms
                if lives and kept.get(name) != row and run.epoch not in self._unsure:
                    raise Violation(f"moved tokens: {where}: {run} has lost {name!r}")
            if replica.gid == frozen.gid:
                self.resumed += 1
            else:
                self._arrivals.append((self._world.now_us, run))
                pause_us = self._world.now_us - frozen.since_us
                self.longest_pause_us = max(self.longest_pause_us, pause_us)


def _newest_of(replica: ShardReplica, index: int) -> Newest:
    ownership = replica.state_machine.ownership
    return Newest(index, tuple(ownership.runs), int.from_bytes(ownership.served, "big"))


def _within(runs: Iterable[Run], run: Run) -> list[Run]:
    return [old for old in runs if old.start <= run.end and old.end >= run.start]


def contents_of(rows: ReplicaRows, run: Run) -> Contents:
    """Return the keys of some buckets, without their versions, which each group counts itself."""
    found = {}
    for key, row in rows.scan(
        *layout.bucket_range(rows.generation, layout.DATA, run.start, run.end)
    ):
        _, expiry_ms, value = codec.decode_row(row)
        found[key[layout.PREFIX_BYTES :]] = (expiry_ms, bytes(value))
    return found


def tokens_of(rows: ReplicaRows, run: Run) -> dict[bytes, bytes]:
    """Return the rows of the tokens of some buckets, by their names."""
    return {
        key[layout.PREFIX_BYTES :]: row
        for kind in layout.TOKENS
        for key, row in rows.scan(*layout.bucket_range(rows.generation, kind, run.start, run.end))
    }


def pages_of(rows: ReplicaRows, run: Run) -> dict[bytes, bytes]:
    """Return the pages, their counters and the garbage of some buckets, by kind and name."""
    return _rows_of(rows, run, layout.PAGE, layout.GARBAGE)


def tickets_of(rows: ReplicaRows, run: Run) -> dict[bytes, bytes]:
    """Return the tickets and the sessions of some buckets, by kind and name."""
    return _rows_of(rows, run, layout.TICKETS, layout.SESSIONS)


def _rows_of(rows: ReplicaRows, run: Run, *kinds: int) -> dict[bytes, bytes]:
    return {
        key[layout.GENERATION_BYTES :]: row
        for kind in kinds
        for key, row in rows.scan(*layout.bucket_range(rows.generation, kind, run.start, run.end))
    }


def left_over(replica: ShardReplica) -> str:
    """Return what a replica has of buckets that it does not serve or of moves, "" if nothing."""
    rows, served = replica.rows, replica.state_machine.ownership.served
    generation = rows.generation
    for kind in layout.DIRTY_MARKS.values():
        for key, _ in rows.scan(*layout.kind_range(generation, kind)):
            return f"the mark {key[layout.PREFIX_BYTES :]!r}"
    for key, _ in rows.scan(*layout.kind_range(generation, layout.META)):
        name = key[layout.PREFIX_BYTES :]
        if name.startswith((b"import", b"export")):
            return f"the record {name!r}"
    offsets = dict.fromkeys(layout.DIRTY_MARKS, layout.PREFIX_BYTES)
    for kind, offset in (*offsets.items(), (layout.EXPIRY, EXPIRY_BUCKET_AT)):
        for key, _ in rows.scan(*layout.kind_range(generation, kind)):
            if not served[(key[offset] & ~layout.OF_FIELDS) << 8 | key[offset + 1]]:
                return f"the row {key[layout.GENERATION_BYTES :]!r}, which it does not serve"
    return ""


EXPIRY_BUCKET_AT = layout.PREFIX_BYTES + 8
"""Where the bucket is in an EXPIRY row's key."""
