"""How the log frees its space: compaction, retention, removed groups."""

import pytest

from eraft._impl import wal as codec
from eraft.errors import InvariantViolation, LogCompacted, LogCorrupt
from eraft.storage.items import (
    compact_item,
    entries_item,
    group_state_item,
    hard_state_item,
    tombstone_item,
)
from eraft.storage.segments import encode_header, open_segment, segment_name
from eraft.storage.write_ahead_log import WriteAheadLog
from eraft.types import GroupState, HardState
from tests.storage.conftest import STORE_ID, NewLog, group_state, log_options, write
from tests.storage.small_log import OPTIONS, RETAINED, SEGMENT, entry, fill, reopened, segment_files


def test_the_log_does_not_grow(new_log: NewLog) -> None:
    """It takes the retention, the spare segment, and the segments that a header still refers to."""
    files, log = new_log(log_options(**OPTIONS))
    maximum = 0
    for number in range(1, 2000, 50):
        fill(log, files, number, number + 49)
        maximum = max(maximum, sum(files.open(name).size() for name in files.names()))
        assert sum(files.open(name).size() for name in files.names()) == log.size_bytes
    assert maximum <= (RETAINED + 4) * SEGMENT
    assert log.segments_awaited == 0
    for one in (log, reopened(files)):
        group = one.groups[1]
        assert group.last_index == 2000
        assert group.log_bytes > (RETAINED - 2) * 4000
        with pytest.raises(LogCompacted, match=f"the first one is {group.base_index + 1}"):
            one.read(1, group.base_index, 2000, 1000)
        blob = b"".join(entry(number) for number in range(group.base_index + 1, 2001))
        assert one.read(1, group.base_index + 1, 2000, 1 << 30) == (blob, 2000)
        assert group.base_term == 1 + group.base_index // 10
        assert one.load(1, 1998, 1 + 1998 // 10).last_index == 2000
        assert len(group.rows) < 100


def test_a_follower_catches_up_from_what_is_retained(new_log: NewLog) -> None:
    files, log = new_log(log_options(**OPTIONS))
    fill(log, files, 1, 40)
    assert log.groups[1].base_index == 0, "the log is smaller than the retention"
    fill(log, files, 41, 500)
    assert 500 - log.groups[1].base_index > (RETAINED - 2) * 4000 // 250


def test_what_is_not_flushed_is_not_compacted(new_log: NewLog) -> None:
    files, log = new_log(log_options(**OPTIONS))
    fill(log, files, 1, 30)
    fill(log, files, 31, 400, every=0)
    assert log.groups[1].base_index <= 30
    blob = b"".join(entry(number) for number in range(31, 401))
    assert reopened(files).read(1, 31, 400, 1 << 30) == (blob, 400)


def test_a_crash_during_the_flush_finds_all_entries(new_log: NewLog) -> None:
    """Nothing is released before the flush has finished; so nothing can be gone."""
    files, log = new_log(log_options(**OPTIONS))
    fill(log, files, 1, 400, every=0)
    again = reopened(files)
    assert again.load(1, 0, 0).last_index == 400
    fill(again, files, 401, 500, every=0)
    assert again.groups[1].base_index == 0


def test_a_row_of_which_only_compacted_entries_are_left_pins_nothing(new_log: NewLog) -> None:
    """Half of its entries are compacted, the others replaced."""
    files, log = new_log(log_options(**OPTIONS))
    blob = b"".join(entry(number) for number in range(1, 11))
    write(log, entries_item(2, 1, blob))
    write(log, compact_item(2, 5, 1), entries_item(2, 6, entry(70)))
    fill(log, files, 1, 600, quiet=5)
    assert log.segments <= RETAINED + 4
    for one in (log, reopened(files)):
        assert one.read(2, 6, 6, 0) == (entry(70), 6)


def test_a_removed_replica_never_comes_back(new_log: NewLog) -> None:
    files, log = new_log(log_options(**OPTIONS))
    write(log, entries_item(2, 1, entry(1)))
    write(log, tombstone_item(2, 1), tombstone_item(9, 4))
    fill(log, files, 1, 400)
    assert log.segments <= RETAINED + 4
    for one in (log, reopened(files)):
        assert list(one.groups) == [1]
        assert one.tombstones == {2: 1, 9: 4}
        with pytest.raises(InvariantViolation, match="replica 1 of group 2 was removed"):
            one.append([group_state_item(group_state(2))])
        with pytest.raises(InvariantViolation, match="never founded"):
            one.append([entries_item(2, 2, entry(2))])
    again = reopened(files)
    newer = GroupState(2, 2, 5, group_state(2).conf)
    write(again, group_state_item(newer))
    assert reopened(files).groups[2].state == newer


def test_a_release_by_an_old_replica_does_not_count_for_the_new_one(new_log: NewLog) -> None:
    """A flush that began before a snapshot was installed ends after it."""
    files, log = new_log(log_options(**OPTIONS))
    fill(log, files, 1, 20)
    newer = GroupState(1, 1, 2, group_state(1).conf)
    write(log, group_state_item(newer), entries_item(1, 1, entry(1)))
    log.release([(1, 1, 20)])
    assert log.groups[1].released is None
    with pytest.raises(InvariantViolation, match="applied up to 2, but it ends at 1"):
        log.release([(1, 2, 2)])


@pytest.mark.parametrize(("index", "base"), [(4, 5), (11, 5)])
def test_compaction_below_the_base_or_beyond_the_end(
    new_log: NewLog, index: int, base: int
) -> None:
    _, log = new_log(log_options(**OPTIONS))
    write(log, entries_item(1, 1, b"".join(entry(n) for n in range(1, 11))))
    write(log, compact_item(1, base, 1))
    with pytest.raises(InvariantViolation, match=f"compaction to {index} does not fit"):
        log.append([compact_item(1, index, 2)])


def test_segments_that_are_gone_without_compaction_are_corruption(new_log: NewLog) -> None:
    """A header that says so is not enough: the entries must have been compacted, by a record."""
    files, log = new_log(log_options(**OPTIONS))
    fill(log, files, 1, 60, every=0)
    name = segment_files(files)[-1]
    spare, header = open_segment(files, int(name[:16]), STORE_ID)
    second = log._segments[2]
    forged = type(header)(STORE_ID, header.sequence, header.salt, SEGMENT, 2, second.first_position)
    spare.file.pwrite(encode_header(forged), 0)
    files.remove(segment_name(1))
    with pytest.raises(LogCorrupt, match=r"segments with the entries 1 to \d+ are gone, but"):
        reopened(files)


def test_a_checkpoint_that_contradicts_the_log_is_corruption(new_log: NewLog) -> None:
    files, log = new_log(log_options(**OPTIONS))
    other = WriteAheadLog.open(files, log_options(**OPTIONS))
    write(other, hard_state_item(1, HardState(5, 1, 0)))
    items = other._index.checkpoint()
    with pytest.raises(InvariantViolation, match="checkpoint of group 1 contradicts"):
        log.append(items)


def test_kinds_of_items_are_what_the_documents_say() -> None:
    assert (codec.CHECKPOINT, codec.COMPACT, codec.TOMBSTONE, codec.COPY) == (5, 6, 7, 8)
