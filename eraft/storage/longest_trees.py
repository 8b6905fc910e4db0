"""The longest collections of a replica, found as their rows are written and so without a scan."""

from collections import defaultdict
from collections.abc import Collection
from typing import Final, TypeAlias

from eraft import limits
from eraft._impl import row_slices
from eraft.databases import BY_BUCKET
from eraft.storage import rows as layout

Length: TypeAlias = tuple[int, int, int]
"""The number of items of a tree, its type, and the version of its row."""

_OTHER_BUCKETS: Final = -1
_SLACK: Final = 4 * limits.LONGEST_KNOWN
"""So many trees may be added between two calls of `prune`."""


class LongestTrees:
    """The limits.LONGEST_KNOWN longest trees of each database and type, and perhaps a few more.

    A shorter one is forgotten. It is found again with its next write, if it is then among those.
    """

    def __init__(self, data_prefix: bytes, types: Collection[int]) -> None:
        self.known: dict[bytes, Length] = {}
        """By the key of their rows, as these were last noted."""
        self.crowded = False
        """Whether there are more trees than these, as far as is known."""
        self._prefix = data_prefix
        self._lowest = [int(number in types) for number in range(8)]
        self._floors = self._no_floors()
        self._prune_at = _SLACK

    def _no_floors(self) -> dict[int, list[int]]:
        return {bucket: self._lowest.copy() for bucket in (_OTHER_BUCKETS, *BY_BUCKET)}

    def note(self, rows: dict[bytes, bytes | None]) -> None:
        """Take rows of any kind, None for a deleted one."""
        row_slices.note_lengths(rows, self._prefix, self._floors, self.known)
        if len(self.known) > self._prune_at:
            self.prune()

    def drop(self, start: bytes, end: bytes) -> None:
        """Forget the trees with start <= key < end."""
        if start < layout.prefix_end(self._prefix) and self._prefix < end:
            self.known = {key: it for key, it in self.known.items() if not start <= key < end}

    def prune(self) -> None:
        """Keep the longest trees, and let only longer ones in. Call it often, as they shrink."""
        if len(self.known) < limits.LONGEST_KNOWN and not self.crowded:
            return
        classes = defaultdict(list)
        for key, (_, number, _) in self.known.items():
            bucket = layout.bucket_in(key)
            classes[bucket if bucket in BY_BUCKET else _OTHER_BUCKETS, number].append(key)
        self._floors, self.crowded = self._no_floors(), False
        known = self.known
        for (bucket, number), keys in classes.items():
            if len(keys) >= limits.LONGEST_KNOWN:
                keys.sort(key=lambda key: -known[key][0])  # of equal ones the oldest stay
                self._floors[bucket][number] = known[keys[limits.LONGEST_KNOWN - 1]][0] + 1
                self.crowded = True
                for key in keys[limits.LONGEST_KNOWN :]:
                    del known[key]
        self._prune_at = len(known) + _SLACK
