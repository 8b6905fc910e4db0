"""Helpers that bound how much of the store's rows is kept or read at a time.

The row cache keeps only the *head* of a large row: its header and its size. A read of many keys
returns only the *first rows*, up to a limit in bytes. The stores and the overlay share these two
rules. The row cache itself is in `eraft._pure.kv.row_cache`.
"""

from collections.abc import Callable, Sequence
from typing import TypeAlias

from eraft import limits
from eraft._impl import row_codec as codec

Head: TypeAlias = tuple[bytes, int]
"""A row, or only its header if the row is too large to be cached, and the full size of the row."""


def head_of(row: bytes) -> Head:
    """Return the head of a row, without copying a large row."""
    size_bytes = len(row)
    if size_bytes > limits.CACHED_ROW_BYTES:
        # The first byte has the row's flags, which determine the length of its header.
        row = row[: codec.value_at(row[0])]
    return row, size_bytes


def first_rows(keys: Sequence[bytes], get: Callable[[bytes], bytes | None]) -> list[bytes | None]:
    """Return the result of `get` for each key.

    The list ends early once its rows have more than limits.ROWS_FETCHED_BYTES.
    """
    rows: list[bytes | None] = []
    size_bytes = 0
    for key in keys:
        rows.append(row := get(key))
        size_bytes += 0 if row is None else len(row)
        if size_bytes > limits.ROWS_FETCHED_BYTES:
            break
    return rows
