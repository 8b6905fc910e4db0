"""The names in a store, found by seeking: a busy week has 600,000, and S3 lists 1,000 at a time."""

from bisect import bisect_left
from collections.abc import Iterator
from itertools import takewhile
from typing import Final

from eraft.tools.archive import objects
from eraft.tools.archive.stores.store import Store

_PAGE_NAMES: Final = 1000
BLOCK: Final = _PAGE_NAMES - 1
"""A page has so many log objects, and the name that shows their end."""
_END: Final = ":"
"""Sorts behind all names that begin with a digit."""


class Listing:
    """A folder. If its first page has all names, the store is not asked again."""

    def __init__(self, store: Store, folder: str = objects.LOG) -> None:
        self._store, self._folder = store, folder
        self._head = store.list(folder, f"{0:016}", _PAGE_NAMES)
        self.is_cached = not self._head.has_more
        self.first = self.seek(1)
        """The lowest sequence, 0 if there is none."""

    def since(self, sequence: int, count: int = _PAGE_NAMES) -> Iterator[tuple[int, str]]:
        """Yield the sequence and the whole name of each object from a sequence on, in order."""
        page, after = self._head, f"{sequence - 1:016}"
        while after < _END:
            for index in range(bisect_left(page.names, after), len(page.names)):
                if (found := objects.sequence_in(page.names[index]) or 0) >= sequence:
                    yield found, f"{self._folder}/{page.names[index]}"
            if not page.has_more:
                return
            after = max(after, page.names[-1])
            page = self._store.list(self._folder, after, count)

    def block(self, start: int) -> list[int]:
        """Return those of BLOCK consecutive sequences that exist."""
        return [*takewhile(lambda it: it < start + BLOCK, (it for it, _ in self.since(start)))]

    def seek(self, sequence: int) -> int:
        """Return the first sequence from this one on, 0 if there is none."""
        return next((it for it, _ in self.since(sequence, 1)), 0)

    def last(self) -> int:
        """Return the highest sequence, by an exponential search that no missing object misleads."""
        low, step = self.first, _PAGE_NAMES // 2
        while found := self.seek(low + step):
            low, step = found, 2 * step
        while (step := step // 2) >= _PAGE_NAMES // 2:
            low = self.seek(low + step) or low
        return max((it for it, _ in self.since(low)), default=low)
