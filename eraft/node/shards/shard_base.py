"""The base class of a data group's replica: its state machine, write batch and clock.

`ShardReplica` owns the queues of scripts and expensive writes, and those queues need the replica in
turn. They import `ShardBase`, which has only the part that they use. So the imports form no cycle.
Reads use this class too.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Generator
from functools import partial
from typing import Any, Protocol

from eraft import limits
from eraft._impl import resp
from eraft.jobs.declaration import KeyPattern
from eraft.jobs.libraries import PATTERNS
from eraft.node.auth.authenticator import Authenticator
from eraft.node.disk.prefetching import Prefetching
from eraft.node.peers.gossip import GroupTime
from eraft.node.prefetches import Prefetch, cold_keys
from eraft.node.replica.disk_space import DiskSpace, Refusal
from eraft.node.replica.proposals import Waiter
from eraft.node.replica.replica import Replica
from eraft.node.replica.replica_host import ReplicaHost, ReplicaListener, StoredReplica
from eraft.node.shards.bucket_loads import Loads
from eraft.node.shards.event_ring import EventRing
from eraft.node.shards.long_reads import LongReads
from eraft.node.shards.lookahead import Lookahead
from eraft.node.shards.replica_clock import ReplicaClock
from eraft.node.turn import Job
from eraft.shardkv.notifications import Notifier, names_of
from eraft.shardkv.ownership import Ownership
from eraft.shardkv.row_checks import check_row
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.shardkv.types.value_types import TYPES
from eraft.shardkv.urgency import Urgency
from eraft.storage.matched_keys import MatchedKeys
from eraft.storage.replica_rows import ReplicaRows

# The work that it counts as to load limits.KEYS_LOADED keys into the key index.
KEYS_LOADED_WORK_BYTES = 3 * limits.MIB
# A command that does nothing. Its entry brings the log's clock forward.
TICK = (b"_TICK",)


class ShardListener(ReplicaListener, Protocol):
    """The events of a data group's replica, in addition to those of every replica."""

    def on_batch_replaced(self, gid: int) -> None:
        """Called when the replica has another write batch, which takes the commands from now on."""

    def on_batch_drained(self) -> None:
        """Called when a write batch that was full is empty again."""

    def on_rejected(self, waiter: Waiter, replies: list[Any]) -> None:
        """Called with the replies to commands of which some were not executed: see `NotOwned`."""

    def on_tickets_changed(self, gid: int) -> None:
        """Called when entries have filled tickets, or have returned elements."""

    def on_challenged(self, gid: int) -> None:
        """Called before a leader takes a message of a later term, which may overwrite entries."""

    def on_deposed(self, gid: int) -> None:
        """Called when the replica has ceased to serve, before it refuses the writes that wait."""

    def on_move_due(self) -> None:
        """Called when the group has applied the entry that one of its moves waits for."""


class ShardHost(ReplicaHost, Protocol):
    """What a data group's replica sees of its node, in addition to `ReplicaHost`."""

    authenticator: Authenticator
    counters: Counter[str]
    disk_space: DiskSpace
    prefetching: Prefetching

    @property
    def listener(self) -> ShardListener:
        """The receiver of the replica's events."""

    def claim(self, gid: int, ownership: Ownership) -> list[bytes] | None:
        """Return the command by which a group takes its first buckets, None if it has them."""


