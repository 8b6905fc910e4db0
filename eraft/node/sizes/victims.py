"""The choice of the keys that a cache evicts: roughly those with the oldest writes.

The leader *walks* over the database's rows in the order of the store, which is that of the keys'
checksums, and starts again at the end. It collects the keys that may be evicted into *samples*, and
takes the oldest quarter of each sample as *victims*. Each row has the log index of its last write,
so reads need no bookkeeping. `Cache.evict` calls `take` once in each round.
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
"""A sample has this many candidates, of which one in `_ROWS_PER_VICTIM` is evicted."""
_SAMPLE_BYTES: Final = 4 * limits.MIB
"""A sample ends early at this size, because the scan has to read the large values."""
_ROUND_ROWS: Final = 2048
_ROUND_PAUSES: Final = 4
"""A round ends after `_ROUND_ROWS` rows, or after this many pauses of its scan: about 10 ms."""
_SPARSE_ROWS: Final = 128
"""If a round reads more rows than this for each candidate, it chooses from an incomplete sample.
Writers could not wait for a complete one.
"""
_ROWS_PER_PAGE: Final = 4
"""A page has to be decoded, so it counts as this many rows of a round."""
_SAMPLED_LEAVES: Final = 8
"""The max number of leaves that are read to estimate the size of a collection."""
_SEARCHED_LEAVES: Final = 256
"""The same for a collection with long values, of which one may outweigh all the rest."""


class Candidate(NamedTuple):
    """A key as the walk has met it. Candidates sort by age."""

    version: int
    """The log index of the key's last write."""
    row_key: bytes
    flags: int
    expiry_ms: int
    size_bytes: int


