"""Shadow pages: new pages of trees, to which no row in the store refers yet.

Most of a job is such a page. If it is deleted while it is in the overlay, the store never hears of
it. And as in shadow paging, it can be *spilled*, that is written ahead of the atomic batch that
refers to it. So an overlay can hold many jobs without ever needing a large batch.
`eraft.storage.undo_records` deals with a crash between the two.
"""

from collections.abc import Iterable
from typing import Final

# As in `eraft.storage.rows`.
_KIND_AT: Final = 4
_NUMBER_AT: Final = 7
_PAGE: Final = 4


class ShadowPages:
    """The shadow pages of one overlay. They are in its `rows`, but not in its `size_hint`."""

    def __init__(self) -> None:
        self.sizes: dict[bytes, int] = {}
        """By key, the newest last: the size of key and row."""
        self.size_bytes = 0
        self.room_bytes = 0
        """Once `size_bytes` reaches this limit, new pages become ordinary rows."""
        self.deletions = 0
        """The number of deleted pages, shadow or not. The node reads and resets it to recognize a
        busy queue."""

    def note(
        self, rows: dict[bytes, bytes | None], key: bytes, row: bytes | None, first_number: int
    ) -> int:
        """Track a changed row of a tree, if it is a shadow page or can become one.

        The caller has put the row into `rows`, and counted it in `size_hint`. Return the bytes that
        the caller has to subtract there again.

        `first_number` is that of the first page that the command has added, 0 for none.
        """
        old_bytes = self.sizes.get(key, 0) if self.sizes else 0
        if row is None:
            self.deletions += 1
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
        """Return the keys of the newest pages, about `max_bytes` of them, for spilling.

        The older pages stay in memory, because a queue deletes those first.
        """
        keys = []
        for key in reversed(self.sizes):
            keys.append(key)
            max_bytes -= self.sizes[key]
            if max_bytes <= 0:
                break
        return keys

    def forget(self, keys: Iterable[bytes]) -> int:
        """Stop tracking these pages, and return their total size."""
        size_bytes = sum(map(self.sizes.pop, keys))
        self.size_bytes -= size_bytes
        return size_bytes
