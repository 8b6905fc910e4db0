"""How much space the state store takes on disk while the same keys are overwritten without end.

All limits of the database grow with its write buffer, so a small one shows
with some MiB what a node does with some GiB.
"""

import random
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from rocksdict import Env

from eraft import limits
from eraft.errors import StoreStalled
from eraft.storage import rocks_bounds, rocks_options
from eraft.storage.rocks import RocksStore
from eraft.storage.rows import DATA, generation_range, prefix
from eraft.storage.snapshots import delete_generation
from tests.cli.local import wait_until

pytestmark = pytest.mark.ci


BUFFER = 256 * limits.KIB
ROW = 1000
FIXED = rocks_bounds.OVERHEAD_BUFFERS * BUFFER


def size(path: Path, pattern: str = "*") -> int:
    """Return the size of the files; those removed meanwhile do not count."""
    found = 0
    for file in path.glob(pattern):
        try:
            found += file.stat().st_size
        except FileNotFoundError:
            continue
    return found


@contextmanager
def watched(path: Path) -> Iterator[list[int]]:
    """Measure the directory again and again while the block runs; the list gets all sizes."""
    sizes: list[int] = []
    over = threading.Event()

    def watch() -> None:
        while not over.wait(0.02):
            sizes.append(size(path))

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield sizes
    finally:
        over.set()
        thread.join()