class Victims:
    """The walk around one database."""

    def __init__(self, rows: ReplicaRows, bucket: int) -> None:
        self._rows = rows
        self._start, self._end = layout.bucket_range(rows.generation, layout.DATA, bucket, bucket)
        self._cursor = self._start
        self._sample: list[Candidate] = []
        self._unmeasured: deque[Candidate] = deque()
        """The victims whose sizes still lack their pages."""
        self._chosen: deque[Candidate] = deque()
        """The measured victims that `take` has not returned yet."""
        self._round_rows = 0
        self._spared = 0
        """How many keys the walk has met since the last one that may be evicted."""
        self._laps = 0
        """How often the walk has reached the end of the database since that key."""

    @property
    def is_in_vain(self) -> bool:
        """Whether the walk meets only keys that must stay."""
        return self._spared >= _ROUND_ROWS or self.has_lapped

    @property
    def has_lapped(self) -> bool:
        """Whether the walk has met all keys since the last one that may go."""
        # The first lap began in the middle of the database, so only the second is complete.
        return self._laps > 1

    def try_again(self) -> None:
        """End `is_in_vain`."""
        self._spared = self._laps = 0

    def take(self, size_bytes: int, is_evictable: Callable[[Candidate], bool]) -> list[Candidate]:
        """Return keys that free about so much, or as many as one round finds."""
        if (missing_bytes := size_bytes - sum(it.size_bytes for it in self._chosen)) > 0:
            self._walk(missing_bytes, is_evictable)
        # A queue may have been found since the walk has met a key.
        self._chosen = deque(filter(is_evictable, self._chosen))
        victims = []
        while self._chosen and size_bytes > 0:
            victims.append(self._chosen.popleft())
            size_bytes -= victims[-1].size_bytes
        return victims

    def _walk(self, missing_bytes: int, is_evictable: Callable[[Candidate], bool]) -> None:
        """Walk on from the cursor, until the victims free so much or the round is over."""
        pauses = 0
        self._round_rows = 0
        missing_bytes -= self._measure()
        sample_bytes = sum(it.size_bytes for it in self._sample)
        with closing(self._rows.sliced_scan(self._cursor, self._end, verify=False)) as scan:
            for key, row in scan:
                # A key without a row is a point at which the scan offers to pause.
                if row is None:
                    pauses += 1
                if missing_bytes <= 0 or pauses == _ROUND_PAUSES or self._round_rows >= _ROUND_ROWS:
                    self._cursor = key
                    break
                if row is None:
                    continue
                self._round_rows += 1
                self._spared += 1
                flags, version, expiry_ms = codec.decode_header(row)
                found = Candidate(version, key, flags, expiry_ms, len(key) + len(row))
                if is_evictable(found):
                    self.try_again()
                    self._sample.append(found)
                    sample_bytes += found.size_bytes
                    is_large = sample_bytes >= _SAMPLE_BYTES
                    if len(self._sample) >= (_ROWS_PER_VICTIM if is_large else _SAMPLE_ROWS):
                        missing_bytes = missing_bytes - self._choose()
                        sample_bytes = 0
            else:
                # The walk has reached the end of the database.
                self._cursor = self._start
                self._laps = self._laps + 1
                self._choose()
        if self._round_rows > _SPARSE_ROWS * len(self._sample) and not self._chosen:
            self._choose()

    def _choose(self) -> int:
        """End the sample, and `_measure` its victims."""
        sample = sorted(self._sample)
        self._sample = []
        # Take the oldest quarter, rounded up.
        self._unmeasured += sample[: -(-len(sample) // _ROWS_PER_VICTIM)]
        return self._measure()

    def _measure(self) -> int:
        """Add the size of their pages to as many victims as the round allows; return their size."""
        size_bytes = 0
        while self._unmeasured and self._round_rows <= _ROUND_ROWS:
            self._chosen.append(self._with_pages(self._unmeasured.popleft()))
            size_bytes += self._chosen[-1].size_bytes
        return size_bytes

    def _with_pages(self, victim: Candidate) -> Candidate:
        """Return a victim with the estimated size of its pages added, if it has any."""
        head = self._rows.head(victim.row_key) if victim.flags & layout.PAGED else None
        if head is None:
            return victim
        row, _ = head
        if row[0] & layout.PAGED:  # the key may have changed since the walk met it
            pages = tree.Pages(self._rows, victim.row_key, self._rows.add_work)
            with suppress(tree.DamagedTree):
                largest_bytes, _, root = tree.decode_root(codec.decode_row(row)[2])
                max_leaves = _SEARCHED_LEAVES if largest_bytes else _SAMPLED_LEAVES
                below_bytes = sum(self._sizes_below(pages, root, max_leaves, largest_bytes))
                return victim._replace(size_bytes=victim.size_bytes + below_bytes)
        return victim

    def _sizes_below(
        self, pages: tree.Pages, page: bytes, max_leaves: int, largest_bytes: int
    ) -> tuple[int, int]:
        """Estimate the size of the pages, and that of the long values, below a page.

        Only some pages are read. Each other page counts as large as those, and each of its elements
        as the largest value. The estimate errs high on purpose: a size that is too high only delays
        the next victims until the sweep, while one that is too low would empty the cache.
        """
        self._round_rows += _ROWS_PER_PAGE
        height, items = tree.decode_page(page)
        if not height:
            return 0, sum(tree.LONG.unpack(it.value)[1] for it in items if it.is_long)
        children = [tree.CHILD.unpack(it.value) for it in items]
        # Take evenly spaced children, at most `max_leaves`. Each is a page number and the count of
        # the elements below it.
        sample = children[:: -(-len(children) // max_leaves)]
        unread = sum(count for _, count in children) - sum(count for _, count in sample)
        pages_bytes = 0
        values_bytes = unread * largest_bytes
        for number, _ in sample:
            child = pages.read(number)
            below_pages_bytes, below_values_bytes = self._sizes_below(
                pages, child, max_leaves // len(sample), largest_bytes
            )
            pages_bytes += len(child) + below_pages_bytes
            values_bytes += below_values_bytes
        return pages_bytes * len(children) // len(sample), values_bytes
