"""The index of the write-ahead log: the locations of each group's entries.

The records of all groups are interleaved in one log. This index, which is only in memory, says
where a group's entries are, and what its latest state is. `log_recovery` builds it at a start, and
`WriteAheadLog` adds each new record. The most common items are indexed by `wal_tail`.

A *row* of this index locates a range of one group's entries; it has nothing to do with a row of the
state store. A group's *base* is the last entry that was compacted away. A *sequence* is the number
of a segment. A *copy* repeats entries at the end of the log, so that their old segment can be
freed.

A record is a list of *items*, whose kinds `eraft.storage.items` describes. A TOMBSTONE removes a
replica from this node. A CHECKPOINT repeats a group's state at the start of a segment.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from dataclasses import replace
from operator import attrgetter

from eraft._impl import entry_log
from eraft._impl import wal as codec
from eraft.errors import InvariantViolation, LogCompacted, LogCorrupt
from eraft.storage import wal_tail
from eraft.storage.items import (
    Item,
    checkpoint_item,
    decode_group_state,
    decode_hard_state,
    decode_term,
    hard_state_item,
    node_item,
    tombstone_item,
)
from eraft.storage.wal_tail import LogEnd, Row
from eraft.types import GroupState, HardState

_first_index = attrgetter("first_index")
_last_index = attrgetter("last_index")


class GroupIndex(LogEnd):
    """The logged state of one group, and where its entries are.

    Its `rows` are in the order of their entries, without gaps. The exception is recovery, which may
    begin at a later segment: the entries that it misses must turn out to be compacted or copied.
    Entries that replace others begin a new row, so nothing is superseded within a row. A copy
    replaces older rows.
    """

    __slots__ = ("base_index", "base_term", "released", "state")

    def __init__(self, state: GroupState, last_index: int = 0) -> None:
        _, _, _, hard_state_payload = hard_state_item(state.gid, state.hard_state)
        super().__init__(max(state.base_index, last_index), hard_state_payload)
        self.state = state
        self.base_index = state.base_index
        self.base_term = state.base_term
        self.released: int | None = None
        """Last index the group no longer needs; None until it reports one."""

    @property
    def hard_state(self) -> HardState:
        """Term, vote and commit index as they are now."""
        return decode_hard_state(self.hard_state_payload)

    @property
    def log_bytes(self) -> int:
        """The approximate size of the group's entries in the log."""
        return sum(row.size_bytes for row in self.rows)

    @property
    def first_sequence(self) -> int | None:
        """The oldest segment that holds an entry of the group, None without entries."""
        return min((row.sequence for row in self.rows), default=None)

    @property
    def missing(self) -> tuple[int, int] | None:
        """First and last index of the first gap in the group's entries, None without a gap."""
        end = self.base_index
        for row in self.rows:
            if row.first_index > end + 1:
                return end + 1, row.first_index - 1
            end = row.last_index
        return (end + 1, self.last_index) if end < self.last_index else None

    def add(self, first_index: int, entries: bytes, sequence: int, offset: int, item: int) -> None:
        """Begin a row with the entries in an item of the record at `offset` of a segment.

        Raises:
            InvariantViolation: the entries leave a gap or reach below the base, or there are none.
            ProtocolError: they are malformed.
        """
        count = entry_log.check_entries(entries)
        if not self.base_index < first_index <= self.last_index + 1 or not count:
            raise InvariantViolation(
                f"log of group {self.state.gid}: {count} entries from index {first_index} on do "
                f"not fit the log of {self.base_index + 1}..{self.last_index}"
            )
        self.last_index = first_index + count - 1
        # The new entries replace the log from `first_index` on. So drop the rows that begin there
        # or later, and shorten a row that reaches that far.
        keep = bisect_left(self.rows, first_index, key=_first_index)
        if keep and self.rows[keep - 1].last_index >= first_index:
            self.rows[keep - 1].last_index = first_index - 1
            if first_index - 1 == self.base_index:
                keep = 0  # no earlier row has an entry left
        self.rows[keep:] = [
            Row(first_index, self.last_index, sequence, offset, item, len(entries), False)
        ]

    def add_copy(
        self, first_index: int, entries: bytes, sequence: int, offset: int, item: int
    ) -> None:
        """Add a copy of entries, which replaces the rows that located them before.

        Raises:
            InvariantViolation: the copy covers neither whole rows nor a whole gap.
            ProtocolError: the entries are malformed.
        """
        last_index = first_index + entry_log.check_entries(entries) - 1
        start = bisect_left(self.rows, first_index, key=_last_index)
        end = bisect_right(self.rows, last_index, key=_first_index)
        replaced = self.rows[start:end]
        if (
            not self.base_index < first_index <= last_index <= self.last_index
            or (replaced and max(replaced[0].first_index, self.base_index + 1) < first_index)
            or (replaced and replaced[-1].last_index > last_index)
        ):
            raise InvariantViolation(
                f"log of group {self.state.gid}: the copy of entries {first_index} to "
                f"{last_index} does not fit the log of {self.base_index + 1}..{self.last_index}"
            )
        self.rows[start:end] = [
            Row(first_index, last_index, sequence, offset, item, len(entries), True)
        ]

    def compact(self, index: int, term: int) -> None:
        """Make entry `index`, of term `term`, the base.

        Raises:
            InvariantViolation: the entry is below the base or beyond the last entry.
        """
        if not self.base_index <= index <= self.last_index:
            raise InvariantViolation(
                f"log of group {self.state.gid}: compaction to {index} does not fit the log of "
                f"{self.base_index + 1}..{self.last_index}"
            )
        del self.rows[: bisect_right(self.rows, index, key=_last_index)]
        self.base_index, self.base_term = index, term

    def old_rows(self, sequence: int) -> list[Row]:
        """Return the rows in segments before `sequence`, in the order of their entries."""
        return [row for row in self.rows if row.sequence < sequence]

    def pinned_bytes(self, sequence: int) -> int:
        """Return the approximate size of unreleased entries that pin segments before `sequence`.

        Copies count too, wherever they are: without them the entries would still be in those
        segments.
        """
        first = bisect_right(self.rows, self.released or 0, key=_last_index)
        unreleased = self.rows[first:]
        return sum(row.size_bytes for row in unreleased if row.copied or row.sequence < sequence)

    def current_state(self) -> GroupState:
        """Return the group's state with its hard state and base as they are now."""
        return replace(
            self.state,
            hard_state=self.hard_state,
            base_index=self.base_index,
            base_term=self.base_term,
        )

    def find(self, index: int) -> Row:
        """Return the row that holds the entry.

        Raises:
            LogCompacted: the entry is at or below the log's base.
            InvariantViolation: the entry is beyond the last one.
        """
        if index <= self.base_index:
            raise LogCompacted(
                f"log of group {self.state.gid}: entry {index} is compacted, "
                f"the first one is {self.base_index + 1}"
            )
        if index > self.last_index:
            raise InvariantViolation(
                f"log of group {self.state.gid}: entry {index} is beyond the last one, "
                f"{self.last_index}"
            )
        return self.rows[bisect_left(self.rows, index, key=_last_index)]


