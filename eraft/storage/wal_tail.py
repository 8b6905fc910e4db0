# cython: nonecheck=False
"""The tail of each group's log in the write-ahead log, for `eraft.storage.index`.

Nearly all items continue the log of their group, or change its hard state. They are indexed here.
"""

from collections.abc import Mapping, Sequence

from eraft import limits
from eraft._impl import entry_log, wal
from eraft.errors import ProtocolError

_ROW_ENTRIES_BYTES = 64 * limits.KIB
"""A row covers about this much of a group's entries..."""
_ROW_DISTANCE_BYTES = 1 * limits.MIB
"""...or this much of the log, so that a quiet group's entries are found fast in a busy log."""
_HARD_STATE_BYTES = 24
_HARD_STATE, _ENTRIES, _check_entries = wal.HARD_STATE, wal.ENTRIES, entry_log.check_entries


class Row:
    """A row of the log's index: a range of a group's entries, and where it begins.

    That is an item of the record at `offset` of a segment. The range continues in the group's next
    items of the same segment, up to the row's last entry. It has at most `size_bytes`, less if some
    entries were superseded. A copy is one row and one item.
    """

    __slots__ = ("copied", "first_index", "item", "last_index", "offset", "sequence", "size_bytes")

    def __init__(
        self,
        first_index: int,
        last_index: int,
        sequence: int,
        offset: int,
        item: int,
        size_bytes: int,
        copied: bool,
    ) -> None:
        self.first_index = first_index
        self.last_index = last_index
        self.sequence = sequence
        self.offset = offset
        self.item = item
        self.size_bytes = size_bytes
        self.copied = copied


class LogEnd:
    """The state of a group that nearly every record changes: hard state, last entry, last row."""

    __slots__ = ("hard_state_payload", "last_index", "rows")

    def __init__(self, last_index: int, hard_state_payload: bytes) -> None:
        self.last_index = last_index
        self.hard_state_payload = hard_state_payload
        self.rows: list[Row] = []


def continue_logs(
    ends: Mapping[int, LogEnd],
    items: Sequence[tuple[int, int, int, bytes]],
    start: int,
    sequence: int,
    offset: int,
) -> int:
    """Index the items of the record at `offset` of a segment, from item `start` on.

    Stop at the first one that neither continues the last row of a known group nor has a hard state.
    Return its index, or the number of items.

    Raises:
        ProtocolError: the entries or the hard state are malformed.
    """
    for at in range(start, len(items)):
        gid, kind, first_index, payload = items[at]
        end = ends.get(gid)
        if end is None:
            return at
        size_bytes = len(payload)
        if kind == _HARD_STATE:
            if size_bytes != _HARD_STATE_BYTES:
                raise ProtocolError(
                    f"hard state of {size_bytes} bytes instead of {_HARD_STATE_BYTES}"
                )
            end.hard_state_payload = payload
            continue
        if kind != _ENTRIES or first_index != end.last_index + 1 or not end.rows or not size_bytes:
            return at
        row = end.rows[-1]
        if (
            row.copied
            or row.sequence != sequence
            or row.size_bytes >= _ROW_ENTRIES_BYTES
            or offset - row.offset >= _ROW_DISTANCE_BYTES
        ):
            return at
        count = _check_entries(payload)
        row.last_index = end.last_index = end.last_index + count
        row.size_bytes += size_bytes
    return len(items)
