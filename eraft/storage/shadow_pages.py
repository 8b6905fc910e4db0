"""Shadow pages: new pages of trees, to which no row in the store refers yet.

Most of a job is such a page. If it is deleted while it is in the overlay, the store never hears of
it. And as in shadow paging, it can be *spilled*, that is written ahead of the atomic batch that
refers to it. So an overlay can hold many jobs without ever needing a large batch.

After a crash, spilled pages are in the store although the entries that made them are not. A SPILLED
row, which that atomic batch deletes, tells where they begin:

    u16 bucket, u64 number -> nothing: the bucket has no other pages from this number on
"""

from collections.abc import Iterable
from typing import Final

from eraft.storage import rows as layout
from eraft.storage.key_ranges import Range

_KIND_AT: Final = layout.GENERATION_BYTES
_NUMBER_AT: Final = layout.PREFIX_BYTES + 2
_PAGE: Final = layout.PAGE


class ShadowPages:
    """Those of one overlay. Their rows are among its `rows`, but not in its `size_hint`."""

    def __init__(self) -> None:
        self.sizes: dict[bytes, int] = {}
        """By key, the newest last: the size of key and row."""
        self.size_bytes = 0
        self.room_bytes = 0
        """From this size on, new pages are ordinary rows."""
        self.deletions = 0
        """Of all pages, since somebody has reset it."""

    def note(self, rows: dict[bytes, bytes | None], key: bytes, first_number: int) -> int:
        """Take a row of a tree that has just changed; return what that took of `size_hint`.

        `first_number` is that of the first page that the command has added, 0 for none.
        """
        row, old_bytes = rows[key], self.sizes.get(key, 0)
        self.deletions += row is None
        if not old_bytes and not (
            first_number
            and self.size_bytes < self.room_bytes
            and key[_KIND_AT] == _PAGE
            and int.from_bytes(key[_NUMBER_AT:]) >= first_number
        ):
            return 0
        if row is None:
            del rows[key]
            self.sizes.pop(key, None)
            self.size_bytes -= old_bytes
            return len(key) - old_bytes
        size_bytes = self.sizes[key] = len(key) + len(row)
        self.size_bytes += size_bytes - old_bytes
        return size_bytes - old_bytes

    def newest(self, max_bytes: int) -> list[bytes]:
        """Return the keys of a slice. In a queue, the older pages are the next to be deleted."""
        keys = []
        for key in reversed(self.sizes):
            keys.append(key)
            max_bytes -= self.sizes[key]
            if max_bytes <= 0:
                break
        return keys

    def forget(self, keys: Iterable[bytes]) -> int:
        """Let these pages be shadow pages no longer; return their size."""
        size_bytes = sum(map(self.sizes.pop, keys))
        self.size_bytes -= size_bytes
        return size_bytes


def undo_keys(pages: Iterable[bytes]) -> list[bytes]:
    """Return the keys of the SPILLED rows for these keys of pages."""
    first = {key[:_NUMBER_AT]: key for key in sorted(pages, reverse=True)}
    return [_of_kind(key, layout.SPILLED) for key in first.values()]


def orphans(undo_key: bytes) -> Range:
    """Return the range of the pages that a SPILLED row stands for."""
    start = _of_kind(undo_key, _PAGE)
    return start, layout.prefix_end(start[:_NUMBER_AT])


def _of_kind(key: bytes, kind: int) -> bytes:
    return b"%b%c%b" % (key[:_KIND_AT], kind, key[_KIND_AT + 1 :])
