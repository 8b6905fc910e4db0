"""The move planner."""

from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from eraft import limits
from eraft.metaserver.bucket_moves import outcome
from eraft.metaserver.operations import Cancel, Done, Emptied, Leave, Pause, Plan, Rebalance, Weight
from eraft.metaserver.operations import Move as Give
from eraft.metaserver.planning import next_moves
from eraft.metaserver.table import ConfigTable
from eraft.types import BUCKETS
from tests.metaserver.open_tables import halves, opened

ALL = range(1, 9)


def plan_all(table: ConfigTable, reachable: range | set[int] = ALL) -> ConfigTable:
    """Open moves until there is none left to open."""
    for plan in next_moves(table, reachable).plans:
        before = table
        table, reply = outcome(table, plan)
        assert table is not before, reply
    assert not next_moves(table, reachable).plans
    return table


def test_without_anything_wanted_there_is_nothing_to_do() -> None:
    assert next_moves(halves(), ALL).plans == ()
    assert next_moves(halves(), ALL).waits == ""


def test_each_group_gives_and_receives_few_ranges_at_a_time() -> None:
    table, _ = outcome(halves(4), Rebalance())
    table = plan_all(table)
    assert [(move.src, move.dst) for move in table.moves] == [(1, 3), (2, 4)] * 2
    assert {move.end - move.start + 1 for move in table.moves} == {limits.MOVE_BUCKETS}


def test_of_short_ranges_more_move_at_a_time() -> None:
    table, _ = outcome(halves(), Give(3, tuple((bucket, bucket) for bucket in range(0, 100, 2))))
    assert len(plan_all(table).moves) == limits.GROUP_MOVES


def test_a_range_moves_from_the_end_that_does_not_split_its_owner() -> None:
    table, _ = outcome(halves(), Give(3, ((7000, 8191),)))
    assert next_moves(table, ALL).plans == (Plan(7936, 8191, 1, 3), Plan(7680, 7935, 1, 3))
    table, _ = outcome(halves(), Give(3, ((0, 999),)))
    assert next_moves(table, ALL).plans == (Plan(0, 255, 1, 3), Plan(256, 511, 1, 3))
    table, _ = outcome(halves(), Give(3, ((8192, 8199),)))
    assert next_moves(table, ALL).plans[0] == Plan(8192, 8199, 2, 3)


def test_a_group_without_a_leader_is_skipped_and_named() -> None:
    table, _ = outcome(halves(5), Give(3, ((0, 9),)))
    table, _ = outcome(table, Give(4, ((8192, 8199),)))
    found = next_moves(table, {1, 2, 4})
    assert found.plans == (Plan(8192, 8199, 2, 4),)
    assert found.waits == "no leader is known of group 3"
    found = next_moves(table, {3})
    assert (found.plans, found.waits) == ((), "no leader is known of group 1, 2, 4")


def test_nothing_begins_while_moves_are_paused() -> None:
    table, _ = outcome(halves(), Rebalance())
    paused, _ = outcome(table, Pause())
    assert next_moves(paused, ALL).plans == ()
    assert next_moves(paused, ALL).waits == "moves are paused"


def test_not_more_moves_than_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MOVES_OPEN", 1)
    table, _ = outcome(halves(4), Rebalance())
    assert len(plan_all(table).moves) == 1


def test_buckets_that_are_moving_wait_for_their_next_move() -> None:
    table, _ = outcome(halves(), Give(3, ((0, 9),)))
    table = plan_all(table)
    table, _ = outcome(table, Give(2, ((0, 9),)))
    assert next_moves(table, ALL).plans == ()
    table, _ = outcome(table, Done(table.moves[0].epoch))
    assert next_moves(table, ALL).plans[0] == Plan(0, 9, 3, 2)


def test_the_group_with_the_fewest_buckets_for_its_weight_receives_first() -> None:
    table = opened([1] * 8192 + [2] * 192 + [3] * 8000, 3)
    table, _ = outcome(table, Give(2, ((0, 9),)))
    table, _ = outcome(table, Give(3, ((100, 109),)))
    assert next_moves(table, ALL).plans[0] == Plan(0, 9, 1, 2)
    table, _ = outcome(table, Weight(3, 1000))
    assert next_moves(table, ALL).plans[0] == Plan(100, 109, 1, 3)


_gids = st.integers(1, 5)
_some = st.sampled_from([((0, 99),), ((50, 700), (8000, 8300)), ((0, 16383),)])
_asked = st.one_of(
    st.builds(Give, _gids, _some),
    st.builds(Leave, _gids),
    st.builds(Weight, _gids, st.integers(1, 4)),
    st.builds(Cancel, _some),
    st.just(Rebalance()),
)


@pytest.mark.system
@settings(max_examples=30)
@given(st.lists(_asked, min_size=1, max_size=6), st.randoms(use_true_random=False))
def test_all_that_is_wanted_is_reached(asked: list, random) -> None:
    table = halves(5)
    for operation in asked:
        table, _ = outcome(table, operation)
        table = plan_all(table)
    wanted = table.wanted_owners()
    while table.wanted or table.moves:
        table = plan_all(table)
        for way in ("src", "dst"):
            assert (
                max(Counter(getattr(move, way) for move in table.moves).values())
                <= limits.GROUP_MOVES
            )
        move = random.choice(table.moves)
        table, _ = outcome(table, Done(move.epoch))
        if move.cancelling:
            wanted = table.wanted_owners()
    assert table.owners() == wanted
    assert len(wanted) == BUCKETS
    for gid, group in table.groups.items():
        if gid and not group.weight and not table.ranges(gid):
            table, _ = outcome(table, Emptied(gid))
            assert gid not in table.groups
