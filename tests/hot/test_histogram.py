"""Histograms: both implementations put each duration into the same bucket."""

from bisect import bisect_left
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft.node.timings import BOUNDS_S
from tests.hot.twin import Twin

COMPILED, PURE = Twin("cython"), Twin("python")


def test_a_duration_is_in_the_first_bucket_that_is_not_too_short(twin: Any) -> None:
    found = twin.timings.Histogram()
    for bound_s in (0.0, *BOUNDS_S, 5.1, 1e9):
        found.add(bound_s)
    assert found.counts == [2, *[1] * (len(BOUNDS_S) - 1), 2]
    found.add(0.003, 5)
    assert found.counts[BOUNDS_S.index(0.005)] == 6
    assert round(found.sum_s - 1e9, 3) == round(sum(BOUNDS_S) + 5.1 + 0.015, 3)


@pytest.mark.slow
@given(st.lists(st.tuples(st.floats(-1, 10), st.integers(0, 1000))))
def test_both_implementations_count_alike(durations: list[tuple[float, int]]) -> None:
    ours, theirs = COMPILED.timings.Histogram(), PURE.timings.Histogram()
    counts = [0] * (len(BOUNDS_S) + 1)
    for duration_s, count in durations:
        counts[bisect_left(BOUNDS_S, duration_s)] += count
        ours.add(duration_s, count)
        theirs.add(duration_s, count)
    assert ours.counts == theirs.counts == counts
    assert ours.sum_s == theirs.sum_s
