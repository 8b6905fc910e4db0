"""Deleted rows give their disk space back."""

import os
from pathlib import Path

import pytest

from eraft import limits
from eraft.storage import rows as layout
from eraft.storage.garbage import Garbage, Usage
from eraft.storage.rocks import RocksStore
from eraft.storage.rocks_options import database_options

ROOM = 1 << 40
KEYS, PAGES = layout.prefix(1, layout.DATA), layout.prefix(1, layout.PAGE)


def size_bytes(store: RocksStore) -> int:
    stats = store.stats()
    return stats["files_bytes"] + stats["blob_files_bytes"]


def filled(path: Path, count: int, value_bytes: int, prefix=KEYS):
    store = RocksStore(str(path), write_buffer_bytes=256 * limits.KIB)
    keys = [prefix + os.urandom(8) for _ in range(count)]
    step = count // 12
    for first in range(0, count, step):
        store.write(dict.fromkeys(keys[first : first + step], bytes(value_bytes)))
        store.flush()
    return store, keys


def without_own_compactions(*settings):
    options = database_options(*settings)
    options.set_disable_auto_compactions(True)
    return options


def compacts(store: RocksStore, free_bytes: int = ROOM, is_urgent: bool = False) -> bool:
    store.plan_compaction(free_bytes, is_urgent)
    is_due = bool(store.garbage.pieces)
    while store.wants_compaction:
        store.compact()
        store.plan_compaction(free_bytes, is_urgent)
    return is_due


