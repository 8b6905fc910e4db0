"""The listing of a store's folder, in which objects are found by their sequence numbers.

A busy week makes 600,000 objects, and S3 lists 1,000 at a time. So `Listing` seeks to the names
that it needs, and does not read them all.
"""

from bisect import bisect_left
from collections.abc import Iterator
from itertools import takewhile
from typing import Final

from eraft.tools.archive import objects
from eraft.tools.archive.stores.store import Store

_PAGE_NAMES: Final = 1000
BLOCK: Final = _PAGE_NAMES - 1
"""The log objects that `block` covers. With the name that shows their end, they fill a page."""
_END: Final = ":"
"""Sorts behind all names that begin with a digit."""


class Listing:
    """A folder. If its first page has all names, the store is not asked again."""

    def __init__(self, store: Store, folder: str = objects.LOG) -> None:
        self._store = store
        self._folder = folder
        self._head = store.list(folder, f"{0:016}", _PAGE_NAMES)
        self.is_cached = not self._head.has_more
        self.first = self.seek(1)
        """The lowest sequence, 0 if there is none."""

    def since(self, sequence: int, count: int = _PAGE_NAMES) -> Iterator[tuple[int, str]]:
        """Yield the sequence and the whole name of each object from a sequence on, in order."""
        page = self._head
        after = f"{sequence - 1:016}"
        while after < _END:
            for index in range(bisect_left(page.names, after), len(page.names)):
                if (found := objects.sequence_in(page.names[index]) or 0) >= sequence:
                    yield found, f"{self._folder}/{page.names[index]}"
            if not page.has_more:
                return
            after = max(after, page.names[-1])
            page = self._store.list(self._folder, after, count)

    def block(self, start: int) -> list[int]:
        """Return the sequences that exist among the BLOCK ones from `start` on."""
        return [*takewhile(lambda it: it < start + BLOCK, (it for it, _ in self.since(start)))]

    def seek(self, sequence: int) -> int:
        """Return the first sequence from this one on, 0 if there is none."""
        return next((it for it, _ in self.since(sequence, 1)), 0)

    def last(self) -> int:
        """Return the highest sequence, by an exponential search that no missing object misleads."""
        low = self.first
        step = _PAGE_NAMES // 2
        # Double the step until it passes the end, and then halve it until the rest fits one page.
        while found := self.seek(low + step):
            low = found
            step = 2 * step
        while (step := step // 2) >= _PAGE_NAMES // 2:
            low = self.seek(low + step) or low
        return max((it for it, _ in self.since(low)), default=low)
