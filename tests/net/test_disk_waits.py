"""The kernel's counters tell reads that went to the disk from those of a paused process."""

import os
import signal
import sys
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from eraft.net import disk_waits
from eraft.storage.rocks import RocksStore
from tests.net import paused_reads
from tests.net.paused_reads import KEYS, check_pauses, late_store

each_counter = pytest.mark.parametrize("counter", ["Blocks", "Sleeps"])


@pytest.fixture
def on_device():
    """A folder on a block device, which that for temporary files need not be."""
    if not os.major(Path("/var/tmp").stat().st_dev) or not Path("/proc/self/io").exists():
        pytest.skip("needs /var/tmp on a block device, and a kernel that accounts for I/O")
    with TemporaryDirectory(dir="/var/tmp") as path:
        yield Path(path)


def chosen_for(path):
    with closing(RocksStore(str(path))), closing(disk_waits.counter_for(path)) as counter:
        return type(counter)


def test_blocks_are_counted_on_a_device(on_device):
    assert chosen_for(on_device) is disk_waits.Blocks


def test_sleeps_are_counted_on_a_file_system_without_blocks():
    with TemporaryDirectory(dir="/dev/shm") as path:
        assert chosen_for(Path(path)) is disk_waits.Sleeps


def test_sleeps_are_counted_if_no_file_can_be_read_and_until_the_end(tmp_path):
    with closing(disk_waits.counter_for(tmp_path)) as counter:
        assert isinstance(counter, disk_waits.Sleeps)
        last = counter.count()
    assert counter.count() == last


@each_counter
def test_reads_past_an_emptied_page_cache_are_slow(on_device, counter):
    with late_store(on_device, counter) as store, next(on_device.glob("*.sst")).open() as file:
        for key in KEYS:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            assert store.get(key)
        assert store.read_times.slow


@each_counter
def test_reads_of_a_thread_that_loses_its_core_are_not_slow(tmp_path, counter):
    check_pauses(tmp_path, counter, os.sched_yield)


@pytest.mark.slow
@each_counter
def test_reads_of_a_stopped_process_are_not_slow(tmp_path, counter):
    command = [sys.executable, "-m", paused_reads.__name__, str(tmp_path), counter]
    pid, stops = os.posix_spawn(sys.executable, command, os.environ), 0
    while os.WIFSTOPPED(status := os.waitpid(pid, os.WUNTRACED)[1]):
        stops += 1
        os.kill(pid, signal.SIGCONT)
    assert (status, stops) == (0, 40)
