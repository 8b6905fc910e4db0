"""The rows of a scan as lists, so that the interpreter has no loop over each of them."""

from collections.abc import Iterable
from itertools import islice

from eraft._pure.kv.row_codec import decode_header

__all__ = ["headers", "tails", "take", "with_prefix"]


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


def tails(keys: list[bytes], offset: int) -> list[bytes]:
    """Return each key from this offset on, which is not negative."""
    return [key[offset:] for key in keys]


def with_prefix(keys: list[bytes], prefix: bytes) -> list[bytes]:
    """Return the keys that begin with the prefix."""
    return [key for key in keys if key.startswith(prefix)]
