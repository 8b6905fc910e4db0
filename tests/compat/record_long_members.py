"""The part of `record.py` for members of sorted sets that begin with the same 600 bytes."""

from eraft import features
from tests.compat.entries import Entry
from tests.compat.recorded import Recorded

LINES = """
ZADD z 0 #3 | ZREMRANGEBYLEX z [#2 + | ZADD z 0 #3 | ZREMRANGEBYLEX z - (#4 | ZADD z 0 #3
ZADD z 0 #1 0 #5 0 #2 0 #4 0 #9 0 #7 0 #8 0 #6 0 short
ZREMRANGEBYLEX z (#1 [#3 | ZPOPMIN z 2 | ZINCRBY z 1 #7 | ZREM z #8 #0 | ZREMRANGEBYRANK z 0 0
"""
"""Each line is an entry, and `#` stands for the common beginning."""


def _lines(group: Recorded) -> None:
    for line in LINES.strip().splitlines():
        group.clients(line.replace("#", "x" * 600))


def in_the_order_of_hashes() -> list[Entry]:
    group = Recorded("long members by hash")
    group.configure(protocol=features.COUNTED_RETURNS)
    _lines(group)
    return group.entries


def in_the_order_of_bytes() -> list[Entry]:
    """The same, and members of the older order, and so many in one gap that labels run out."""
    group = Recorded("long members by bytes")
    group.configure(protocol=features.COUNTED_RETURNS)
    group.clients("ZADD old 0 #1 0 #2 0 #3".replace("#", "x" * 600))
    group.configure(protocol=features.ORDERED_TIES)
    _lines(group)
    group.clients("ZREMRANGEBYLEX old - [#2 | ZADD old 0 #4".replace("#", "x" * 600))
    members = (b"%b2%03d" % (b"x" * 600, number) for number in range(210))
    group.entry([b"ZADD", b"old", *(arg for it in members for arg in (b"0", it))])
    return group.entries


PARTS = (in_the_order_of_hashes, in_the_order_of_bytes)
