"""A store whose disk is full waits, and resumes by itself once there is space."""

from __future__ import annotations

import os
import re
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from eraft import limits
from eraft.errors import StoreStalled
from eraft.storage.rocks import RocksStore
from eraft.storage.rocks_options import BLOB_RENEWED

pytestmark = pytest.mark.ci


WAIT_S = 180.0


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    """A small file system."""
    if os.geteuid() != 0:
        pytest.skip("only root can make a file system")
    path = tmp_path / "disk"
    path.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200m", "eraft-test", path], check=True)
    yield path
    subprocess.run(["umount", "-l", path], check=True)


def fill(disk: Path) -> Path:
    """Return a new file that takes all free space."""
    filler = disk / "filler"
    with pytest.raises(OSError, match="No space left"), filler.open("wb", buffering=0) as file:
        while True:
            file.write(bytes(4096))
    return filler


def renewed_share(store: RocksStore) -> float:
    """Return RocksDB's own setting. It shows its settings only in a file, after each change."""
    store._database.set_options({"report_bg_io_stats": "true"})
    store._database.set_options({"report_bg_io_stats": "false"})
    options = max(Path(store.path).glob("OPTIONS-*[0-9]")).read_text()
    return float(re.search(r"blob_garbage_collection_age_cutoff=(.*)", options)[1])


@pytest.mark.system
def test_a_setting_is_taken_back_although_it_did_not_reach_the_options_file(disk: Path) -> None:
    """Otherwise each later compaction would copy all blobs."""
    store = RocksStore(str(disk / "state"), write_buffer_bytes=limits.MIB)
    filler = fill(disk)
    with pytest.raises(Exception, match="Unable to persist options"):
        store._renew(1.0)
    filler.unlink()
    assert renewed_share(store) == 1.0
    store.plan_compaction(free_bytes=100 * limits.MIB)
    assert renewed_share(store) == BLOB_RENEWED
    store.close()


@pytest.mark.system
def test_it_resumes_once_there_is_space(disk: Path) -> None:
    chance = Random(1)
    store = RocksStore(str(disk / "state"), write_buffer_bytes=limits.MIB)
    expected: dict[bytes, bytes] = {}

    def write() -> None:
        rows = {b"%d" % chance.randrange(5_000): chance.randbytes(4000) for _ in range(100)}
        store.write(rows)
        expected.update(rows)

    write()
    filler = fill(disk)
    with pytest.raises(StoreStalled, match="cannot flush"):
        store.flush()
    with pytest.raises(StoreStalled, match="No space left"):
        write()
    filler.unlink()
    until_s = time.monotonic() + WAIT_S
    written = 0
    while written < 100 and time.monotonic() < until_s:
        try:
            write()
            written += 1
        except StoreStalled:
            time.sleep(0.05)
    assert written == 100
    assert all(store.get(key) == row for key, row in expected.items())
    store.flush()
    store.close()