class ShardBase(Replica):
    """The part of a `ShardReplica` that its reads and expensive writes use."""

    host: ShardHost
    state_machine: ShardStateMachine
    loads: Loads

    def __init__(self, host: ShardHost, stored: StoredReplica) -> None:
        rows = stored.rows
        super().__init__(host, *stored, _state_machine_of(rows))
        self.ownership = self.reads.ownership = self.state_machine.ownership
        self.batch = self._new_batch()
        self._clock = ReplicaClock(self)
        self.refusal: Refusal | None = None
        """The writes for which the disks are too full, None if there is room for all."""
        self.read_times = rows.store.read_times
        self.long_reads = LongReads(self.turn)
        self.on_keys_changed: Callable[[], object] = lambda: None
        """Called when `rows.changed` has items, before any reply to their commands."""
        self.ring = EventRing(rows)
        self._notify_flags = ""
        self.sync_notifier()
        self._equip_applying()
        self._load_keys()

    @property
    def refusal_of_all(self) -> resp.ReplyError | None:
        """The error if the disks are too full for any entry, otherwise None."""
        refusal = self.refusal
        return refusal.reply if refusal and refusal.urgency is Urgency.DRAIN else None

    def serves_in(self, term: int) -> bool:
        """Return whether this replica still serves as the leader of that term."""
        return self.serving and not self.retired and self.raft.term == term

    def check_row(self, key: bytes, row: bytes) -> None:
        check_row(key, row)

    def on_rows_replaced(self) -> None:
        version = self.state_machine.ownership.version
        self.state_machine.close()
        self.state_machine = _state_machine_of(self.rows)
        self.ring = EventRing(self.rows)
        self._notify_flags = ""
        self.sync_notifier()
        # Reads that were admitted before have row keys of the old generation.
        self.state_machine.ownership.version = version + 1
        self.ownership = self.reads.ownership = self.state_machine.ownership
        self._equip_applying()
        self._load_keys()
        self.batch = self._new_batch()
        self.host.listener.on_batch_replaced(self.gid)

    def sync_notifier(self) -> None:
        """Record the keyspace notifications that the setting of the cluster asks for."""
        rows = self.rows
        flags = self.host.authenticator.copy.notifications
        if flags == self._notify_flags:
            return
        self._notify_flags = flags
        rows.notifier = Notifier(rows, flags) if names_of(flags) else None
        # The leader may have begun to record notifications at an earlier entry. So this follower's
        # ring cannot stand in for the leader's up to here.
        if rows.notifier is not None and not self.serving:
            self.ring.base_index = rows.applied()[0]
            # The next entry is applied in part, so some of its notifications are missing too.
            if rows.partial:
                self.ring.base_index += 1

    def _retire(self) -> None:
        super()._retire()
        self.state_machine.close()

    def has_given_up(self, rows: ReplicaRows) -> bool:
        """Return whether a snapshot has replaced these rows, or the replica is retired."""
        return self.retired or self.rows is not rows

    @property
    def command_memory_bytes(self) -> int:
        """The memory that this node has for a command."""
        return self.host.options.command_memory_bytes or limits.GATHERED_BYTES

    def _equip_applying(self) -> None:
        """Connect `applying` to the present state machine and rows, as again after a snapshot."""
        self.applying.execute_fast_path = self.state_machine.execute_fast_path
        self.state_machine.read_budget_bytes = self.command_memory_bytes
        lookahead = Lookahead(self, self.host.prefetching, self.host.authenticator)
        self.applying.look_ahead = lookahead.advance

    def _load_keys(self) -> None:
        """Fill the key index from the store, some keys in each turn, unless it is complete.

        Until it is, a SET with a time to live may have to look into the store.
        """
        rows = self.rows
        budget = self.turn.answer_budget

        # The cursor is the position up to which the index is loaded, and None once it is complete.
        def slices() -> Generator[None, None, None]:
            while rows.key_index.cursor is not None:
                if not budget.spent:  # other groups may be loading their keys too
                    rows.load_keys(limits.KEYS_LOADED)
                    budget.left_bytes -= KEYS_LOADED_WORK_BYTES
                yield

        if rows.key_index.cursor is not None:
            self.turn.start(Job(slices(), lambda _: None, partial(self.has_given_up, rows)))

    def _new_batch(self) -> resp.WriteBatch:
        """Return an empty write batch, which has the replica drained when it gets a waiter."""
        on_waiter = partial(self.host.journal.touch_idle, self)
        return resp.WriteBatch(self.rows.data_prefix, limits.ENTRY_TARGET_BYTES, on_waiter)

    # Commands

    def serves(self, bucket: int) -> bool:
        """Return whether the group executes the commands of a bucket, by its applied state."""
        return bool(self.ownership.open[bucket])

    def is_fenced(self, bucket: int) -> bool:
        """Return whether the group has a bucket, but refuses its commands for a restore."""
        return bucket in self.ownership.fenced

    def prefetch(
        self, row_keys: list[bytes], is_wanted: Callable[[], bool], on_done: Callable[[], None]
    ) -> bool:
        """Prefetch the rows for a request; return False if all of them are in memory."""
        if cold := cold_keys(self.rows, row_keys):
            self.host.prefetching.for_read(Prefetch(self.rows, cold, is_wanted, on_done))
        return bool(cold)

    @property
    def batch_overfull(self) -> bool:
        """Whether the batch is so large that it needs an entry of its own.

        That can happen because even a full batch takes the writes that other groups have rejected.
        """
        return self.batch.size_bytes > 2 * limits.ENTRY_TARGET_BYTES

    def await_abandoned(self) -> None:
        """Add a waiter for commands that an error has left in the write batch without one.

        Replies go to the waiters by position, so the next client would otherwise get theirs.
        """
        abandoned = self.batch.count - sum(waiter.count for waiter in self.batch.waiters)
        if abandoned:
            self.batch.enqueue(NoReply(abandoned, self.turn.now_s))

    def add(self, args: list[bytes], waiter: Waiter, weight_bytes: int = 0) -> None:
        """Append one command, in the form that the log keeps, to the write batch.

        `weight_bytes` is the command's cost for each replica, if that may be more than its size.
        """
        self.batch.add(args)
        self.batch.charge(weight_bytes // limits.COPIES_PER_BYTE)
        self.batch.enqueue(waiter)

    # Time

    @property
    def clock_ms(self) -> int:
        return self.state_machine.clock_ms

    @property
    def now_ms(self) -> int:
        """The present time of the group; the state machine's clock stands at its last entry."""
        return self._clock.read(self.turn.now_s)

    @property
    def clock_offset_ms(self) -> int:
        return self._clock.offset_ms

    @property
    def group_time(self) -> GroupTime:
        return self._clock.announced

    def on_group_time(self, node_id: int, told: GroupTime) -> None:
        self._clock.on_announced(node_id, told)

    def pass_time(self, clock_ms: int) -> None:
        """As leader, let the group's time be at least `clock_ms`."""
        self._clock.lead(clock_ms, self.turn.now_s)

    def want_clock(self) -> None:
        """Make sure that an entry follows, whose timestamp brings the log's clock forward."""
        if not self.batch.count:
            self.batch.add(TICK)
            self.batch.enqueue(NoReply(1, self.turn.now_s))


class NoReply:
    """The waiter for commands without a client. `waiting` says if they are still under way."""

    __slots__ = ("count", "deadline_s", "waiting")

    def __init__(self, count: int, now_s: float) -> None:
        self.count = count
        self.deadline_s = now_s + limits.ANSWER_DEADLINE_S
        self.waiting = count > 0

    def resolve(self, replies: list[Any], start: int) -> None:
        self.waiting = False

    def fail(self, error: resp.ReplyError) -> None:
        self.waiting = False


def matched_keys(prefix: bytes, patterns: tuple[KeyPattern, ...]) -> MatchedKeys:
    """Return a collector of the row keys with a prefix that may reveal job queues."""
    # Paged strings have the same type name as ordinary ones. The patterns mean ordinary strings,
    # which come first in TYPES, and so win in the reversed order.
    numbers = {it.name.decode(): number for number, it in reversed(TYPES.items())}
    return MatchedKeys(
        prefix, ((numbers[it.type], it.text, it.anywhere, it.transient) for it in patterns)
    )


def _state_machine_of(rows: ReplicaRows) -> ShardStateMachine:
    """Return the state machine of some rows, in which job queues are found as they load."""
    rows.matched = matched_keys(rows.data_prefix, PATTERNS)
    return ShardStateMachine(rows)
