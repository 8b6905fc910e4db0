"""The objects that wait for the store of an archive."""

import shutil
import sys
from pathlib import Path

from eraft import limits
from eraft.tools.archive import spool
from eraft.tools.archive.objects import Header
from eraft.tools.archive.recording.recorder import Written
from eraft.tools.archive.spool import Spool


def test_objects_leave_in_order_from_memory_and_files(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(spool, "_MEMORY_BYTES", 20)
    monkeypatch.setattr(spool, "_FILE_BYTES", 30)
    monkeypatch.setattr(limits, "ARCHIVE_SPOOL_BYTES", 100)
    queue, objects = Spool(str(tmp_path)), [Written(f"{n}", b"%010d" % n) for n in range(10)]
    for written in objects:
        assert not queue.is_full
        queue.put(written)
    assert queue.is_full and queue.is_behind and not [*tmp_path.iterdir()]
    assert sum(len(it.written.data) for it in queue._items) == 20
    assert [(queue.first(), queue.pop())[0] for _ in objects] == objects
    assert queue.wait_until_empty(0) and not queue.is_behind


def test_a_disk_that_fails_loses_no_object(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(spool, "_MEMORY_BYTES", 0)
    queue = Spool(str(tmp_path))
    shutil.rmtree(tmp_path)
    queue.put(written := Written("name", b"data"))
    assert queue.is_full and "No such file" in queue.disk_error
    assert queue.first() == written
    queue.pop()
    assert not queue.is_full


def test_the_header_of_an_object_on_the_disk_leaves_the_memory(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(spool, "_MEMORY_BYTES", 0)
    queue, header = Spool(str(tmp_path)), Header("archive", "cluster", "standalone")
    references = sys.getrefcount(header)
    queue.put(Written("name", b"data", header))
    is_kept = sys.getrefcount(header) > references
    assert (queue.first().header, queue.pop(), is_kept) == (header, None, False)
