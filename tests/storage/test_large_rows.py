"""The large row that the store keeps beside its row cache."""

from contextlib import closing
from pathlib import Path

from eraft import limits
from eraft.storage.rocks import RocksStore
from eraft.storage.rocks_options import BLOCK_CACHE_BYTES


def test_a_deleted_row_stays_deleted_when_the_row_cache_forgets_it(tmp_path: Path) -> None:
    large = bytes(limits.CACHED_ROW_BYTES + 1)
    with closing(RocksStore(str(tmp_path), cache_bytes=BLOCK_CACHE_BYTES)) as store:
        store.write({b"k": large})
        assert store.get(b"k") == large
        store.write({b"k": None})
        assert b"k" not in store.cached
        assert store.get(b"k") is None
