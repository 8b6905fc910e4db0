"""The keys of a replica that match the patterns of job libraries.

The node uses them to discover job queues without a scan of all keys. `ReplicaRows` passes all rows
that it writes or loads to `MatchedKeys.note`. The monitoring of queues, and caches that spare
queues, take the matches and examine them.
"""

from collections.abc import Iterable, Iterator
from itertools import chain, islice, zip_longest

from eraft import limits
from eraft._impl import row_slices


class MatchedKeys:
    """Collects at most limits.KEYS_MATCHED row keys for each pattern, until they are taken.

    Each pattern has its own limit, so many false matches of one pattern cannot crowd out the
    matches of another.
    """

    def __init__(
        self, data_prefix: bytes, patterns: Iterable[tuple[int, bytes, bool, bool]]
    ) -> None:
        """Begin without matches.

        A pattern has the number of a type, a text, and two flags. The first flag says that the text
        may be anywhere in the key, not only at its end. The second says that a deleted row matches
        too. Each pattern gets a dict as its fifth field, which collects its matches.
        """
        self._prefix = data_prefix
        self._patterns: list[row_slices.Pattern] = [(*it, {}) for it in patterns]

    def note(self, rows: dict[bytes, bytes | None]) -> None:
        """Collect the matches among these rows. They may be of any kind; None is a deleted row."""
        row_slices.note_matches(rows, self._prefix, self._patterns, limits.KEYS_MATCHED)

    @property
    def is_full(self) -> bool:
        """Whether a pattern has no room, so that matches may have been dropped."""
        return any(len(found) >= limits.KEYS_MATCHED for _, _, _, _, found in self._patterns)

    def is_full_for(self, text: bytes) -> bool:
        """Return whether the pattern with a text has no room."""
        return any(
            own_text == text and len(found) >= limits.KEYS_MATCHED
            for _, own_text, _, _, found in self._patterns
        )

    def take(self, count: int | None = None) -> Iterator[bytes]:
        """Yield and forget the oldest `count` matches, or all. The patterns take turns."""
        oldest = [[*islice(found, count)] for _, _, _, _, found in self._patterns]
        interleaved = filter(None, chain.from_iterable(zip_longest(*oldest)))
        # A key may match several patterns. It is yielded once, and removed from all of them.
        for row_key in dict.fromkeys(islice(interleaved, count)):
            for _, _, _, _, found in self._patterns:
                found.pop(row_key, None)
            yield row_key
