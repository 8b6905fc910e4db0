"""No command's work is the product of its inputs, unless that is counted and refused."""

import random
from typing import Any

import pytest

from eraft import limits
from eraft._impl import resp
from eraft.shardkv import batches
from eraft.shardkv.types.collection import TOO_LONG
from tests.shardkv.group import Group
from tests.shardkv.types.trees import make_tiny

MEMBERS, KEYS = 600, 200
TAG = b"{db0}"
SMALL = [f"{{k}}{number}" for number in range(KEYS)]
LINEAR_BYTES = 10 * (MEMBERS + KEYS) * limits.ELEMENT_WORK_BYTES


@pytest.fixture(scope="module")
def filled() -> Group:
    group = Group()
    group.configure()
    for key in ("{k}set", "{k}same"):
        group.execute("SADD", key, *range(MEMBERS))
    group.execute("ZADD", "{k}zset", *(it for it in range(MEMBERS) for _ in "sm"))
    for number, key in enumerate(SMALL):
        group.execute("SADD", key, number)
    return group


def work_and_reply(group: Group, *args: Any) -> tuple[int, Any]:
    """Execute a command in an entry, where the work of a long read is counted too."""
    before = group.rows.work_bytes
    (reply,) = group.entry([it if isinstance(it, bytes) else str(it).encode() for it in args])
    return group.rows.work_bytes - before, reply


@pytest.mark.parametrize(
    ("args", "count"),
    [
        (("SDIFF", "{k}set", *SMALL), MEMBERS - KEYS),
        (("SDIFFSTORE", "{k}new", "{k}set", *SMALL), MEMBERS - KEYS),
        (("SDIFF", "{k}set", *["{k}none"] * KEYS), MEMBERS),
        (("ZDIFF", KEYS + 1, "{k}zset", *SMALL), MEMBERS - KEYS),
        (("ZDIFFSTORE", "{k}new", KEYS + 1, "{k}set", *SMALL), MEMBERS - KEYS),
        (("SINTER", *["{k}set", "{k}same"] * KEYS), MEMBERS),
        (("SINTERCARD", KEYS, *["{k}set"] * KEYS), MEMBERS),
        (("ZINTERCARD", 2 * KEYS, *["{k}zset", "{k}set"] * KEYS), MEMBERS),
        (("SUNION", *["{k}set"] * KEYS), MEMBERS),
    ],
    ids=lambda it: it[0] if isinstance(it, tuple) else "",
)
def test_many_or_repeated_keys_take_linear_work(filled: Group, args: Any, count: int) -> None:
    work_bytes, reply = work_and_reply(filled, *args)
    assert (reply if isinstance(reply, int) else len(reply)) == count
    assert work_bytes < LINEAR_BYTES


def test_a_large_entry_is_not_read_again_for_each_argument(
    group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ELEMENTS_REPLY_BYTES", 3 * limits.MIB // 2)
    group.execute("XADD", "s", 1, "field", bytes(limits.MIB))
    group.execute("XGROUP", "CREATE", "s", "g", 0)
    read = ("XREADGROUP", "GROUP", "g", "c", "STREAMS")
    group.execute(*read, "s", ">")
    for args, count in (
        (("XCLAIM", "s", "g", "c", 0, *[1] * KEYS, "JUSTID"), KEYS),
        (("XCLAIM", "s", "g", "c", 9999, *[1] * KEYS), 0),
        (("XREAD", "STREAMS", *["s"] * KEYS, *[0] * KEYS), 1),
        ((*read, *["s"] * KEYS, *[0] * KEYS), 1),
    ):
        work_bytes, reply = work_and_reply(group, *args)
        assert len(reply) == count
        assert work_bytes < KEYS // 8 * limits.MIB


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_a_difference_keeps_the_order_of_its_first_key(
    group: Group, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    make_tiny(monkeypatch)
    rng = random.Random(seed)
    names = [b"%d" % it + b"x" * rng.choice((1, 1, 600)) for it in range(rng.choice((8, 90)))]
    sets = [rng.sample(names, rng.randint(1, len(names) // it)) for it in (1, 8, 8, 2)]
    for key, members in zip(SMALL, sets, strict=False):
        group.execute("SADD", key, *members)
    group.execute("ZADD", "{k}z", *(it for name in sets[0] for it in (rng.randrange(3), name)))
    gone, others = {it for members in sets[1:] for it in members}, SMALL[1:4]
    members = group.execute("SMEMBERS", SMALL[0])
    assert group.execute("SDIFF", SMALL[0], *others) == [it for it in members if it not in gone]
    assert group.execute("ZDIFF", 4, "{k}z", *others) == sorted(
        set(sets[0]) - gone, key=lambda it: (group.execute("ZSCORE", "{k}z", it), it)
    )


@pytest.mark.parametrize(
    ("args", "is_known"),
    [
        (("ZUNIONSTORE", "{k}new", KEYS, *["{k}zset"] * KEYS), True),
        (("ZINTERSTORE", "{k}new", KEYS, *["{k}zset"] * KEYS), True),
        (("ZINTERSTORE", "{k}new", 2 * KEYS, *["{k}zset", "{k}set"] * KEYS), False),
    ],
)
def test_a_product_is_refused_and_at_once_if_it_is_known(
    filled: Group, monkeypatch: pytest.MonkeyPatch, args: Any, is_known: bool
) -> None:
    monkeypatch.setattr(limits, "COMMAND_STEPS", 30 * MEMBERS)
    digest = filled.rows.digest
    work_bytes, reply = work_and_reply(filled, *args)
    assert reply is TOO_LONG
    assert filled.rows.digest == digest
    assert (work_bytes < MEMBERS * limits.ELEMENT_WORK_BYTES) == is_known


@pytest.mark.parametrize("is_logged", [False, True])
@pytest.mark.parametrize("options", [[b"GET", b"none*"] * 20, [b"BY", b"large*", b"ALPHA"]])
def test_the_patterns_of_sort_are_counted_from_protocol_4_on(
    group: Group, monkeypatch: pytest.MonkeyPatch, options: list[bytes], is_logged: bool
) -> None:
    monkeypatch.setattr(limits, "COMMAND_STEPS", 10_000)
    if is_logged:
        group.configure()
    group.execute("RPUSH", TAG + b"list", *[1] * 100)
    group.execute("SET", TAG + b"large1", bytes(30_000))
    command = resp.encode([[b"SORT", TAG + b"list", *options]], 0, 1, 2)
    (kept,) = group.entry([batches.BATCH, TAG, batches.ID.pack(1, 1, 1), b"", command])
    assert (TOO_LONG in kept) == is_logged
