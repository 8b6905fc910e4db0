"""The row cache above RocksDB and its eviction, on both implementations."""

import random
from typing import Any

import pytest

from eraft import limits
from eraft._core.kv import row_cache as compiled

LARGE = bytes(limits.CACHED_ROW_BYTES + 1)
SEGMENT = limits.CACHE_SEGMENT_BYTES
UNKNOWN = object()


@pytest.fixture
def cache(twin: Any) -> Any:
    return twin.row_cache.RowCache(limits.MIB)


def test_only_rows_that_were_read_are_kept(cache: Any) -> None:
    cache.put(b"read", b"old")
    cache.put(b"missing", None)
    cache.update({b"missing": b"", b"read": None, b"written": b"x"})
    keys = [b"missing", b"read", b"written"]
    assert [key in cache for key in keys] == [True, True, False]
    assert [cache.get(key, UNKNOWN) for key in keys] == [b"", None, UNKNOWN]
    assert cache.hits == 2


def test_a_long_batch_updates_all_its_rows(cache: Any) -> None:
    rows = {b"%d" % number: b"new" for number in range(200)}
    for key in rows:
        cache.put(key, b"old")
    cache.update(rows)
    assert {key: cache.get(key) for key in rows} == rows


def test_of_a_large_row_only_the_head_is_kept(cache: Any) -> None:
    key = bytes(limits.KEY_SIZE_BYTES + 11)
    cache.put(key, LARGE[1:])
    assert (cache.get(key), cache.large_head(key)) == (LARGE[1:], None)
    cache.update({key: LARGE})
    assert key not in cache
    assert (cache.get(key, UNKNOWN), cache.large_head(key)) == (UNKNOWN, (bytes(17), len(LARGE)))
    cache.update({key: bytes(17)})
    assert (cache.get(key), cache.large_head(key)) == (bytes(17), None)


def test_a_full_cache_evicts_the_rows_that_were_added_first(cache: Any) -> None:
    keys = [b"%d" % number for number in range(3000)]
    for key in keys:
        cache.put(key, bytes(1000))
        assert cache.size_bytes <= limits.MIB
    kept = [key for key in keys if key in cache]
    assert len(kept) > 700
    assert kept == keys[-len(kept) :]


def test_rows_that_change_their_size_neither_fill_the_cache_nor_evict_others(twin: Any) -> None:
    cache = twin.row_cache.RowCache(100 * SEGMENT)
    quiet = {b"%d" % number: b"%1000d" % number for number in range(300)}
    for key, row in {**quiet, b"busy": b""}.items():
        cache.put(key, row)
    for number in range(3000):
        cache.update({b"busy": bytes(5000 + number % 2)})
        assert cache.size_bytes < 10 * SEGMENT
    assert {key: cache.get(key) for key in quiet} == quiet


def test_rows_of_deleted_ranges_are_forgotten(cache: Any) -> None:
    for key in (b"a", b"a1", b"b", b"c"):
        cache.put(key, b"row")
    cache.put(b"c-large", LARGE)
    cache.delete([(b"a", b"b"), (b"c", b"d")])
    cache.put(b"c", b"again")
    assert [cache.get(key) for key in (b"a", b"a1", b"b", b"c")] == [None, None, b"row", b"again"]
    assert cache.large_head(b"c-large") is None


@pytest.mark.parametrize("excess", [0, 1])
def test_a_row_is_compared_with_a_limited_number_of_ranges(cache: Any, excess: int) -> None:
    for key in (b"deleted", b"idle", b"used"):
        cache.put(key, b"row")
    cache.delete([(b"d", b"e")])
    for _ in range(limits.CACHE_DELETED_RANGES - 1 + excess):
        assert b"used" in cache
        cache.delete([(b"x", b"y")])
    assert [key in cache for key in (b"deleted", b"idle", b"used")] == [False, not excess, True]


@pytest.mark.slow
@pytest.mark.parametrize("limit_bytes", [0, 3 * SEGMENT, 3 * limits.CACHE_TABLE_BYTES])
def test_a_cache_never_differs_from_its_store(twin: Any, limit_bytes: int) -> None:
    rng = random.Random(limit_bytes)
    cache = twin.row_cache.RowCache(limit_bytes)
    empty_bytes = cache.size_bytes
    keys = sorted(rng.randbytes(rng.randrange(30)) for _ in range(400))
    store: dict[bytes, bytes | None] = {}
    for step in range(10_000):
        key = rng.choice(keys)
        if step % 200 == 0:
            start, end = key, rng.choice(keys)
            store = {key: row for key, row in store.items() if not start <= key < end}
            cache.delete([(start, end)])
        elif rng.random() < 0.5:
            size = rng.choice([0, 17, 17, 100, 5000, len(LARGE) - 1, len(LARGE)])
            store[key] = rng.choice([None, *[(b"\0%d" % step).ljust(size)[:size]] * 5])
            cache.update({key: store[key]})
        elif key in cache:
            assert cache.get(key) == store.get(key)
        elif head := cache.large_head(key):
            assert head == ((store[key] or b"")[:17], len(store[key] or b""))
        else:
            cache.put(key, store.get(key))
        assert cache.size_bytes <= max(limit_bytes, empty_bytes)
    assert bool(cache.hits) == bool(limit_bytes)


def test_a_key_that_fits_into_no_segment_is_not_cached() -> None:
    cache = compiled.RowCache(limits.MIB)
    cache.put(bytes(SEGMENT), b"row")
    assert bytes(SEGMENT) not in cache


def test_the_hash_tables_count_as_memory() -> None:
    cache = compiled.RowCache(limits.MIB)
    keys = [b"%05d" % number for number in range(50_000)]
    for key in keys:
        cache.put(key, None)
    record_bytes, cell_bytes = 23 + 5, 16
    assert 10_000 < sum(key in cache for key in keys) < limits.MIB / (record_bytes + cell_bytes)
