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


def test_reads_in_time_do_not_ask_the_kernel(tmp_path: Path) -> None:
    store, calls = RocksStore(str(tmp_path)), count()
    store.read_times.count_waits = calls.__next__
    store.get(b"key")
    store.close()
    assert next(calls) == 0
