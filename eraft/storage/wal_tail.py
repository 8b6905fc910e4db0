# cython: nonecheck=False
"""The fast path of the write-ahead log's index: items that continue the tail of a group's log.

Nearly all items either append entries to the log of their group, or change its hard state.
`continue_logs` indexes those, and is compiled (`wal_tail.pxd`). `WriteAheadLog` calls it for each
new record. `eraft.storage.index` calls it too, and handles the items that it leaves over.

A record of the log is a list of *items*, each with a gid, a kind, a first index and a payload. A
*sequence* is the number of a segment file. A COPY item repeats old entries at the end of the log.
"""

from collections.abc import Mapping, Sequence

from eraft import limits
from eraft._impl import entry_log, wal
from eraft.errors import ProtocolError

_ROW_ENTRIES_BYTES = 64 * limits.KIB
"""Once a row covers this many bytes of a group's entries, the next entries begin a new row."""
_ROW_DISTANCE_BYTES = 1 * limits.MIB
"""A new row also begins at this distance from the last row's start. So a read finds the entries of
a quiet group quickly, even in a busy log."""
_HARD_STATE_BYTES = 24
_HARD_STATE = wal.HARD_STATE
_ENTRIES = wal.ENTRIES
_check_entries = entry_log.check_entries


class Row:
    """A row of the log's index: a range of a group's entries, and where it begins.

    The range begins in item number `item` of the record at `offset` of segment `sequence`. It
    continues in the group's next items in the same segment, up to `last_index`. Its entries take at
    most `size_bytes`, and less if some were superseded. If the row is `copied`, it consists of one
    COPY item.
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
    """The state of a group that nearly every record changes: hard state, last entry, index rows."""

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
