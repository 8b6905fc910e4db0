"""The longest collections of a replica, which monitoring reports without a scan.

A collection is stored as a *tree*, whose root has its number of items. `ReplicaRows` passes all
rows that it writes or loads to `LongestTrees.note`, and `node/monitoring/queues/` reads the result.

A *floor* is the number of items that a tree needs to be tracked. Each database and type has its own
floor, which `prune` raises once enough longer trees are known. `BY_BUCKET` has the buckets that
are databases in standalone mode.
"""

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
"""Stands for all buckets that are not a database. They share their floors."""
_SLACK: Final = 4 * limits.LONGEST_KNOWN
"""Once this many trees have been added since the last `prune`, `note` prunes again."""


class LongestTrees:
    """The limits.LONGEST_KNOWN longest trees of each database and type, and perhaps a few more.

    A shorter tree is forgotten. A later write finds it again, if it is then one of the longest.
    """

    def __init__(self, data_prefix: bytes, types: Collection[int]) -> None:
        self.known: dict[bytes, Length] = {}
        """The length of each tracked tree as it was last noted, by the key of its row."""
        self.crowded = False
        """Whether the last `prune` has raised a floor, so that shorter trees may be untracked."""
        self._prefix = data_prefix
        self._lowest = [int(number in types) for number in range(8)]
        """The initial floor of each of the 8 types: 1 if the type is tracked, 0 if it is not."""
        self._floors = self._no_floors()
        self._prune_at = _SLACK

    def _no_floors(self) -> dict[int, list[int]]:
        return {bucket: self._lowest.copy() for bucket in (_OTHER_BUCKETS, *BY_BUCKET)}

    def note(self, rows: dict[bytes, bytes | None]) -> None:
        """Update the lengths from these rows. They may be of any kind; None is a deleted row."""
        row_slices.note_lengths(rows, self._prefix, self._floors, self.known)
        if len(self.known) > self._prune_at:
            self.prune()

    def drop(self, start: bytes, end: bytes) -> None:
        """Forget the trees with start <= key < end."""
        if start < layout.prefix_end(self._prefix) and self._prefix < end:
            self.known = {key: it for key, it in self.known.items() if not start <= key < end}

    def prune(self) -> None:
        """Forget all but the longest trees, and set the floors just above the shortest of those.

        Call this often: trees shrink, and the floors have to sink with them.
        """
        # With so few trees, none has to be forgotten. Only raised floors (`crowded`) have to sink.
        if len(self.known) < limits.LONGEST_KNOWN and not self.crowded:
            return
        classes = defaultdict(list)
        for key, (_, number, _) in self.known.items():
            bucket = layout.bucket_in(key)
            classes[bucket if bucket in BY_BUCKET else _OTHER_BUCKETS, number].append(key)
        self._floors = self._no_floors()
        self.crowded = False
        known = self.known
        for (bucket, number), keys in classes.items():
            if len(keys) >= limits.LONGEST_KNOWN:
                keys.sort(key=lambda key: -known[key][0])  # of equal ones the oldest stay
                self._floors[bucket][number] = known[keys[limits.LONGEST_KNOWN - 1]][0] + 1
                self.crowded = True
                for key in keys[limits.LONGEST_KNOWN :]:
                    del known[key]
        self._prune_at = len(known) + _SLACK
