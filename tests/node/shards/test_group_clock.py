"""How a group's clock runs, without nodes."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft.node.peers.clocks import UNBOUNDED_MS, UNKNOWN, agreed
from eraft.node.shards.group_clock import CLOCK_STEER_SHARE, GroupClock

START_MS = 1_700_000_000_000
HOUR_MS = 3_600_000
NODES = 3


@pytest.mark.parametrize(
    ("clocks", "count", "span"),
    [
        ([7], 1, (7, 7)),
        ([9, 5], 2, (5, 9)),
        ([9, 1, 5], 3, (5, 5)),
        ([9, 5], 3, (5, 9)),
        ([5], 3, UNKNOWN),
        ([1, 2, 3, 4], 4, (2, 3)),
        ([1, 2, 3], 5, (1, 3)),
        ([], 3, UNKNOWN),
    ],
)
def test_what_a_majority_says(clocks: list[int], count: int, span: tuple[int, int]) -> None:
    assert agreed(clocks, count) == span


@pytest.mark.slow
@given(st.lists(st.integers(0, 200)), st.integers(0, 9), st.integers(0, 9))
def test_a_wrong_minority_never_excludes_the_right_time(
    wrong: list[int], right: int, unheard: int
) -> None:
    right = max(right, len(wrong) + 1 - unheard)
    earliest, latest = agreed([*wrong, *[100] * right], len(wrong) + right + unheard)
    assert earliest <= 100 <= latest


step = st.tuples(
    st.floats(0, 5),
    st.sampled_from(["wait", "lead", "hear late and lead", "restart"]),
    st.integers(0, NODES - 1),
    st.none() | st.integers(-3 * HOUR_MS, 3 * HOUR_MS),
)


@pytest.mark.slow
@given(st.lists(step, max_size=40))
def test_time_passes_as_fast_as_it_says_whatever_the_wall_clocks_do(
    steps: list[tuple[float, str, int, int | None]],
) -> None:
    """Nodes start, hear late, lead, and have their wall clocks set to anything, all at once too."""
    now_s, leader, changes = 1000.0, 0, 0
    offsets_ms = [0] * NODES
    clocks = [GroupClock(now_s) for _ in range(NODES)]
    clocks[0].lead(START_MS, now_s)
    clocks[0].steer((START_MS, START_MS), now_s)
    latest_ms = START_MS
    for elapsed_s, event, node, offset_ms in steps:
        told_ms = clocks[leader].read(now_s)
        for clock in clocks:
            if clock is not clocks[leader]:
                clock.follow(told_ms, True, now_s)
        now_s += elapsed_s
        if event == "restart" and node != leader:
            clocks[node] = GroupClock(now_s)
            clocks[node].follow(clocks[leader].read(now_s), True, now_s)
        if event == "hear late and lead" and node != leader:
            clocks[node].follow(told_ms, True, now_s)
        if "lead" in event and node != leader:
            leader = node
            changes += 1
            clocks[leader].lead(latest_ms, now_s)
        if offset_ms is not None:
            offsets_ms[node] = offset_ms
        walls = [START_MS + int((now_s - 1000) * 1000) + offset for offset in offsets_ms]
        clocks[leader].steer(agreed(walls, NODES), now_s)
        time_ms = clocks[leader].read(now_s)
        assert time_ms >= latest_ms
        latest_ms = time_ms
        passed_ms = (now_s - 1000) * 1000
        max_ms = CLOCK_STEER_SHARE * passed_ms + 1 + 2 * changes
        assert abs(time_ms - START_MS - passed_ms) <= max_ms


def test_a_clock_that_is_off_comes_to_agree_with_the_others() -> None:
    clock = GroupClock(0)
    clock.follow(START_MS, True, 0)
    for tick in range(20 * 60):
        now_s = tick / 20
        right_ms = START_MS + 200 + int(now_s * 1000)
        clock.steer((right_ms, right_ms), now_s)
    assert abs(clock.read(now_s) - right_ms) <= 2


def test_a_clock_that_is_no_longer_steered_runs_as_fast_as_time() -> None:
    clock = GroupClock(0)
    clock.follow(START_MS, True, 0)
    clock.steer((START_MS + HOUR_MS, START_MS + HOUR_MS), 0)
    clock.steer(UNKNOWN, 1)
    assert clock.read(1001) == START_MS + 1_001_000 + 10


def test_after_a_restart_of_all_time_is_put_forward_until_the_clocks_agree() -> None:
    clock = GroupClock(0)
    clock.lead(START_MS, 0)
    clock.steer(UNKNOWN, 0)
    assert clock.read(1) == START_MS + 1000
    clock.steer((START_MS + HOUR_MS, START_MS + 4 * HOUR_MS), 1)
    assert (clock.read(1), clock.is_set) == (START_MS + HOUR_MS, False)
    clock.steer((START_MS + 3 * HOUR_MS, START_MS + 3 * HOUR_MS), 2)
    assert (clock.read(2), clock.is_set) == (START_MS + 3 * HOUR_MS, True)
    clock.steer((START_MS + 9 * HOUR_MS, START_MS + 9 * HOUR_MS), 3)
    assert clock.read(3) == START_MS + 3 * HOUR_MS + 1000


def test_after_a_restart_with_clocks_behind_time_goes_on_from_the_last_entry() -> None:
    clock = GroupClock(0)
    clock.lead(START_MS, 0)
    clock.steer((START_MS - HOUR_MS, START_MS - HOUR_MS), 0)
    assert clock.read(100) == START_MS + 99_000


def test_a_clock_that_was_put_to_the_end_of_time_stays_there() -> None:
    """What is told beyond that is refused, and with it all that the node says."""
    clock = GroupClock(0)
    clock.lead(2**64 - 1, 0)
    assert clock.read(1) == UNBOUNDED_MS - 1