class Overwriter:
    """Writes rows of a generation, as fast as the store takes them."""

    def __init__(
        self, store: RocksStore, generation: int, live_bytes: int, row_bytes: int = ROW
    ) -> None:
        self._store = store
        self._prefix = prefix(generation, DATA)
        self._row_bytes = row_bytes
        self._keys = live_bytes // row_bytes
        self._random = random.Random(generation)
        self._bytes = self._random.randbytes(limits.MIB)
        self._written = 0

    def write(self, size_bytes: int, patience_s: float = 60.0) -> None:
        """Write so many bytes: each key once, then random ones. Stop if the store stays stalled."""
        row_bytes = self._row_bytes
        end = self._written + size_bytes // row_bytes
        while self._written < end:
            due_s = time.monotonic() + patience_s
            rows = {}
            for _ in range(max(BUFFER // 8 // row_bytes, 1)):
                key = self._random.randrange(self._keys)
                if self._written < self._keys:
                    key = self._written
                start = self._random.randrange(limits.MIB - row_bytes)
                scattered = (key * 2654435761 % (1 << 32)).to_bytes(4, "big")
                rows[self._prefix + scattered] = self._bytes[start : start + row_bytes - 11]
                self._written += 1
            while True:
                try:
                    self._store.write(rows)
                    break
                except StoreStalled:
                    if time.monotonic() > due_s:
                        return
                    time.sleep(0.002)


@contextmanager
def no_compactions() -> Iterator[None]:
    """Hold back all compactions, but not flushes, in all databases of the process."""
    Env().set_low_priority_background_threads(0)
    try:
        yield
    finally:
        Env().set_low_priority_background_threads(1)


@pytest.mark.system
@pytest.mark.parametrize("buffers", [2, 32])
def test_endless_overwrites_take_bounded_space(tmp_path: Path, buffers: int) -> None:
    """However late compactions come: then writers wait for them."""
    live = buffers * BUFFER
    bound = 3 * live + FIXED
    store = RocksStore(str(tmp_path), BUFFER)
    rows = Overwriter(store, 1, live)
    with watched(tmp_path) as sizes:
        for _ in range(3):
            with no_compactions():
                rows.write(3 * bound // 2, patience_s=0.3)
            rows.write(2 * live)
    store.close()
    assert max(sizes) < bound


@pytest.mark.system
@pytest.mark.parametrize("row_bytes", [rocks_options.BLOB_BYTES + 99, 2 * rocks_options.BLOB_BYTES])
def test_large_values_that_are_overwritten_take_no_more(tmp_path: Path, row_bytes: int) -> None:
    """They lie in files that compactions leave alone, but not for ever."""
    live = 32 * BUFFER
    store = RocksStore(str(tmp_path), BUFFER)
    rows = Overwriter(store, 1, live, row_bytes)

    def compacted() -> bool:
        stats = store.stats()
        return not stats["flushes_pending"] and not stats["compaction_pending_bytes"]

    for _ in range(40):
        rows.write(live // 4)
        wait_until(compacted, "compactions have caught up")
        assert size(tmp_path) < 3 * live + FIXED
        assert not store.plan_compaction(free_bytes=10 * live)
    assert size(tmp_path, "*.blob") > live // 2
    store.close()


@pytest.mark.system
def test_overwrites_take_bounded_space_while_much_is_to_be_compacted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """That work need not be in the first level, whose limits usually come before this one."""
    monkeypatch.setattr(rocks_bounds, "LEVEL0_STALL", 1 << 20)
    buffer = 64 * limits.KIB
    live = rocks_bounds.COMPACTION_DEBT // 2 * buffer
    bound = 3 * live + rocks_bounds.OVERHEAD_BUFFERS * buffer
    store = RocksStore(str(tmp_path), buffer)
    with watched(tmp_path) as sizes:
        with no_compactions():
            Overwriter(store, 1, live).write(3 * bound // 2, patience_s=0.3)
        store.close()
    assert max(sizes) < bound


@pytest.mark.system
def test_a_snapshot_keeps_what_it_sees_and_no_more(tmp_path: Path) -> None:
    live = 32 * BUFFER
    store = RocksStore(str(tmp_path), BUFFER)
    rows = Overwriter(store, 1, live)
    with watched(tmp_path) as sizes:
        rows.write(40 * limits.MIB)
        snapshot = store.sliced_scan(*generation_range(1))
        seen = size(tmp_path, "*.sst")
        rows.write(40 * limits.MIB)
        snapshot.close()
        maximum = max(sizes)
        assert maximum < seen + 3 * live + FIXED
        assert maximum > seen + live, "the snapshot kept nothing"
        rows.write(20 * limits.MIB)
        wait_until(lambda: sizes[-1] < 3 * live + FIXED, "the space is given back")
    store.close()


def test_what_a_deleted_generation_took_is_given_back(tmp_path: Path) -> None:
    live = 32 * BUFFER
    store = RocksStore(str(tmp_path), BUFFER)
    for generation in (1, 2):
        Overwriter(store, generation, live).write(live)
    store.flush()
    assert size(tmp_path, "*.sst") > 2 * live
    wait_until(lambda: not store.stats()["write_stopped"], "compactions have caught up")
    delete_generation(store, 1)
    store.compact()
    wait_until(lambda: size(tmp_path, "*.sst") < 1.2 * live, "the rows are gone from the disk")
    store.close()


def test_what_a_small_deleted_part_took_is_given_back(tmp_path: Path) -> None:
    """As when a few buckets have moved to another group."""
    live = 64 * BUFFER
    store = RocksStore(str(tmp_path), BUFFER)
    Overwriter(store, 1, live).write(live)
    store.flush()
    wait_until(lambda: size(tmp_path, "*.sst") < 1.03 * live, "nothing is left to be compacted")
    start = prefix(1, DATA)
    store.write({}, [(start + b"\x40", start + b"\x50")])
    store.compact()
    wait_until(lambda: size(tmp_path, "*.sst") < live, "the rows are gone from the disk")
    store.close()


@pytest.mark.system
def test_the_database_s_own_journals_stay_small(tmp_path: Path) -> None:
    buffer = 64 * limits.KIB
    store = RocksStore(str(tmp_path), buffer)
    rows = Overwriter(store, 1, buffer)
    manifests = set()
    while len(manifests) < 3:
        rows.write(20 * ROW)
        store.flush()
        manifests |= {file.name for file in tmp_path.glob("MANIFEST-*")}
        assert size(tmp_path, "MANIFEST-*") < buffer
        assert size(tmp_path, "LOG*") < buffer
    store.close()
