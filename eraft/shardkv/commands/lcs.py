"""LCS, which compares two string values."""

from typing import Any, TypeAlias

from eraft import limits
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import CommandError, error, limit_error
from eraft.shardkv.types.keyspace import Reply, View

PAIR_WORK_BYTES = 4  # of two bytes, one of each value, that LCS compares
_LENGTH_AND_INDEXES = error(b"If you want both the length and indexes, please just use IDX.")
_NO_STRINGS = error(b"The specified keys must contain string values")
_TOO_LONG = limit_error(b"LCS takes two values of at most %d bytes together" % limits.LCS_BYTES)

Run: TypeAlias = tuple[int, int, int]
"""Where neighbouring bytes that both values have in common begin in either, and their number."""

_comparison = CommandGroup("string", "string")


@_comparison.read(
    "LCS key1 key2 [LEN] [IDX] [MINMATCHLEN least:int] [WITHMATCHLEN]",
    "7.0.0",
    "Returns the longest sequence of bytes that is in both values, perhaps with gaps",
    differs=f"The two values may have {limits.LCS_BYTES // limits.KIB} KiB in total.",
    # As if both were equally long.
    work=lambda size_bytes, *_: min(size_bytes, limits.LCS_BYTES) ** 2 // 4 * PAIR_WORK_BYTES,
)
def lcs(view: View, key1: bytes, key2: bytes, *, least: int = 0, **options: Any) -> Reply:
    try:
        heads = view.string_head(key1), view.string_head(key2)
    except CommandError:
        return _NO_STRINGS
    if "len" in options and "idx" in options:
        return _LENGTH_AND_INDEXES
    sizes = [0 if head is None else head[1] for head in heads]
    if sum(sizes) > limits.LCS_BYTES:
        return _TOO_LONG
    first, second = (
        view.part(key, 0, size) if size else b""
        for key, size in zip((key1, key2), sizes, strict=True)
    )
    view.add_work(len(first) * len(second) * PAIR_WORK_BYTES)
    runs = common_runs(first, second)
    length = sum(count for _, _, count in runs)
    if "idx" in options:
        shown = [run for run in runs if run[2] >= least]
        return {
            b"matches": [_match(run, "withmatchlen" in options) for run in shown],
            b"len": length,
        }
    if "len" in options:
        return length
    return b"".join(first[start : start + count] for start, _, count in reversed(runs))


def _match(run: Run, with_length: bool) -> Reply:
    first, second, count = run
    positions: list[Reply] = [[first, first + count - 1], [second, second + count - 1]]
    return [*positions, count] if with_length else positions


def common_runs(first: bytes, second: bytes) -> list[Run]:
    """Return the longest common subsequence, its end first.

    If there are several, it is the one that Redis finds. That goes back from both ends, takes what
    is equal, and otherwise leaves out a byte of the second value if that costs nothing.
    """
    rows = _rows(first, second)
    runs: list[Run] = []
    i, j = len(first), len(second)
    while i and j:
        equal = second.rfind(first[i - 1], 0, j) + 1
        needed = (~rows[i] & ((1 << j) - 1)).bit_length()
        j = max(equal, needed)
        if j and j == equal:
            j -= 1
            if runs and runs[-1][:2] == (i, j + 1):
                runs[-1] = (i - 1, j, runs[-1][2] + 1)
            else:
                runs.append((i - 1, j, 1))
        i -= 1
    return runs


def _rows(first: bytes, second: bytes) -> list[int]:
    """Return a number for each beginning of the first value, also the empty one.

    Its bit j is 0 if `second[: j + 1]` has more in common with that beginning than `second[:j]`.
    All bits of a number follow at once from the one before (Hyyrö, "Bit-parallel LCS-length
    computation revisited", 2004). Those beyond the second value mean nothing.
    """
    backwards, every = second[::-1], (1 << len(second)) - 1
    positions: dict[int, tuple[int, int]] = {}
    for byte in set(first):
        digits = bytearray(b"0" * 256)
        digits[byte] = ord("1")
        found = int(b"0" + backwards.translate(digits), 2)
        positions[byte] = found, every ^ found
    row = every
    rows = [row]
    for byte in first:
        here, elsewhere = positions[byte]
        row = (row + (row & here)) | (row & elsewhere)
        rows.append(row)
    return rows
