"""A function in a fiber runs only while it is advanced, and leaves no thread behind."""

import gc
import threading

import pytest

from eraft.shardkv.fiber import YieldTurn, in_slices
from tests.shardkv.group import finish


def counting(steps: list[object]):
    def count(yield_turn: YieldTurn) -> str:
        steps.append(threading.current_thread())
        try:
            for step in range(3):
                steps.append(step)
                yield_turn()
        finally:
            steps.append("end")
        return "done"

    return in_slices(count)


def test_each_slice_runs_up_to_where_the_function_yields() -> None:
    steps: list[object] = []
    slices = counting(steps)
    assert steps == []
    next(slices)
    assert steps[1:] == [0]
    assert finish(slices) == "done"
    assert steps[1:] == [0, 1, 2, "end"]


def test_an_error_is_raised_where_the_fiber_is_advanced() -> None:
    with pytest.raises(ZeroDivisionError):
        finish(in_slices(lambda yield_turn: (yield_turn(), 1 // 0)))


def test_a_fiber_that_is_forgotten_ends() -> None:
    steps: list = []
    cycle: list = [counting(steps)]
    cycle.append(cycle)
    next(cycle[0])
    del cycle
    gc.collect()
    assert steps[1:] == [0, "end"]
    steps[0].join()