@pytest.mark.slow
@pytest.mark.parametrize("value_bytes", [1024, 64 * 1024], ids=["tables", "blobs"])
@pytest.mark.parametrize("restart", [False, True], ids=["running", "restarted"])
def test_four_fifths_come_back(
    tmp_path: Path, value_bytes: int, restart: bool, monkeypatch
) -> None:
    monkeypatch.setattr(limits, "GARBAGE_BYTES", limits.MIB)
    store, keys = filled(tmp_path, 15 * limits.MIB // value_bytes, value_bytes)
    before_bytes = size_bytes(store)
    # RocksDB might happen to merge the deletions first, and leave the store nothing to do.
    store._database.set_options({"disable_auto_compactions": "true"})
    monkeypatch.setattr("eraft.storage.rocks.database_options", without_own_compactions)
    store.garbage.count_large_rows(len(keys))
    store.write({key: None for number, key in enumerate(keys) if number % 10})
    store.garbage.count_large_rows(len(keys) // 10)
    if restart:
        store.close()
        store = RocksStore(str(tmp_path))
    assert compacts(store)
    assert size_bytes(store) < before_bytes / 5
    assert [key for key, _ in store.scan(b"", b"\xff" * 9)] == sorted(keys[::10])
    assert not compacts(store)
    store.close()


@pytest.mark.slow
def test_few_deletions_count_only_on_a_full_disk_or_by_request(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(limits, "GARBAGE_BYTES", 1)
    store, keys = filled(tmp_path, 1200, 1024)
    store.write(dict.fromkeys(keys[::10]))
    assert not compacts(store)
    assert compacts(store, free_bytes=1000)
    store.request_compaction()
    assert compacts(store)
    store.close()


@pytest.mark.slow
@pytest.mark.parametrize("value_bytes", [1024, limits.MIB], ids=["tables", "blobs"])
@pytest.mark.parametrize("restart", [False, True], ids=["running", "restarted"])
def test_overwritten_rows_come_back_once_writes_are_refused(
    tmp_path: Path, value_bytes: int, restart: bool
) -> None:
    store, keys = filled(tmp_path, 12 * limits.MIB // value_bytes, value_bytes)
    compacts(store, is_urgent=True)
    store.write(dict.fromkeys(keys, b"small"))
    if restart:
        store.close()
        store = RocksStore(str(tmp_path), write_buffer_bytes=256 * limits.KIB)
    assert not compacts(store)
    assert compacts(store, is_urgent=True)
    assert size_bytes(store) < limits.MIB
    assert not compacts(store, is_urgent=True)
    store.close()


@pytest.mark.slow
def test_a_few_large_rows_among_many_small_ones_count_by_their_size(tmp_path: Path) -> None:
    store, _ = filled(tmp_path, 1200, 10)
    large = [b"large %d" % number for number in range(10)]
    store.write(dict.fromkeys(large, bytes(limits.MIB)))
    store.flush()
    store.garbage.count_large_rows(10)
    store.write(dict.fromkeys(large))
    store.garbage.count_large_rows(0)
    assert compacts(store)
    assert size_bytes(store) < limits.MIB
    store.close()


@pytest.mark.slow
def test_deleted_small_rows_do_not_rewrite_the_large_ones(tmp_path: Path) -> None:
    store, _ = filled(tmp_path, 24, limits.MIB)
    store.garbage.count_large_rows(24)
    store.write({b"lock %d" % number: None for number in range(1000)})
    store.garbage.count_large_rows(24)
    assert not compacts(store)
    store.close()


@pytest.mark.slow
def test_a_drained_queue_has_only_its_pages_compacted(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(limits, "GARBAGE_BYTES", limits.MIB)
    store, _ = filled(tmp_path, 48_000, 100)
    store.request_compaction()
    compacts(store)
    before_bytes, files = size_bytes(store), {*tmp_path.glob("*.sst")}
    pages = [PAGES + bytes(2) + number.to_bytes(8) for number in range(800)]
    for rows in dict.fromkeys(pages, bytes(5000)), dict.fromkeys(pages):
        store.write(rows)
        store.flush()
    assert compacts(store)
    assert size_bytes(store) < 1.05 * before_bytes
    assert len(files & {*tmp_path.glob("*.sst")}) >= len(files) - 1 > 2
    store.close()


@pytest.mark.slow
def test_jobs_from_before_a_restart_count_with_their_blobs(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(limits, "GARBAGE_BYTES", limits.MIB)
    store, pages = filled(tmp_path, 600, 5000, PAGES)
    store.close()
    store = RocksStore(str(tmp_path))
    store.garbage.count_large_rows(0)
    store.write(dict.fromkeys(pages[1:]) | {pages[0]: b"a leaf"})
    assert compacts(store)
    assert size_bytes(store) < limits.MIB / 2
    store.close()


def test_a_large_row_that_comes_and_goes_counts_only_with_its_own_size() -> None:
    garbage = Garbage([], limits.MIB)
    for count in 0, 1, 0:
        garbage.count([KEYS + b"result"], [bytes(20_000) if count else None])
        garbage.count_large_rows(count)
    garbage.plan(Usage([], 100 * limits.MIB, 0, ROOM), 0.1)
    assert not garbage.pieces


@pytest.mark.ci
def test_with_little_room_blobs_are_copied_in_several_passes(tmp_path: Path) -> None:
    store, keys = filled(tmp_path, 480, 64 * limits.KIB)
    store.garbage.count_large_rows(None)
    store.write(dict.fromkeys(keys[::2]))
    store.garbage.count_large_rows(None)
    store.plan_compaction(8 * limits.MIB)
    shares = []
    while store.wants_compaction:
        shares.append(store.garbage.blob_share)
        store.compact()
        store.plan_compaction(8 * limits.MIB)
    assert max(shares) < 0.3
    assert size_bytes(store) < 15 * limits.MIB + limits.GARBAGE_BYTES + limits.MIB
    store.close()


def test_blobs_are_not_copied_again_if_that_has_not_helped() -> None:
    garbage = Garbage([], limits.MIB)
    usage = Usage([], 100 * limits.MIB, 50 * limits.MIB, ROOM)
    garbage.requested = True
    for is_due in (True, True, False):
        garbage.plan(usage, 0.25)
        assert bool(garbage.pieces) == is_due
        garbage.pieces.clear()


def test_the_rest_of_a_pass_is_divided_by_the_files_that_are_left() -> None:
    def tables(*ends: bytes) -> list[dict]:
        return [{"end_key": it, "size": 10, "num_deletions": 0, "num_entries": 1} for it in ends]

    garbage = Garbage([], 20)
    garbage.requested = True
    garbage.plan(Usage(tables(b"a", b"b", b"c", b"d", b"e", b"f", b"g"), 0, 0, ROOM), 0.1)
    assert garbage.pieces == [(None, b"b"), (b"b\0", b"d"), (b"d\0", b"f"), (b"f\0", None)]
    garbage.advance(tables(b"a", b"b", b"d", b"g"))
    assert garbage.pieces == [(b"b\0", None)]
    garbage.advance(tables(b"a", b"b", b"c", b"d", b"e", b"f", b"g"))
    assert not garbage.pieces


def test_the_blobs_that_are_copied_count_for_the_size_of_a_piece() -> None:
    tables = [{"end_key": it, "size": 10, "num_deletions": 0} for it in (b"a", b"b", b"c")]
    garbage = Garbage([], 100)
    garbage.requested = True
    garbage.plan(Usage(tables, 300, 0, ROOM), 0.1)
    assert garbage.pieces == [(None, b"a"), (b"a\0", b"b"), (b"b\0", None)]


def test_an_urgent_pass_copies_no_blobs_while_none_are_dead() -> None:
    garbage = Garbage([], limits.MIB)
    garbage.plan(Usage([], 100 * limits.MIB, 0, ROOM, is_urgent=True), 0.25)
    assert garbage.pieces
    assert garbage.blob_share == 0


def test_a_pass_goes_on_to_the_next_region_after_one_of_several_pieces() -> None:
    ends = KEYS + b"a", KEYS + b"b", PAGES + b"a"
    tables = [
        {"end_key": it, "size": limits.GARBAGE_BYTES, "num_deletions": 0, "num_entries": 1}
        for it in ends
    ]
    garbage = Garbage([], limits.GARBAGE_BYTES)
    garbage.count([*ends], [None] * len(ends))
    garbage.plan(Usage(tables, 0, 0, ROOM), 0.1)
    rest = garbage.pieces[1:]
    garbage.advance(tables)
    assert garbage.pieces == rest
    assert [start for start, _ in rest] == [KEYS + b"a\0", PAGES]


@pytest.mark.slow
@pytest.mark.parametrize("restart", [False, True], ids=["among small writes", "restarted"])
def test_keys_with_small_blobs_count_with_them(tmp_path: Path, restart: bool, monkeypatch) -> None:
    monkeypatch.setattr(limits, "GARBAGE_BYTES", limits.MIB)
    store, keys = filled(tmp_path, 600, 8000)
    if restart:
        store.close()
        store = RocksStore(str(tmp_path))
    for _ in range(0 if restart else 10 * len(keys)):
        store.write({KEYS + b"counter": b"1"})
    store.garbage.count_keys(KEYS, len(keys))
    store.write({KEYS + b"lock %d" % number: None for number in range(len(keys))})
    assert not compacts(store)
    store.write(dict.fromkeys(keys))
    store.garbage.count_keys(KEYS, 0)
    assert compacts(store)
    assert size_bytes(store) < limits.MIB / 2
    assert not compacts(store)
    store.close()
