"""Wanted owners of buckets, and the moves towards them."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from eraft import limits
from eraft.metaserver.bucket_moves import outcome
from eraft.metaserver.operation_kinds import Change, Operation
from eraft.metaserver.operations import (
    Cancel,
    Cancelled,
    Done,
    Emptied,
    Join,
    Leave,
    Open,
    Pause,
    Plan,
    Rate,
    Rebalance,
    Resume,
    Weight,
    encode,
)
from eraft.metaserver.operations import Move as Give
from eraft.metaserver.parts import BucketRange, Move
from eraft.metaserver.table import check
from tests.metaserver.conftest import Metaserver, register


@pytest.fixture
def meta() -> Metaserver:
    """Groups 1 and 2 have half of the buckets each, 3 has none; the version is 7."""
    nodes = (1, 2, 3)
    return Metaserver(*map(register, nodes), Join(1, nodes), Join(2, nodes), Open(), Join(3, nodes))


def test_a_move_is_wanted_then_planned_then_done(meta: Metaserver) -> None:
    reply = meta.request(Give(3, ((0, 99), (8190, 8193))))
    assert reply == {
        "version": 8,
        "note": "buckets to move: 102 from group 1 to 3,\n  2 from group 2 to 3",
    }
    assert meta.table.wanted == (BucketRange(0, 99, 3), BucketRange(8190, 8193, 3))
    meta.request(Plan(0, 99, 1, 3))
    assert meta.table.moves == (Move(9, 0, 99, 1, 3),)
    assert meta.table.wanted == (BucketRange(8190, 8193, 3),)
    assert meta.table.owner(0) == 1
    assert meta.request(Done(9)) == {"version": 10}
    assert meta.table.moves == ()
    assert meta.table.ranges(3) == (BucketRange(0, 99, 3),)
    for report in (Done(9), Cancelled(9), Done(8), Emptied(99)):
        meta.unchanged(report)


def test_the_same_move_again_changes_nothing_until_it_is_over(meta: Metaserver) -> None:
    give = Give(3, ((0, 99),))
    meta.request(give)
    assert meta.unchanged(give)["note"] == "buckets to move: 100 from group 1 to 3"
    meta.request(Plan(0, 49, 1, 3))
    assert meta.unchanged(give)["note"] == "buckets to move: 100 from group 1 to 3"
    meta.request(Done(9))
    meta.unchanged(give)
    meta.request(Plan(50, 99, 1, 3))
    meta.request(Done(11))
    assert meta.unchanged(give)["note"] == "group 3 has these buckets already"


def test_buckets_on_their_way_can_be_wanted_elsewhere(meta: Metaserver) -> None:
    meta.request(Give(3, ((0, 99),)))
    meta.request(Plan(0, 99, 1, 3))
    meta.request(Give(2, ((0, 9),)))
    assert meta.table.wanted == (BucketRange(0, 9, 2),)
    assert "are moving already" in meta.refused(Plan(0, 9, 1, 2))
    meta.request(Done(9))
    meta.request(Plan(0, 9, 3, 2))
    meta.request(Done(12))
    assert meta.table.owner(9) == 2
    assert meta.table.owner(10) == 3


@pytest.mark.parametrize(
    ("operation", "complaint"),
    [
        (Give(4, ((0, 9),)), "there is no group 4"),
        (Leave(4), "there is no group 4"),
        (Weight(4, 1), "there is no group 4"),
        (Plan(0, 9, 1, 3), "buckets 0-9 are not to move to group 3"),
        (Plan(0, 9, 1, 1), "buckets 0-9 are not to move to group 1"),
        (Plan(8190, 8192, 1, 3), "group 1 does not own buckets 8190-8192"),
        (Emptied(3), "group 3 is not leaving"),
    ],
)
def test_what_is_refused(meta: Metaserver, operation: Operation, complaint: str) -> None:
    assert meta.refused(operation) == complaint


def test_before_the_opening_no_buckets_move() -> None:
    meta = Metaserver(register(1), Join(1, (1,)))
    assert meta.unchanged(Cancel(((0, 16383),)))["note"] == "there was nothing to cancel"
    for operation in (Give(1, ((0, 0),)), Rebalance()):
        assert meta.refused(operation) == "the cluster is not open yet: no group has buckets"


def test_a_group_leaves_once_its_buckets_have_moved(meta: Metaserver) -> None:
    reply = meta.request(Leave(2))
    assert reply["note"] == (
        "group 2 is removed once its buckets have moved\nbuckets to move: 8192 from group 2 to 3"
    )
    assert meta.table.wanted == (BucketRange(8192, 16383, 3),)
    assert "buckets to move: 8192" in meta.unchanged(Leave(2))["note"]
    assert meta.refused(Give(2, ((0, 0),))) == "group 2 is leaving: it gets no buckets"
    assert meta.refused(Emptied(2)) == "group 2 still has buckets, or takes part in a move"
    carry_out(meta)
    assert meta.table.groups[2].weight == 0
    assert meta.request(Emptied(2)) == {
        "version": meta.table.version,
        "note": "group 2 is removed",
    }
    assert 2 not in meta.table.groups
    assert meta.table.removed_groups == (2,)
    assert meta.unchanged(Leave(2))["note"] == "group 2 has left already"
    assert meta.refused(Join(2, (1,))) == "group 2 has left: its number is not used again"


def carry_out(meta: Metaserver) -> None:
    """Make and complete moves until nothing is wanted."""
    while meta.table.wanted:
        start, end, dst = meta.table.wanted[0]
        src = meta.table.owner(start)
        end = min(end, start + limits.MOVE_BUCKETS - 1)
        while not meta.table.owns(src, start, end):
            end -= 1
        meta.request(Plan(start, end, src, dst))
        meta.request(Done(meta.table.version))


def test_the_last_group_cannot_leave(meta: Metaserver) -> None:
    meta.request(Leave(1))
    meta.request(Leave(3))
    assert meta.refused(Leave(2)) == (
        "group 2 cannot leave: no other group stays that could have its buckets"
    )


def test_a_group_that_is_to_get_buckets_can_leave(meta: Metaserver) -> None:
    """What is not on its way yet stays; what is on its way goes on to another group."""
    meta.request(Give(3, ((0, 99),)))
    meta.request(Plan(0, 49, 1, 3))
    meta.request(Leave(3))
    assert 3 in meta.table.groups
    assert meta.table.wanted_owners() == [1] * 8192 + [2] * 8192
    assert meta.table.wanted == (BucketRange(0, 49, 1),)
    carry_back = Plan(0, 49, 3, 1)
    assert "are moving already" in meta.refused(carry_back)
    meta.request(Done(9))
    meta.request(carry_back)
    meta.request(Done(meta.table.version))
    meta.request(Emptied(3))
    assert 3 not in meta.table.groups


def test_a_weight_keeps_a_group_that_leaves(meta: Metaserver) -> None:
    meta.request(Leave(2))
    meta.request(Weight(2, 3))
    assert meta.table.groups[2].weight == 3
    meta.unchanged(Weight(2, 3))
    meta.request(Rebalance())
    assert [meta.table.wanted_owners().count(gid) for gid in (1, 2, 3)] == [3277, 9830, 3277]


def test_rebalance_moves_the_ends_of_ranges(meta: Metaserver) -> None:
    reply = meta.request(Rebalance())
    assert reply["note"] == "buckets to move: 2730 from group 1 to 3,\n  2731 from group 2 to 3"
    assert meta.table.wanted == (BucketRange(5462, 10922, 3),)
    meta.unchanged(Rebalance())
    carry_out(meta)
    meta.unchanged(Rebalance())
    assert len(meta.table.buckets) <= 5


def test_rebalance_counts_buckets_that_are_on_their_way(meta: Metaserver) -> None:
    meta.request(Give(3, ((0, 99),)))
    meta.request(Plan(0, 99, 1, 3))
    note = meta.request(Rebalance())["note"]
    assert note == "buckets to move: 2730 from group 1 to 3,\n  2731 from group 2 to 3"


def test_cancel_forgets_what_is_wanted_and_marks_open_moves(meta: Metaserver) -> None:
    meta.request(Give(3, ((0, 999),)))
    meta.request(Plan(0, 99, 1, 3))
    meta.request(Cancel(((50, 499),)))
    assert meta.table.wanted == (BucketRange(500, 999, 3),)
    assert meta.table.moves == (Move(9, 0, 99, 1, 3, cancelling=True),)
    meta.unchanged(Cancel(((50, 499),)))
    for operation in (Give(2, ((99, 100),)), Leave(3)):
        assert "from group 1 to group 3 is being cancelled: try again" in meta.refused(operation)
    assert meta.request(Cancelled(9)) == {"version": 11}
    assert meta.table.owner(0) == 1
    meta.request(Cancel(((0, 16383),)))
    assert (meta.table.wanted, meta.table.moves) == ((), ())


def test_a_move_that_is_done_wins_over_its_cancellation(meta: Metaserver) -> None:
    meta.request(Give(3, ((0, 99),)))
    meta.request(Plan(0, 99, 1, 3))
    assert meta.refused(Cancelled(9)) == "move 9 is not being cancelled"
    meta.request(Cancel(((0, 0),)))
    meta.request(Done(9))
    assert meta.table.ranges(3) == (BucketRange(0, 99, 3),)
    assert meta.table.wanted == ()


def test_a_cancellation_says_what_it_has_done(meta: Metaserver) -> None:
    meta.request(Leave(2))
    meta.request(Plan(8192, 8291, 2, 1))
    leaving = (
        "group 2 is still leaving: the next rebalance empties and removes it\n"
        "to keep it: eraft meta weight 2 1"
    )
    everything = Cancel(((0, 16383),))
    assert meta.request(everything)["note"] == f"8192 buckets stay where they are\n{leaving}"
    assert meta.unchanged(everything)["note"] == f"there was nothing to cancel\n{leaving}"
    meta.request(Weight(2, 1))
    assert meta.unchanged(everything)["note"] == "there was nothing to cancel"


def test_buckets_do_not_stay_in_a_group_that_leaves(meta: Metaserver) -> None:
    """Here a move is over before its cancellation arrives."""
    meta.request(Give(3, ((0, 0),)))
    epoch = meta.request(Plan(0, 0, 1, 3))["version"]
    meta.request(Leave(3))
    meta.request(Cancel(((0, 0),)))
    meta.request(Done(epoch))
    assert (meta.table.owner(0), meta.table.wanted_owners()[0]) == (3, 1)


def test_buckets_that_are_leaving_are_to_move_back(meta: Metaserver) -> None:
    meta.request(Give(3, ((0, 0),)))
    meta.request(Plan(0, 0, 1, 3))
    note = meta.request(Give(1, ((0, 0),)))["note"]
    assert note == "buckets to move: 1 from group 1 to 3,\n  1 from group 3 to 1"


def test_while_paused_no_move_begins(meta: Metaserver) -> None:
    meta.request(Give(3, ((0, 99),)))
    meta.request(Pause())
    paused = "\nmoves are paused; to go on: eraft meta resume"
    assert meta.unchanged(Give(3, ((0, 99),)))["note"].endswith(paused)
    assert meta.refused(Plan(0, 99, 1, 3)) == "moves are paused"
    meta.unchanged(Pause())
    meta.request(Resume())
    meta.request(Plan(0, 99, 1, 3))
    assert meta.table.moves
    meta.request(Rate(5000))
    assert meta.table.move_bytes_per_s == 5000
    meta.unchanged(Rate(5000))


def test_not_more_moves_than_the_limit(meta: Metaserver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MOVES_OPEN", 1)
    meta.request(Give(3, ((0, 99),)))
    meta.request(Plan(0, 9, 1, 3))
    assert meta.refused(Plan(10, 19, 1, 3)) == "no more than 1 moves can be open"


def test_a_version_has_the_time_of_its_request(meta: Metaserver) -> None:
    meta.apply(encode("a", Pause(), 12345))
    assert meta.table.time_ms == 12345
    meta.apply(encode("b", Pause(), 99999))
    assert meta.table.time_ms == 12345


_gids = st.integers(1, 3)
_some = st.sampled_from([((0, 99),), ((50, 300), (8000, 8300)), ((0, 16383),)])


@pytest.mark.ci
@settings(max_examples=40)
@given(
    st.lists(
        st.builds(Give, _gids, _some)
        | st.builds(Leave, _gids)
        | st.builds(Cancel, _some)
        | st.just(Rebalance()),
        max_size=8,
    ),
    st.randoms(use_true_random=False),
)
def test_only_operators_change_what_is_wanted_in_the_end(asked: list[Change], random: Any) -> None:
    """Whatever is asked for, moves carry it out, and cancelled moves may end either way."""
    meta = Metaserver(
        *map(register, (1, 2, 3)), Join(1, (1,)), Join(2, (2,)), Open(), Join(3, (3,))
    )
    table = meta.table
    for shift in asked:
        table, _ = outcome(table, shift)
        wanted = table.wanted_owners()
        for start, end, dst in table.wanted[:2]:
            src = table.owner(start)
            table, _ = outcome(table, Plan(start, min(end, start + 9), src, dst))
            check(table)
            assert table.wanted_owners() == wanted
        if table.moves and random.random() < 0.5:
            move = random.choice(table.moves)
            report = Cancelled if move.cancelling and random.random() < 0.5 else Done
            table, _ = outcome(table, report(move.epoch))
            check(table)
            assert move.cancelling or table.wanted_owners() == wanted
