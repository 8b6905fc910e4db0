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


PARTS = (in_the_order_of_hashes,)
