"""The invariants of the trees in a replica's rows, and tiny pages for tests."""

from collections import Counter
from collections.abc import Mapping
from zlib import crc32

import pytest

from eraft import limits
from eraft._impl import row_codec as codec
from eraft._pure.kv import tree
from eraft.shardkv.types.value_types import (
    HASH,
    NOT_YET_MS,
    PAGED_STRING,
    TreeType,
    field_expiry_ms,
    type_of,
)
from eraft.storage import rows as layout

TINY = {
    "PAGE_BYTES": 128,
    "ITEM_BYTES": 40,
    "REMOVED_AT_ONCE": 4,
    "SWEEP_ROWS": 3,
    "TREE_WORK_BYTES": 1,
    "SORTED_AT_ONCE": 3,
    "PLAIN_STRING_BYTES": 60,
    "STRING_PIECE_BYTES": 25,
    "EXPIRED_FIELDS": 3,
}
"""Limits by name."""


def make_tiny(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in TINY.items():
        monkeypatch.setattr(limits, name, value)


def check_trees(rows: Mapping[bytes, bytes], served: bytes | bytearray | None = None) -> None:
    """Assert sizes, counts and order, and that each page is referred to exactly once.

    The keys of the rows begin with their kind. Buckets that are not `served` may be half copied.
    """
    mine = {
        key: row
        for key, row in rows.items()
        if key[0] in (layout.DATA, layout.PAGE, layout.GARBAGE)
        and (served is None or served[int.from_bytes(key[1:3], "big")])
    }
    walk = _Walk(mine)
    for key, row in mine.items():
        if key[0] == layout.GARBAGE:
            walk.page(key[1:3], row, ordered=False)
        elif key[0] == layout.DATA and isinstance(kind := type_of(row[0]), TreeType):
            largest_bytes, state, page = tree.decode_root(codec.decode_row(row)[2])
            before, walk.largest_bytes = walk.references.total(), 0
            names = walk.page(key[1:3], page, ordered=bool(page[0]) or not kind.unordered)
            assert names or state, f"{key!r} is empty"
            assert not names or not names[0] or len(set(names)) == len(names), f"{key!r} has twins"
            assert len(state) == kind.state_bytes
            assert largest_bytes >= walk.largest_bytes
            refers = walk.references.total() > before
            assert bool(row[0] & layout.PAGED) == (refers or kind is PAGED_STRING)
            if kind is HASH:
                _check_expiry_times(names, field_expiry_ms(row))
    pages = [key for key in mine if key[0] == layout.PAGE and any(key[3:])]
    assert walk.references == Counter(pages), "each page is referred to exactly once"
    for key in (it for it in mine if it[0] != layout.DATA and any(it[3:])):
        assert key[3:] < mine[bytes((layout.PAGE,)) + key[1:3] + bytes(8)], "the counter is behind"


def _check_expiry_times(names: list[bytes], earliest_ms: int) -> None:
    times = [int.from_bytes(name[1:9], "big") for name in names if name[:1] == b"u"]
    expiring = {name[1:5] for name in names if name[:1] == b"t"}
    assert len(times) == sum(name[:1] == b"t" for name in names)
    assert expiring <= {name[1:5] for name in names if name[:1] == b"f"}
    assert not times or names == sorted(names)
    assert earliest_ms in (min(times, default=0), NOT_YET_MS)


class _Walk:
    def __init__(self, rows: Mapping[bytes, bytes]) -> None:
        self._rows = rows
        self.references: Counter[bytes] = Counter()
        self.largest_bytes = 0

    def page(self, bucket: bytes, page: bytes, ordered: bool) -> list[bytes]:
        """Check a page and all below it; return the names of its elements."""
        height, items = tree.decode_page(page)
        assert tree.encode_page(height, items) == page
        assert len(page) <= limits.PAGE_BYTES or limits.PAGE_BYTES < 2048, "a page is too large"
        names: list[bytes] = []
        for item in items:
            if not height:
                names.append(item.name)
                if item.is_long:
                    value = self._row(bucket, item)[1:]
                    assert tree.LONG.unpack(item.value)[1:] == (len(value), crc32(value))
                    self.largest_bytes = max(self.largest_bytes, len(value))
                continue
            child = self._row(bucket, item)
            assert child[0] == height - 1
            below = self.page(bucket, child, ordered=True)
            assert len(below) == tree.CHILD.unpack(item.value)[1] > 0, "a count is wrong"
            assert item.name <= below[0]
            assert not (ordered and names and item.name) or names[-1] < item.name
            names += below
        assert not ordered or names == sorted(names)
        return names

    def _row(self, bucket: bytes, item: tree.Item) -> bytes:
        key = bytes((layout.PAGE,)) + bucket + item.value[:8]
        self.references[key] += 1
        assert key in self._rows, f"the page {key!r} is missing"
        return self._rows[key]
