"""Scans that pause among tombstones, on a real RocksDB."""

from collections.abc import Iterator
from itertools import count, pairwise
from pathlib import Path
from random import Random

import pytest

from eraft import limits
from eraft.storage import snapshots
from eraft.storage.replica_rows import MemoryStore, ReplicaRows, RocksStore
from eraft.storage.sliced_scan import SCAN_SLICE_S
from eraft.storage.snapshots import SnapshotSink, SnapshotSource
from eraft.types import ConfState, GroupState, ReplicaAddress

END = b"\xff\xff"


@pytest.fixture
def rocks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[RocksStore]:
    """A store whose scans give up after 8 tombstones, and pause whenever they can."""
    monkeypatch.setattr("eraft.storage.sliced_scan.SCAN_TOMBSTONES", 8)
    store = RocksStore(str(tmp_path))
    store.read_times.clock = count().__next__
    yield store
    store.close()


def random_key(random: Random) -> bytes:
    """Return a key of one of several clusters, some with more in common than a bound has."""
    prefix = random.choice((b"", b"a", b"a\0\0\0\0\0\0\0", b"m" * 31, b"m" * 50, b"\xff"))
    return prefix + random.randbytes(random.randint(0, 3)).replace(b"\xff", b"\0")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_the_rows_are_those_of_a_plain_scan_at_its_moment(rocks: RocksStore, seed: int) -> None:
    random, rows = Random(seed), ReplicaRows(rocks, 1)
    keys = [random_key(random) for _ in range(600)]
    rocks.write(dict.fromkeys(keys, b"old"))
    rocks.flush()
    rocks.write({key: None for key in keys if random.random() < 0.95}, [(b"a\x20", b"a\x30")])
    if seed % 2:
        rocks.flush()
    for key in random.sample(keys, 20):
        rows.rows[key] = random.choice((b"new", None))
    spans = [(b"", END), *(sorted(random.sample(keys, 2)) for _ in range(6))]
    scans = [([*rows.scan(*span)], rows.sliced_scan(*span), span) for span in spans]
    rocks.write(dict.fromkeys(keys, b"later"))
    rocks.request_compaction()
    rocks.plan_compaction(limits.MIB)
    rocks.compact()
    for expected, scan, (start, end) in scans:
        steps = [*scan]
        assert [step for step in steps if step[1] is not None] == expected
        assert all(start < key < end for key, row in steps if row is None)
        for (key, row), (next_key, _) in pairwise(steps):
            assert key < next_key or (key == next_key and row is None)


@pytest.mark.parametrize("prefix", [b"", b"common prefix "])
def test_new_scans_from_each_pause_cross_a_few_tombstones_each(
    rocks: RocksStore, prefix: bytes
) -> None:
    random = Random(1)
    keys = sorted(prefix + random.randbytes(6) for _ in range(400))
    rocks.write(dict.fromkeys(keys))
    rocks.write({END + b"last": b"row"})
    starts = [b""]
    for _ in range(3 * len(keys)):
        scan = rocks.sliced_scan(starts[-1], END + b"z")
        key, row = next(scan)
        scan.close()
        if row is not None:
            break
        starts.append(key)
    assert row == b"row"
    # The search for the width crosses a window for each of its bits, at most.
    assert max(sum(a <= it < b for it in keys) for a, b in pairwise([*starts, key])) <= 8 * 9


def test_a_snapshot_crosses_tombstones_although_its_sink_asks_again_and_again(
    rocks: RocksStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshots, "PAUSES_PER_CHUNK", 16)
    rows, random = ReplicaRows(rocks, 1), Random(1)
    rows.set_applied(1, 1, 0)
    for _ in range(500):
        rows.delete(rows.data_prefix + random.randbytes(6))
    rows.put(rows.expiry_prefix + b"last", b"row")
    state = GroupState(1, 1, 1, ConfState((1,)), (ReplicaAddress(1, 1, "s"),))
    source, sink = SnapshotSource(rows, 7, state), SnapshotSink(MemoryStore(), 1, 7, 2)
    for _ in range(1000):
        source.resume(sink.cursor)
        if chunk := source.advance(lambda: True):
            sink.add(chunk)
        if sink.complete:
            break
    assert (sink.complete, sink.cursor.rows) == (True, 2)
    assert sink.cursor.number > 5, "no empty chunks have kept the sink waiting"


def test_the_times_of_quick_rows_add_up_to_a_pause(rocks: RocksStore) -> None:
    rocks.write({b"%d" % n: b"row" for n in range(10)})
    rocks.read_times.clock = count(step=0.3 * SCAN_SLICE_S).__next__
    assert sum(row is None for _, row in rocks.sliced_scan(b"", END)) == 2


def test_a_scan_pauses_in_a_range_whose_deletion_is_not_written_yet(rocks: RocksStore) -> None:
    rows = ReplicaRows(rocks, 1)
    start, key, end = (rows.data_prefix + it for it in (b"a", b"b", b"c"))
    rocks.write({key: b"row"})
    rows.delete_range(start, end)
    assert [*rows.sliced_scan(start, end)] == [(key, None)]
