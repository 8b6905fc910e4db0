"""Functions on many rows at once, so that the compiled twin can take over each loop.

`take` collects a slice of a scan as lists, which `headers`, `tails` and `with_prefix` take apart.
`note_lengths` and `note_matches` look through changed rows on behalf of monitoring.
"""

from collections.abc import Iterable
from itertools import islice
from typing import TypeAlias

from eraft._pure.kv.row_codec import decode_header, decode_row
from eraft._pure.kv.tree import count_elements, decode_root

__all__ = ["Pattern", "headers", "note_lengths", "note_matches", "tails", "take", "with_prefix"]

_TYPES = 8

Pattern: TypeAlias = tuple[int, bytes, bool, bool, dict[bytes, None]]
"""(type, text, anywhere, transient, found). A key of that type matches if it ends with `text`, or
with `anywhere` if it contains it. With `transient`, deleted keys match too. `found` collects the
matches."""


def take(
    scan: Iterable[tuple[bytes, bytes | None]], max_rows: int, max_bytes: int
) -> tuple[list[bytes], list[bytes], int, bytes | None]:
    """Read a sliced scan until it pauses or ends, or until a limit is reached. Both are positive.

    Returns:
        The keys, their rows, the size of both in bytes, and the key of the pause if there was one.
        Without keys and without a pause, the scan has ended.
    """
    keys: list[bytes] = []
    rows: list[bytes] = []
    size_bytes = 0
    for key, row in islice(scan, max_rows):
        # A scan that has to pause yields the key at which it stands, without a row.
        if row is None:
            return keys, rows, size_bytes, key
        keys.append(key)
        rows.append(row)
        size_bytes += len(key) + len(row)
        if size_bytes >= max_bytes:
            break
    return keys, rows, size_bytes, None


def headers(rows: list[bytes]) -> tuple[list[int], list[int]]:
    """Return the flags and the expiry times of DATA rows, as `decode_header` does for one."""
    decoded = [*map(decode_header, rows)]
    return [header[0] for header in decoded], [header[2] for header in decoded]


def note_lengths(
    rows: dict[bytes, bytes | None],
    prefix: bytes,
    floors: dict[int, list[int]],
    known: dict[bytes, tuple[int, int, int]],
) -> None:
    """Bring `known` up to date with the DATA rows among these, whose keys have the prefix.

    `known` maps the key of a long collection to its number of items, its type and its version. A
    collection enters once its items reach the *floor* of its type. It leaves when its key is
    deleted, or gets a type without a floor.

    `floors` maps a bucket to the floors of the 8 types; -1 stands for all other buckets. A type
    that is not tracked has the floor 0 in every bucket.
    """
    for key, row in rows.items():
        if not key.startswith(prefix):
            continue
        bucket = int.from_bytes(key[len(prefix) : len(prefix) + 2], "big")
        floor = row and floors.get(bucket, floors[-1])[row[0] % _TYPES]
        if not (row and floor):
            known.pop(key, None)
            continue
        version, _, root = decode_row(row)
        items = count_elements(decode_root(root)[2])
        if items >= floor or key in known:
            known[key] = items, row[0] % _TYPES, version


def note_matches(
    rows: dict[bytes, bytes | None], prefix: bytes, patterns: list[Pattern], limit: int
) -> None:
    """Add the keys with the prefix to the patterns that they match, up to `limit` to each."""
    for number, text, anywhere, transient, found in patterns:
        for key, row in rows.items():
            has_type = row[0] % _TYPES == number if row else transient and row is None
            has_text = text in key if anywhere else key.endswith(text)
            if has_type and has_text and key.startswith(prefix) and len(found) < limit:
                found[key] = None


def tails(keys: list[bytes], offset: int) -> list[bytes]:
    """Return each key from this offset on, which is not negative."""
    return [key[offset:] for key in keys]


def with_prefix(keys: list[bytes], prefix: bytes) -> list[bytes]:
    """Return the keys that begin with the prefix."""
    return [key for key in keys if key.startswith(prefix)]
