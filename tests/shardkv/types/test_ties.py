"""Members of sorted sets are in the order of all their bytes, however long they are."""

import random
from bisect import bisect_left, bisect_right

import pytest

from eraft import features, limits
from eraft.shardkv.types import ties
from tests.shardkv.group import Group

BEGINNING = b"x" * 600
UNORDERED = b"REFUSED an earlier release has stored long members of this range out of order"


def member(number: int) -> bytes:
    return b"%b%05d" % (BEGINNING, number)


def add(group: Group, *numbers: int) -> None:
    assert group.execute("ZADD", "z", *(arg for it in numbers for arg in (0, member(it)))) == len(
        numbers
    )


def members(group: Group) -> list[bytes]:
    return group.execute("ZRANGE", "z", 0, -1)


@pytest.fixture
def group() -> Group:
    group = Group()
    group.configure()
    return group


@pytest.fixture
def older() -> Group:
    """A group in which an earlier release has stored ten ties."""
    group = Group()
    group.configure(protocol=features.ORDERED_TIES - 1)
    add(group, *range(10))
    group.configure()
    assert members(group) != sorted(members(group))
    return group


@pytest.fixture
def few_labels(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ties, "_LABELS", 1 << 14)
    monkeypatch.setattr(ties, "_STEP", 4)
    monkeypatch.setattr(ties, "_SPACING_POWER", 1)


def test_a_lexical_range_removes_the_members_that_it_names(group: Group) -> None:
    add(group, *random.Random(1).sample(range(100), 100))
    assert group.execute("ZREMRANGEBYLEX", "z", "-", b"[" + member(9)) == 10
    assert members(group) == [*map(member, range(10, 100))]


@pytest.mark.parametrize("number", range(9))
def test_a_single_long_member_is_compared_with_a_bound_by_its_bytes(
    group: Group, number: int
) -> None:
    add(group, 4)
    assert group.execute("ZLEXCOUNT", "z", "-", b"[" + member(number)) == int(number >= 4)


@pytest.mark.slow
@pytest.mark.usefixtures("few_labels")
@pytest.mark.parametrize("seed", range(2))
def test_random_commands_agree_with_a_sorted_list(group: Group, seed: int) -> None:
    rng = random.Random(seed)
    scores: dict[bytes, int] = {}

    def draw() -> bytes:
        size = rng.choice((502, 503, 504, 505, 600, 600, 600))
        return b"x" * size + bytes(rng.choices(b"\0x\xff", k=rng.randrange(5)))

    for _ in range(400):
        chosen = [draw() for _ in range(3)]
        ordered = sorted(scores, key=lambda it: (scores[it], it))
        match rng.randrange(8):
            case 0:
                assert group.execute("ZREM", "z", *chosen) == len(scores.keys() & chosen)
                scores = {it: score for it, score in scores.items() if it not in chosen}
            case 1 if ordered:
                assert group.execute("ZPOPMAX", "z")[0] == ordered[-1]
                del scores[ordered[-1]]
            case 2 if ordered:
                rank = rng.randrange(len(ordered))
                assert group.execute("ZRANK", "z", ordered[rank]) == rank
            case 3 if not any(scores.values()):
                low, high = sorted(chosen[:2])
                wanted = ordered[bisect_right(ordered, low) : bisect_right(ordered, high)]
                assert group.execute("ZRANGEBYLEX", "z", b"(" + low, b"[" + high) == wanted
                assert group.execute("ZLEXCOUNT", "z", "-", b"(" + low) == bisect_left(ordered, low)
            case _:
                scores[chosen[0]] = rng.randrange(seed + 1)
                group.execute("ZADD", "z", scores[chosen[0]], chosen[0])
        assert members(group) == sorted(scores, key=lambda it: (scores[it], it))


ORDERS = {
    "ascending": range(600),
    "descending": range(600, 0, -1),
    "ascending in a gap": [0, 9999, *range(1, 600)],
    "descending in a gap": [0, 9999, *range(600, 0, -1)],
    "converging": [it for number in range(300) for it in (number, 999 - number)],
}


@pytest.mark.slow
@pytest.mark.parametrize("order", ORDERS)
def test_no_order_of_arrival_takes_many_labels_for_a_member(
    group: Group, order: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    labels = []
    put = ties.Ties._put
    monkeypatch.setattr(ties.Ties, "_put", lambda *args: labels.append(put(*args)))
    for number in ORDERS[order]:
        add(group, number)
    assert members(group) == sorted(map(member, ORDERS[order]))
    assert len(labels) < 5 * len(ORDERS[order])


@pytest.mark.parametrize(
    "command",
    [
        ("ZREMRANGEBYLEX", "z", "-", b"[" + member(4)),
        ("ZLEXCOUNT", "z", b"(" + member(4), "+"),
        ("ZRANGEBYLEX", "z", "-", "+", "LIMIT", 0, 1),
        ("ZRANGESTORE", "{z}copy", "z", "+", "-", "BYLEX", "REV"),
    ],
)
def test_a_lexical_range_over_ties_of_an_earlier_release_is_refused(
    older: Group, command: tuple
) -> None:
    assert older.execute(*command).startswith(UNORDERED)
    assert older.execute("ZUNIONSTORE", "z", 1, "z") == 10
    assert members(older) == [*map(member, range(10))]
    assert not isinstance(older.execute(*command), bytes)


def test_two_ties_of_an_earlier_release_are_refused_but_one_is_not(older: Group) -> None:
    command = ("ZLEXCOUNT", "z", b"[" + member(0), "+")
    assert older.execute("ZREMRANGEBYRANK", "z", 2, -1) == 8
    assert older.execute(*command).startswith(UNORDERED)
    older.execute("ZPOPMIN", "z")
    assert older.execute(*command) == 1


def test_ties_of_an_earlier_release_can_be_ranked_and_taken(older: Group) -> None:
    stored = members(older)
    assert [older.execute("ZRANK", "z", it) for it in stored] == [*range(10)]
    assert older.execute("ZREM", "z", *stored[:2]) == 2
    assert older.execute("ZPOPMIN", "z")[0] == stored[2]


def test_a_new_member_orders_the_ties_of_an_earlier_release(older: Group) -> None:
    add(older, 10)
    assert members(older) == [*map(member, range(11))]


def test_too_many_ties_of_an_earlier_release_take_a_member_but_stay_unordered(
    older: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "OLD_TIES_ORDERED", 9)
    add(older, 10)
    assert sorted(members(older)) == [*map(member, range(11))]
    assert older.execute("ZRANGEBYLEX", "z", "-", "+").startswith(UNORDERED)
    assert older.execute("ZUNIONSTORE", "z", 1, "z") == 11
    assert members(older) == [*map(member, range(11))]


def test_a_group_that_has_not_logged_the_protocol_keeps_labels_in_order(group: Group) -> None:
    add(group, 5, 1, 3)
    group.rows.protocol = features.ORDERED_TIES - 1
    add(group, 2, 4, 0)
    assert group.execute("ZREM", "z", member(3), member(4)) == 2
    assert members(group) == [*map(member, (0, 1, 2, 5))]


def test_new_labels_count_against_the_memory_budget() -> None:
    group = Group()
    group.configure(limits.MIB, features.ORDERED_TIES - 1)
    for number in range(20):
        assert group.execute("ZADD", "z", 0, member(number) + bytes(100_000)) == 1
    group.configure(limits.MIB)
    assert group.execute("ZADD", "z", 0, member(20)).startswith(b"REFUSED the command needs more")
    assert group.execute("ZCARD", "z") == 20