class LogIndex:
    """The logged state of all groups and of the node itself."""

    def __init__(self) -> None:
        self.groups: dict[int, GroupIndex] = {}
        self.node = b""
        """Payload of the last NODE item, empty before the first."""
        self.tombstones: dict[int, int] = {}
        """By group: no replica with this id or a smaller one may be created on this node."""
        self.before_quarantine: dict[int, GroupIndex] = {}
        """By group: the log that a replica had before it was quarantined. Its segments may be freed
        at any time."""
        self._begun = False
        """Whether the first record has been added."""

    def checkpoint(self) -> list[Item]:
        """Return the items that begin a new segment, so that recovery can begin there."""
        items = [node_item(self.node)] if self.node else []
        items += [tombstone_item(gid, replica_id) for gid, replica_id in self.tombstones.items()]
        items += [checkpoint_item(it.current_state(), it.last_index) for it in self.groups.values()]
        return items

    def check_complete(self) -> None:
        """Raise LogCorrupt if, after recovery, entries are missing that were not compacted."""
        for gid, group in self.groups.items():
            missing = group.missing
            if missing is not None:
                raise LogCorrupt(
                    f"log of group {gid}: the segments with the entries {missing[0]} to "
                    f"{missing[1]} are gone, but the entries were not compacted"
                )

    def add(self, items: Sequence[Item], sequence: int, offset: int, at: int = 0) -> None:
        """Add the items, from index `at` on, of the record at `offset` of a segment.

        Raises:
            InvariantViolation: the items contradict earlier ones.
            ProtocolError: they are malformed.
        """
        while (at := wal_tail.continue_logs(self.groups, items, at, sequence, offset)) < len(items):
            self._add(items[at], sequence, offset, at)
            at += 1
        self._begun = True

    def _add(self, item: Item, sequence: int, offset: int, at: int) -> None:
        """Add an item that `continue_logs` has left over. `at` is its number in the record."""
        gid, kind, first_index, payload = item
        group = self.groups.get(gid)
        if kind == codec.NODE:
            self.node = bytes(payload)
        elif kind == codec.GROUP_STATE or kind == codec.CHECKPOINT:
            self._add_state(gid, kind, first_index, payload)
        elif kind == codec.TOMBSTONE:
            # In a TOMBSTONE, the field `first_index` has the id of the removed replica.
            self.tombstones[gid] = max(first_index, self.tombstones.get(gid, 0))
            if group is not None and group.state.replica_id <= first_index:
                del self.groups[gid]
                self.before_quarantine.pop(gid, None)
        elif group is None:
            raise InvariantViolation(f"log: item of group {gid}, which was never founded")
        elif kind == codec.ENTRIES:
            group.add(first_index, payload, sequence, offset, at)
        elif kind == codec.COPY:
            group.add_copy(first_index, payload, sequence, offset, at)
        elif kind == codec.COMPACT:
            group.compact(first_index, decode_term(payload))
        else:
            raise InvariantViolation(f"log: item of unknown kind {kind}")

    def _add_state(self, gid: int, kind: int, last_index: int, payload: bytes) -> None:
        """Add a GROUP_STATE or a CHECKPOINT.

        In the first record that is read, a CHECKPOINT stands for what earlier segments held. In any
        other record it must repeat what is known.
        """
        state = decode_group_state(payload)
        if state.gid != gid:
            raise InvariantViolation(f"log: state of group {state.gid} as group {gid}")
        if state.replica_id <= self.tombstones.get(gid, 0):
            raise InvariantViolation(
                f"log: replica {state.replica_id} of group {gid} was removed from this node"
            )
        if kind == codec.GROUP_STATE:
            if not state.quarantined:
                self.before_quarantine.pop(gid, None)
            elif gid in self.groups and not self.groups[gid].state.quarantined:
                self.before_quarantine[gid] = self.groups[gid]
            self.groups[gid] = GroupIndex(state)
        elif not self._begun:
            self.groups[gid] = GroupIndex(state, last_index)
        else:
            group = self.groups.get(gid)
            if group is None or (group.current_state(), group.last_index) != (state, last_index):
                raise InvariantViolation(
                    f"log: the checkpoint of group {gid} contradicts what was logged before"
                )
