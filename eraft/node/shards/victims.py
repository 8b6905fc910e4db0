"""The choice of the keys that a cache evicts: roughly those with the oldest writes.

The leader walks around the database in the order of the keys' checksums, and takes the oldest
quarter of each sample. A row has the index of its last write, so reads need no bookkeeping.
"""

from collections import deque
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Final, NamedTuple

from eraft import limits
from eraft._impl import row_codec as codec
from eraft._impl import tree
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows

_ROWS_PER_VICTIM: Final = 4
_SAMPLE_ROWS: Final = 64
_SAMPLE_BYTES: Final = 4 * limits.MIB
"""A sample of large values ends early, as the scan has to read them."""
_ROUND_ROWS: Final = 2048
_ROUND_PAUSES: Final = 4
"""A round reads at most so many rows, or until its scan has paused so often: about 10 ms."""
_MEASURED_LEAVES: Final = 8


class Candidate(NamedTuple):
    """A key as the walk has met it. Candidates sort by age."""

    version: int
    row_key: bytes
    flags: int
    size_bytes: int


class Victims:
    """The walk around one database."""

    def __init__(self, rows: ReplicaRows, bucket: int) -> None:
        self._rows = rows
        self._start, self._end = layout.bucket_range(rows.generation, layout.DATA, bucket, bucket)
        self._cursor = self._start
        self._sample: list[Candidate] = []
        self._chosen: deque[Candidate] = deque()
        self._spared = self._laps = 0
        """The keys that must stay, and the ends of the database, since the last other key."""

    @property
    def is_in_vain(self) -> bool:
        """Whether the walk meets only keys that must stay."""
        return self._spared >= _ROUND_ROWS or self._laps > 1

    def try_again(self) -> None:
        """End `is_in_vain`."""
        self._spared = self._laps = 0

    def take(self, size_bytes: int, is_evictable: Callable[[Candidate], bool]) -> list[Candidate]:
        """Return keys that free about so much, or as many as one round finds."""
        self._chosen = deque(filter(is_evictable, self._chosen))
        if (missing_bytes := size_bytes - sum(it.size_bytes for it in self._chosen)) > 0:
            self._walk(missing_bytes, is_evictable)
        victims = []
        while self._chosen and size_bytes > 0:
            victims.append(self._chosen.popleft())
            size_bytes -= victims[-1].size_bytes
        return victims

    def _walk(self, missing_bytes: int, is_evictable: Callable[[Candidate], bool]) -> None:
        pauses = met = 0
        sample_bytes = sum(it.size_bytes for it in self._sample)
        with closing(self._rows.sliced_scan(self._cursor, self._end, verify=False)) as scan:
            for key, row in scan:
                pauses += row is None
                if missing_bytes <= 0 or pauses == _ROUND_PAUSES or met == _ROUND_ROWS:
                    self._cursor = key
                    break
                if row is None:
                    continue
                met, self._spared = met + 1, self._spared + 1
                flags, version, _ = codec.decode_header(row)
                if is_evictable(found := Candidate(version, key, flags, len(key) + len(row))):
                    self.try_again()
                    self._sample.append(found)
                    sample_bytes += found.size_bytes
                    is_large = sample_bytes >= _SAMPLE_BYTES
                    if len(self._sample) >= (_ROWS_PER_VICTIM if is_large else _SAMPLE_ROWS):
                        missing_bytes, sample_bytes = missing_bytes - self._choose(), 0
            else:
                self._cursor, self._laps = self._start, self._laps + 1
                self._choose()

    def _choose(self) -> int:
        """End the sample; return the size of its victims."""
        sample, self._sample = sorted(self._sample), []
        oldest = [*map(self._with_pages, sample[: -(-len(sample) // _ROWS_PER_VICTIM)])]
        self._chosen += oldest
        return sum(it.size_bytes for it in oldest)

    def _with_pages(self, victim: Candidate) -> Candidate:
        head = self._rows.head(victim.row_key) if victim.flags & layout.PAGED else None
        if head is not None and head[0][0] & layout.PAGED:  # the key may have changed since
            pages = tree.Pages(self._rows, victim.row_key, self._rows.add_work)
            with suppress(tree.DamagedTree):
                root = tree.decode_root(codec.decode_row(head[0])[2])[2]
                below_bytes = _size_below(pages, root, _MEASURED_LEAVES)
                return victim._replace(size_bytes=victim.size_bytes + below_bytes)
        return victim


def _size_below(pages: tree.Pages, page: bytes, max_leaves: int) -> int:
    """Return the size of the rows below a page, extrapolated from at most so many leaves."""
    height, items = tree.decode_page(page)
    if not height:
        return sum(tree.LONG.unpack(it.value)[1] for it in items if it.is_long)
    step = -(-len(items) // max_leaves)
    sample = [pages.read(tree.CHILD.unpack(it.value)[0]) for it in items[::step]]
    sizes = (len(it) + _size_below(pages, it, max_leaves // len(sample)) for it in sample)
    return sum(sizes) * len(items) // len(sample)
