"""A group's queue of expensive writes, and the sizes of values that its estimates need.

An expensive write is much work for every replica, so `Proposing` takes only a ration of them into
an entry.

The cost of a write depends on the sizes of its values. But the rows do not yet show what admitted
writes will do to these sizes. So this file keeps the expected sizes until the writes are applied.

Both transports also ask `refusal_of` whether the disks have room for a write.

The `Extent` of a key is an upper bound of the size of its value or elements, and of their number.
Both transports are the routes of a command to its leader: direct in cluster mode, and relayed in
standalone mode.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Iterable
from typing import Any, Protocol, TypeVar

from eraft import limits
from eraft._impl import resp
from eraft._impl import row_codec as codec
from eraft.node.admission import cost
from eraft.node.admission.full_disks import footprint, urgency_and_role
from eraft.node.replica.proposals import CLUSTER_DOWN, PROPOSED_S, Waiter
from eraft.node.session.patience import postponed
from eraft.node.shards.shard_base import ShardBase
from eraft.shardkv import internal_errors
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import spec_of
from eraft.shardkv.types.value_types import Extent, extent_of

T = TypeVar("T")


class Writer(Protocol):
    """The origin of an expensive write."""

    closed: bool
    """Whether the write is to be dropped."""

    def on_write_taken(self) -> None:
        """Called when the write is in an entry, or refused."""


class ExpensiveWrites:
    """The expensive writes of one group, which wait for an entry that takes them.

    An entry takes limits.EXPENSIVE_WRITE_BYTES of them, or a single larger one, and the next ones
    wait until it is applied here. Cheap writes go into every entry, so they never wait for more
    than one expensive entry.
    """

    def __init__(self, shard: ShardBase) -> None:
        self._shard = shard
        self.waiting: deque[tuple[list[bytes], Waiter, Writer]] = deque()
        self.sizes: dict[bytes, int] = {}
        """By row key: how large a value may become by unapplied expensive writes and scripts."""
        self._replaced: set[bytes] = set()
        """The keys in `sizes` at which such a write may replace a paged string."""
        self._sizes_index = 0
        """The index of the last entry that has writes in `sizes`."""
        self._filled: OrderedDict[bytes, tuple[Extent, int]] = OrderedDict()
        """By row key: the extent that a write such as RENAME gives the key from other keys, and the
        index of that write."""
        self._index = 0
        """The index of the last entry with expensive writes."""

    @property
    def ready(self) -> bool:
        """Whether the next entry takes an expensive write."""
        return bool(self.waiting) and self._shard.applied >= self._index

    def estimate_cost(self, args: list[bytes]) -> int:
        """Estimate the cost of an admitted write for each replica, in bytes.

        An estimate only decides when a write is executed. So if a bug makes it fail, the write
        simply counts as expensive.
        """
        try:
            return cost.estimate(args, self._size_of, self._count_of, self._is_paged)
        except internal_errors.BUGS as bug:
            internal_errors.report(args[0], bug)
            return limits.EXPENSIVE_WRITE_BYTES

    def refusal_of(self, args: list[bytes]) -> resp.ReplyError | None:
        """Return the error if the disks are too full for a command for the log, otherwise None."""
        shard = self._shard
        refusal = self._shard.refusal
        if refusal is None:
            return None
        urgency, role = urgency_and_role(args)
        space = shard.host.disk_space
        # The disks still take writes of this urgency, but this one may be too large for them.
        if urgency > refusal.urgency:
            refusal = space.refusal_of_size(shard, footprint(args, self.estimate_cost))
        if refusal is not None:
            space.refused[role] += 1
        return refusal.reply if refusal else None

    def add(self, args: list[bytes], pending: Waiter, client: Writer) -> None:
        """Queue a write; its client resumes once the write is in an entry, or refused."""
        self.waiting.append((args, pending, client))
        self._shard.turn.touch(self._shard)

    def take(self) -> bool:
        """Put the writes for the next entry into the batch; return whether there are any."""
        if not self.ready or self._shard.batch_overfull:
            return False
        left_bytes = limits.EXPENSIVE_WRITE_BYTES
        while self.waiting:
            args, pending, client = self.waiting[0]
            # Fail the write explicitly, because a closed client may still wait for its last
            # replies.
            if client.closed:
                self.waiting.popleft()
                pending.fail(CLUSTER_DOWN)
                continue
            size_bytes = self.estimate_cost(args)
            # The first write is taken whatever its cost.
            if size_bytes > left_bytes < limits.EXPENSIVE_WRITE_BYTES:
                break
            left_bytes -= size_bytes
            self.waiting.popleft()
            if refusal := self.refusal_of(args):  # the writes before it may have filled the disks
                pending.fail(refusal)
                # Schedule a turn for this reply, because no entry may follow that would cause one.
                self._shard.turn.touch(self._shard)
            else:
                self.note_sizes(args)
                self.note_filled_keys(args)
                self._shard.add(args, pending)
            client.on_write_taken()
        return True

    def put_outdated_first(self) -> None:
        """Move the writes whose buckets have moved away to the head of the queue.

        These writes have to reach the new owner before it serves other commands.
        """
        self.waiting = deque(sorted(self.waiting, key=lambda it: self._is_served(it[0])))

    @property
    def outdated(self) -> bool:
        """Whether a write waits whose bucket has moved away.

        Only the first write is checked, because `put_outdated_first` has sorted the queue.
        """
        if not self.waiting:
            return False
        args, _, _ = self.waiting[0]
        return not self._is_served(args)

    def _is_served(self, args: list[bytes]) -> bool:
        return self._shard.serves(validation.bucket_of_command(spec_of(args), args))

    def on_proposed(self, index: int) -> None:
        """Called when the writes taken last are in the entry at `index`."""
        self._index = index

    def on_applied(self) -> None:
        """Called when entries are applied while there are `sizes`."""
        if self._shard.applied >= self._sizes_index:
            # The rows show these sizes now, and cheap writes may have changed them since.
            self.sizes.clear()
            self._replaced.clear()
        for row_key, size_bytes in self.sizes.items():
            self._mark_large(row_key, size_bytes)  # an earlier write may have removed the mark

    def refuse(self, error: resp.ReplyError) -> None:
        """Refuse all writes that wait: they are certainly not executed."""
        self._index = self._sizes_index = 0
        self.sizes.clear()
        self._replaced.clear()
        self._filled.clear()
        waiting, self.waiting = self.waiting, deque()
        for _, pending, client in waiting:
            pending.fail(error)
            client.on_write_taken()

    def expire(self, now_s: float) -> None:
        """Refuse the writes that have waited for as long as a write may be held."""
        while self.waiting:
            _, pending, client = self.waiting[0]
            # The client's patience postpones the deadline. A write needs PROPOSED_S to be
            # committed.
            if postponed(pending, pending.deadline_s) - now_s >= PROPOSED_S:
                break
            self.waiting.popleft()
            pending.fail(CLUSTER_DOWN)
            client.on_write_taken()

    def _size_of(self, key: bytes) -> int:
        """Return how large a value may be for a write that is admitted now."""
        row_key = codec.data_key(self._shard.batch.prefix, key)
        size_bytes = self.sizes.get(row_key)
        return self._extent_of(row_key).size_bytes if size_bytes is None else size_bytes

    def may_be_paged(self, row_key: bytes) -> bool:
        """Return whether a value may have pages for a write that is admitted now."""
        shard = self._shard
        if row_key in self._filled:
            _, index = self._filled[row_key]
            if index > shard.applied:
                return True
        return shard.rows.key_index.may_be_paged(row_key)

    def _count_of(self, key: bytes) -> int:
        return self._extent_of(codec.data_key(self._shard.batch.prefix, key)).length

    def _is_paged(self, key: bytes) -> bool:
        row_key = codec.data_key(self._shard.batch.prefix, key)
        return row_key not in self._replaced and self._extent_of(row_key).is_paged_string

    def _extent_of(self, row_key: bytes) -> Extent:
        """Return the extent of a key, at least that which an unapplied write fills it with."""
        rows = self._shard.rows
        before_bytes = rows.work_bytes
        head = rows.head(row_key)
        self._shard.turn.answer_budget.left_bytes -= rows.work_bytes - before_bytes
        filled, index = self._filled.get(row_key, (None, 0))
        if filled is None or index <= self._shard.applied:
            return extent_of(head)
        own = extent_of(head)
        return Extent(max(own.size_bytes, filled.size_bytes), max(own.length, filled.length))

    def note_filled_keys(self, args: list[bytes]) -> None:
        """Note the large values that a write of the next entry moves to other keys, as RENAME does.

        Otherwise commands on the new keys would count as cheap until that entry is applied.
        """
        shard = self._shard
        filled = self._filled
        # Forget the writes that are applied by now, as the rows show their effect.
        while filled:
            _, index = next(iter(filled.values()))
            if index > shard.applied:
                break
            filled.popitem(last=False)
        for key, sources in _unless_bug(cost.filled_keys, args):
            extents = [self._extent_of(codec.data_key(shard.batch.prefix, it)) for it in sources]
            length = min(sum(it.length for it in extents), limits.COUNT_LIMIT)
            extent = Extent(max(it.size_bytes for it in extents), length)
            if extent.size_bytes * length > limits.CACHED_ROW_BYTES:
                row_key = codec.data_key(shard.batch.prefix, key)
                filled[row_key] = extent, shard.entries.last_index + 1
                filled.move_to_end(row_key)

    def note_sizes(self, args: list[bytes]) -> None:
        """Note the large values of a write. Admission leaves room for small ones anyway."""
        prefix = self._shard.batch.prefix
        index = self._shard.entries.last_index + 1
        for key, size_bytes in _unless_bug(cost.sizes_of_all, args, self._size_of):
            if size_bytes > limits.CACHED_ROW_BYTES:
                self.expect(codec.data_key(prefix, key), size_bytes, index)
        if self.sizes:
            replaced = (codec.data_key(prefix, it) for it in _unless_bug(cost.replaced_keys, args))
            self._replaced.update(it for it in replaced if it in self.sizes)

    def expect(self, row_key: bytes, size_bytes: int, index: int) -> None:
        """Note how large a value becomes in the entry at `index`, which is not proposed yet."""
        self.sizes[row_key] = size_bytes
        self._sizes_index = max(self._sizes_index, index)
        self._mark_large(row_key, size_bytes)

    def _mark_large(self, row_key: bytes, size_bytes: int) -> None:
        """Mark a row as large, so that the parser admits no command that copies it.

        Applying the write corrects the mark.
        """
        if size_bytes > limits.CACHED_ROW_BYTES:
            self._shard.rows.large.add(row_key)


def _unless_bug(estimate: Callable[..., Iterable[T]], args: list[bytes], *more: Any) -> list[T]:
    """Return the estimates for the keys of a write, none if that raises an exception."""
    try:
        return list(estimate(args, *more))
    except internal_errors.BUGS as bug:
        internal_errors.report(args[0], bug)
        return []
