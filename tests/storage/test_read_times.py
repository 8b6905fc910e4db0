"""Reads count as slow if they keep waiting for the disk."""

from itertools import count
from pathlib import Path

import pytest

from eraft.limits import MIB
from eraft.storage.read_times import ReadTimes
from eraft.storage.rocks import RocksStore

FAST = (10e-6, 100)


@pytest.mark.parametrize(
    ("reads", "slow"),
    [
        pytest.param([FAST] * 100 + [(0.050, 100)], False, id="one wait"),
        pytest.param([(0.001, MIB)], False, id="large rows"),
        pytest.param([FAST] * 9 + [(0.001, 100)], True, id="a tenth from a slow disk"),
        pytest.param([(100e-6, 100)], True, id="all from a fast disk"),
    ],
)
def test_reads_are_slow(reads: list[tuple[float, int]], slow: bool) -> None:
    times = ReadTimes()
    for read in reads * 100:
        times.add(*read)
    assert times.slow == slow


def test_it_stays_alert_while_reads_are_slow_though_the_bucket_is_empty() -> None:
    """Otherwise a paused read would be charged with an earlier wait, and keep reads slow."""
    times = ReadTimes()
    for read in [(0.050, 100)] * 5 + [FAST] * 1000:
        times.add(*read)
    assert (times.late_s, times.slow, times.alert) == (0, True, True)


def test_reads_in_time_do_not_ask_the_kernel(tmp_path: Path) -> None:
    store, calls = RocksStore(str(tmp_path)), count()
    store.read_times.count_waits = calls.__next__
    store.get(b"key")
    store.close()
    assert next(calls) == 0
