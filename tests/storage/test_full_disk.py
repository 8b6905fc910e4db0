"""A store whose disk is full waits, and resumes by itself once there is space."""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from eraft import limits
from eraft.errors import StoreStalled
from eraft.storage.rocks import RocksStore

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
    filler = disk / "filler"
    with pytest.raises(OSError, match="No space left"), filler.open("wb", buffering=0) as file:
        while True:
            file.write(bytes(4096))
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
