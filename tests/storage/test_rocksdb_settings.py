"""RocksDB has the settings that eraft makes: at every start, and whoever made the directory."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest
from rocksdict import Cache, Options, Rdict

from eraft import limits
from eraft.errors import StoreStalled
from eraft.storage import rocks, rocks_bounds, rocks_options
from eraft.storage.rocks import RocksStore, lacks_filter

BUFFER = rocks_bounds.WRITE_BUFFER_BYTES
ROWS = {b"%05d" % number: bytes(100) for number in range(0, 20_000, 2)}
MISSING = b"00001"

SETTINGS = {
    "arena_block_size": str(BUFFER // rocks_options.ARENA_BLOCKS),
    "avoid_unnecessary_blocking_io": "true",
    "blob_file_size": str(BUFFER),
    "blob_garbage_collection_age_cutoff": "0.100000",
    "bytes_per_sync": str(rocks_options.BYTES_PER_SYNC),
    "compression": "kNoCompression",
    "enable_blob_files": "true",
    "enable_blob_garbage_collection": "true",
    "filter_policy": "bloomfilter",
    "hard_pending_compaction_bytes_limit": str(rocks_bounds.COMPACTION_DEBT * BUFFER),
    "keep_log_file_num": str(rocks_options.INFO_LOG_FILES),
    "level0_file_num_compaction_trigger": str(rocks_bounds.LEVEL0_COMPACTION),
    "level0_slowdown_writes_trigger": str(rocks_bounds.LEVEL0_STALL),
    "level0_stop_writes_trigger": str(rocks_bounds.LEVEL0_STALL),
    "max_bytes_for_level_base": str(rocks_bounds.LEVEL1 * BUFFER),
    "max_bytes_for_level_multiplier": f"{rocks_bounds.LEVEL_GROWTH:.6f}",
    "max_compaction_bytes": str(rocks_bounds.COMPACTION * BUFFER),
    "max_log_file_size": str(BUFFER // 16),
    "max_manifest_file_size": str(BUFFER // 4),
    "max_open_files": str(limits.DATABASE_FILES),
    "max_write_buffer_number": str(rocks_options.WRITE_BUFFERS),
    "memtable_prefix_bloom_size_ratio": f"{rocks_options.MEMORY_FILTER:.6f}",
    "memtable_whole_key_filtering": "true",
    "min_blob_size": str(rocks_options.BLOB_BYTES),
    "soft_pending_compaction_bytes_limit": str(rocks_bounds.COMPACTION_DEBT * BUFFER),
    "stats_dump_period_sec": str(0),
    "stats_persist_period_sec": str(0),
    "target_file_size_base": str(rocks_bounds.TABLE_FILE * BUFFER),
    "unordered_write": "true",
    "write_buffer_size": str(BUFFER),
}
"""Those that eraft makes."""


def settings(path: Path) -> dict[str, str]:
    """Return the settings that RocksDB has noted when it was opened last."""
    lines = max(path.glob("OPTIONS-*")).read_text().splitlines()
    return dict(line.strip().split("=", 1) for line in lines if "=" in line)


def open_as_defaults(path: Path) -> Rdict:
    return Rdict(str(path), Options(raw_mode=True))


def open_as_earlier_releases(path: Path) -> Rdict:
    """Open a database as 040397c did: from the second time on it has no filters."""
    return Rdict(str(path), rocks_options.database_options(Cache(limits.MIB), BUFFER))


def test_every_setting_holds_at_every_start(tmp_path: Path) -> None:
    open_as_defaults(tmp_path).close()
    defaults = settings(tmp_path)
    for _ in range(2):
        store = RocksStore(str(tmp_path))
        cache_bytes = store._database.property_int_value("rocksdb.block-cache-capacity")
        store.close()
        assert cache_bytes == rocks_options.BLOCK_CACHE_BYTES
        found = settings(tmp_path)
        assert {name: found[name] for name in SETTINGS} == SETTINGS
        assert {name for name in found if found[name] != defaults.get(name)} <= SETTINGS.keys()


def reads_a_block(store: RocksStore, read: Callable[[], object]) -> bool:
    """Whether a block of a file is in the cache only after the read."""
    before = store.stats()["block_cache_bytes"]
    read()
    return store.stats()["block_cache_bytes"] > before


@pytest.mark.slow
@pytest.mark.parametrize("earlier", [open_as_defaults, open_as_earlier_releases])
def test_files_of_earlier_releases_get_a_filter_once(
    tmp_path: Path, earlier: Callable[[Path], Rdict]
) -> None:
    def tables() -> set[Path]:
        return set(tmp_path.glob("*.sst"))

    earlier(tmp_path).close()
    database = earlier(tmp_path)
    for key, row in ROWS.items():
        database.put(key, row)
    database.flush()
    database.compact_range(None, None)
    database.put(b"later", b"")
    database.close()
    assert len(tables()) > 1
    assert all(map(lacks_filter, tables()))

    store = RocksStore(str(tmp_path))
    assert reads_a_block(store, lambda: store.get(MISSING))
    store._rewritten_bytes = 1  # in each call, which would take long for all files together
    store.compact()
    assert any(map(lacks_filter, tables()))
    while store.wants_compaction:
        store.compact()
    store.close()
    filtered = tables()
    assert not any(map(lacks_filter, filtered))

    store = RocksStore(str(tmp_path))
    assert not reads_a_block(store, lambda: store.get(MISSING))
    assert dict(store.scan(b"", b"l")) == ROWS
    while store.wants_compaction:
        store.compact()
    store.close()
    assert tables() == filtered


def test_a_scan_leaves_the_cache_to_clients(tmp_path: Path) -> None:
    store = RocksStore(str(tmp_path))
    store.write(ROWS)
    store.flush()
    assert not reads_a_block(store, lambda: list(store.scan(b"", b"\xff")))
    assert reads_a_block(store, lambda: store.get(b"00000"))
    store.close()


def test_a_write_is_in_no_journal_of_rocksdb(tmp_path: Path) -> None:
    store = RocksStore(str(tmp_path))
    store.write(ROWS)
    assert [path.stat().st_size for path in tmp_path.glob("*.log")] == [0]
    store.close()


@pytest.mark.parametrize("is_busy", [False, True])
def test_a_long_stall_syncs_the_settings_only_if_rocksdb_is_idle(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_busy: bool
) -> None:
    store = RocksStore(str(tmp_path))
    assert {store._database.property_int_value(name) for name in rocks._RUNNING} == {0}
    if is_busy:  # nothing can hold a running compaction, but this count is never 0
        monkeypatch.setattr(rocks, "_RUNNING", (*rocks._RUNNING, "rocksdb.num-live-versions"))
    before = max(tmp_path.glob("OPTIONS-*"))
    for _ in range(rocks._REFUSALS):
        with pytest.raises(StoreStalled):
            store._refuse("Write stall")
    assert (max(tmp_path.glob("OPTIONS-*")) == before) == is_busy
    store.close()
