"""The keys of a replica that match some patterns, found as their rows are written or loaded."""

from collections.abc import Iterable, Iterator
from itertools import chain, islice, zip_longest

from eraft import limits
from eraft._impl import row_slices


class MatchedKeys:
    """At most limits.KEYS_MATCHED row keys for each pattern, until they are taken.

    So many false matches of one pattern hide no key of another one.
    """

    def __init__(
        self, data_prefix: bytes, patterns: Iterable[tuple[int, bytes, bool, bool]]
    ) -> None:
        """See `row_slices.note_matches` for the patterns."""
        self._prefix = data_prefix
        self._patterns: list[row_slices.Pattern] = [(*it, {}) for it in patterns]

    def note(self, rows: dict[bytes, bytes | None]) -> None:
        """Take rows of any kind, None for a deleted one."""
        row_slices.note_matches(rows, self._prefix, self._patterns, limits.KEYS_MATCHED)

    @property
    def is_full(self) -> bool:
        """Whether a pattern has no room, so that matches may have been dropped."""
        return any(len(it[-1]) >= limits.KEYS_MATCHED for it in self._patterns)

    def is_full_for(self, text: bytes) -> bool:
        """Return whether the pattern with a text has no room."""
        return any(it[1] == text and len(it[-1]) >= limits.KEYS_MATCHED for it in self._patterns)

    def take(self, count: int | None = None) -> Iterator[bytes]:
        """Yield and forget all matches, or so many of the oldest, of all patterns in turn."""
        turns = zip_longest(*([*islice(it[-1], count)] for it in self._patterns))
        for row_key in dict.fromkeys(islice(filter(None, chain.from_iterable(turns)), count)):
            for pattern in self._patterns:
                pattern[-1].pop(row_key, None)
            yield row_key
