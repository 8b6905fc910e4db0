"""The part of `record.py` for the logged memory budget, and for `_MEASURE`."""

from eraft import features, limits
from eraft.shardkv import group_config
from eraft.shardkv.types import budget, measuring
from tests.compat.entries import Entry
from tests.compat.recorded import Recorded, admitted, once

LARGE_WRITES = """
COPY z {z}1 | ZUNIONSTORE {z}2 2 z {z}1 | SORT z ALPHA STORE {z}3 | ZRANGESTORE {z}4 z 0 -1
"""
"""They share the budget of their entry."""


def config(budget_bytes: int, protocol: int = features.GROUP_CONFIG) -> list[bytes]:
    return [group_config.CONFIG, b"%d" % protocol, b"%d" % budget_bytes]


def budgets() -> list[Entry]:
    """The same writes with room for none, for some and for all of them."""
    group, refused = Recorded("budgets"), set()
    group.execute("ZADD", "z", *(it for number in range(500) for it in (number, f"{number:040}")))
    group.entry(config(0), config(limits.MIB, protocol=3))
    for size_kib in range(16, 400, 16):
        group.entry(config(size_kib * limits.KIB))
        replies = group.entry(*admitted(LARGE_WRITES))
        refused.add(replies.count(budget.EXCEEDED))
        group.clients("DEL {z}1 {z}2 {z}3 {z}4")
    assert {0, 1, len(replies)} <= refused
    group.entry(config(limits.KIB), once("refused", [b"COPY", b"z", b"{z}1"]))
    return group.entries


def measured() -> list[Entry]:
    """A large element that is still there, a smaller one, and none; and other keys."""
    group = Recorded("measured elements")
    group.entry(config(limits.MIB))
    group.execute("RPUSH", "l", "x" * 3000, "y" * 900, *range(1000))
    group.clients("SET string v | EXPIRE l 100")
    for _ in range(3):
        group.entry(*([measuring.MEASURE, key] for key in (b"l", b"string", b"none")))
        group.clients("LPOP l")
    return group.entries


PARTS = (budgets, measured)
