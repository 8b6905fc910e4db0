"""The table of missing keys that clients watch, which `KeyIndex.absent` holds.

Python and compiled code both answer WATCH. `eraft.shardkv.watching` explains the table's use.
"""

from itertools import islice

from eraft import limits


def watch(absent: dict[bytes, int], hashed_key: bytes, applied_index: int) -> None:
    """Enter a key as the newest one. If it is there already, it keeps its earlier index.

    `hashed_key` is a row key that is cut off behind its CRC-32. The table maps it to a log index
    since which the key has not been deleted. A full table forgets its older half, and those keys
    then count as changed.
    """
    if len(absent) >= limits.ABSENT_KEYS:
        for oldest in list(islice(absent, limits.ABSENT_KEYS // 2)):
            del absent[oldest]
    absent[hashed_key] = absent.pop(hashed_key, applied_index)
