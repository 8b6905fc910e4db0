"""LCS, which finds the longest common subsequence of two strings.

The table of the usual algorithm is kept as one integer of bits for each row, so that Python takes
one step for each byte of the first string, not for each pair of bytes.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from typing import Any, TypeAlias

from eraft import limits
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import CommandError, error, limit_error
from eraft.shardkv.types.keyspace import Reply, View

# The work that is charged for each pair of bytes, one from each value.
PAIR_WORK_BYTES = 4
_LENGTH_AND_INDEXES = error(b"If you want both the length and indexes, please just use IDX.")
_NO_STRINGS = error(b"The specified keys must contain string values")
_TOO_LONG = limit_error(b"LCS takes two values of at most %d bytes together" % limits.LCS_BYTES)

Run: TypeAlias = tuple[int, int, int]
"""Adjacent bytes that both values have in common: their start in each value, and their number."""

_comparison = CommandGroup("string", "string")


@_comparison.read(
    "LCS key1 key2 [LEN] [IDX] [MINMATCHLEN least:int] [WITHMATCHLEN]",
    "7.0.0",
    "Returns the longest sequence of bytes that is in both values, perhaps with gaps",
    differs=f"The two values may have {limits.LCS_BYTES // limits.KIB} KiB in total.",
    # The worst case is that both values are equally long.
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
    """Return the longest common subsequence as runs, the last run first.

    If there are several, it is the one that Redis finds. Redis walks back from both ends, takes
    equal bytes, and otherwise skips a byte of the second value if that does not shorten the result.
    """
    rows = _rows(first, second)
    runs: list[Run] = []
    i = len(first)
    j = len(second)
    while i and j:
        # Skip bytes of the second value at once, back to the next one that is equal to the present
        # byte of the first value, or that the result needs.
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
    """Return the table of the algorithm: one integer for each prefix of `first`, from b"" on.

    Bit j of a row is 0 if `second[: j + 1]` has more in common with that prefix than `second[:j]`.
    All bits of a row follow at once from the row before (Hyyrö, "Bit-parallel LCS-length
    computation revisited", 2004). The bits beyond the length of `second` mean nothing.
    """
    backwards = second[::-1]
    every = (1 << len(second)) - 1
    positions: dict[int, tuple[int, int]] = {}
    # For each byte, make a mask of the positions where `second` has it, and one of the others.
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
