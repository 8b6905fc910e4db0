"""Log compaction: the retention of segments, and the items that free the others.

The log keeps as many of the newest segments as the retention allows, so that a follower that was
away can catch up from them. `WriteAheadLog` runs a `Compaction` to free the older ones.

A group *releases* an entry once the entry is applied and its rows are flushed. Released entries in
old segments are dropped by a COMPACT item. The other entries there are repeated in a COPY item.
Both are items of ordinary records, so recovery knows them, and a segment is free only once these
records are durable.

A *sequence* is the number of a segment file. A *row* is a row of the log's index here, which
locates a range of one group's entries. A group's *base* is the last entry that was compacted away.
"""

import logging
from collections.abc import Callable

from eraft import limits
from eraft._impl import entry_log
from eraft.storage.index import GroupIndex, LogIndex
from eraft.storage.items import Item, compact_item, copy_item
from eraft.storage.segments import Segment
from eraft.storage.wal_tail import Row

COMPACTION_SLICE_GROUPS = 256
"""One step of a compaction, which goes into one record, examines at most this many groups."""
COMPACTION_SLICE_BYTES = 256 * limits.KIB
"""One step reads about this many bytes of entries at most."""
COMPACTION_SLICE_ROWS = 8
"""One step reads at most this many rows of the log's index, because the entries of one row can be
spread over 1 MiB of the log."""
Read = Callable[[int, int, int, int], tuple[bytes, int]]
"""`WriteAheadLog.read`."""

NO_LIMIT = 1 << 62
"""A limit in bytes that no group reaches."""

_logger = logging.getLogger(__name__)


def first_retained(segments: dict[int, Segment], retention_bytes: int) -> int:
    """Return the sequence of the oldest segment that the retention keeps.

    The newest segment is always kept. `segments` are in the order of their sequences.
    """
    size_bytes = 0
    first = 0
    for sequence, segment in reversed(segments.items()):
        size_bytes += segment.size_bytes
        if first and size_bytes > retention_bytes:
            break
        first = sequence
    return first


class Compaction:
    """One pass over all groups, to free the segments before `first`.

    A group pins a segment there if it has not released all its entries in it. With `copy` these
    entries are copied to the newest segment. Otherwise they stay, since a busy group will release
    them soon. They also stay where the copies of all groups together would exceed `allowed_bytes`.

    A pass takes as many steps as it needs, each for one record. If a group changes after the pass
    has handled it, the next pass sees that.
    """

    def __init__(
        self, index: LogIndex, first: int, newest: int, allowed_bytes: int, *, copy: bool
    ) -> None:
        self.needed = newest
        """Once the pass is over, no segment before this one is needed."""
        self._index = index
        self._first = first
        self._allowed_bytes = allowed_bytes
        self._may_copy = copy
        self._left = list(reversed(index.groups))
        """The groups that the pass has yet to handle, the next one last."""
        self._begun = False
        """Whether an earlier step has handled a part of the last group in `_left`."""
        self._copying = False
        """Whether the entries of the present group are copied."""
        self._done: list[int] = []
        """The groups that the last step has finished."""

    @property
    def over(self) -> bool:
        """Whether nothing is left to do."""
        return not self._left

    def step(self, read: Read) -> list[Item]:
        """Return the next items for the log; call `on_indexed` once the log's index has them.

        A step looks at no more than `COMPACTION_SLICE_GROUPS` groups. It reads no more than
        `COMPACTION_SLICE_BYTES` of entries and `COMPACTION_SLICE_ROWS` rows of the
        index, but at least one row.
        """
        items: list[Item] = []
        budget_bytes = COMPACTION_SLICE_BYTES
        for _ in range(COMPACTION_SLICE_GROUPS):
            if not self._left or budget_bytes <= 0:
                break
            group = self._index.groups.get(self._left[-1])
            if group is not None and group.released is not None:
                budget_bytes -= self._compact_group(
                    group, group.released, budget_bytes, items, read
                )
            else:
                self._begun = False  # the group may have gone since the last step
            if not self._begun:
                self._done.append(self._left.pop())
        return items

    def on_indexed(self) -> None:
        """Called when the log's index has the items of the last step."""
        for gid in self._done:
            group = self._index.groups.get(gid)
            first = group.first_sequence if group is not None else None
            if first is not None:
                self.needed = min(self.needed, first)
        self._done.clear()

    def _compact_group(
        self, group: GroupIndex, released: int, budget_bytes: int, items: list[Item], read: Read
    ) -> int:
        """Add the next items for one group; return how much of the budget was used for reading."""
        if not self._begun:
            pinned_bytes = group.pinned_bytes(self._first) if self._may_copy else 0
            self._copying = self._may_copy and pinned_bytes <= self._allowed_bytes
            if self._copying:
                self._allowed_bytes -= pinned_bytes
        self._begun = False
        rows = group.old_rows(self._first)
        if not rows:
            return 0
        cost = 0
        # `last` is the last released entry in the old segments. A COMPACT item is worth logging
        # only if it drops a whole row, or if the entries after it are copied.
        last = max(min(rows[-1].last_index, released), group.base_index)
        if last > group.base_index and (self._copying or last >= rows[0].last_index):
            items.append(compact_item(group.state.gid, last, _term(group, last, read)))
            cost = _cost(group.find(last))
        rows = [row for row in rows if row.last_index > last]
        while self._copying and rows and cost < budget_bytes:
            item, item_cost = _copy(group, last + 1, rows, budget_bytes - cost, read)
            items.append(item)
            cost += item_cost
        # If the budget has ended before the rows, the next step continues with this group.
        self._begun = self._copying and bool(rows)
        if rows and self._may_copy and not self._copying:
            _logger.warning(
                "group %d: unapplied entries %d to %d keep old log segments on disk, as %d MiB is"
                " too much to copy",
                group.state.gid,
                released + 1,
                group.last_index,
                group.pinned_bytes(self._first) // limits.MIB,
            )
        return cost


def _copy(
    group: GroupIndex, first_index: int, rows: list[Row], limit_bytes: int, read: Read
) -> tuple[Item, int]:
    """Copy adjacent rows up to the limit, at least one, and remove them from `rows`.

    Return the item and the cost of the copy.
    """
    row = rows.pop(0)
    first_index = max(first_index, row.first_index)
    last_index = row.last_index
    cost = _cost(row)
    while rows and rows[0].first_index == last_index + 1 and cost + _cost(rows[0]) <= limit_bytes:
        row = rows.pop(0)
        last_index = row.last_index
        cost += _cost(row)
    gid = group.state.gid
    return copy_item(gid, first_index, read(gid, first_index, last_index, NO_LIMIT)[0]), cost


def _cost(row: Row) -> int:
    """Return how much of `COMPACTION_SLICE_BYTES` the reading of a row takes.

    Even a small row has a minimum: a quiet group's entries are few, but far apart in a busy log.
    """
    return max(row.size_bytes, COMPACTION_SLICE_BYTES // COMPACTION_SLICE_ROWS)


def _term(group: GroupIndex, index: int, read: Read) -> int:
    """Return the term of an entry. Unless it is the base, that takes a read of the entry."""
    if index == group.base_index:
        return group.base_term
    probe = entry_log.EntryLog(index - 1)
    probe.extend(index, read(group.state.gid, index, index, 0)[0])
    return probe.last_term
