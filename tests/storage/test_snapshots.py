"""Snapshots: they arrive unchanged or are refused, and a crash leaves the old or the new state."""

import random
import struct
import zlib
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Any

import orjson
import pytest

from eraft import limits
from eraft._impl import entry_log
from eraft.errors import (
    ChecksumMismatch,
    FrameTooLarge,
    InvariantViolation,
    ProtocolError,
    StorageError,
    StoreStalled,
)
from eraft.storage import rows as layout
from eraft.storage import snapshots
from eraft.storage.items import entries_item
from eraft.storage.replica_rows import MemoryStore, ReplicaRows, RocksStore, StateStore
from eraft.storage.snapshots import (
    Cursor,
    SnapshotSink,
    SnapshotSource,
    delete_generation,
    generations,
    orphans,
)
from eraft.storage.write_ahead_log import WriteAheadLog
from eraft.types import ConfState, GroupState, HardState, ReplicaAddress
from tests.storage.conftest import NewLog, log_options, write
from tests.storage.pausing import rows_of

MEMBERS = (ReplicaAddress(1, 1, "a"), ReplicaAddress(4, 2, "b"))
STATE = GroupState(1, 4, 3, ConfState((1, 4)), MEMBERS, HardState(9, 4, 70))
INDEX, TERM = 70, 8


def always() -> bool:
    return True


def filled(store: StateStore, generation: int = 3, count: int = 500) -> ReplicaRows:
    """Rows of every kind, some large, with other generations around them."""
    rng = random.Random(count)
    for other in (generation - 1, generation + 1):
        store.write({layout.meta_key(other, b"x"): b"of another"})
    rows = ReplicaRows(store, generation)
    for number in range(count):
        kind = rng.choice(layout.KINDS)
        key = layout.prefix(generation, kind) + b"%05d" % number
        rows.put(key, rng.randbytes(rng.choice((0, 20, 3000))))
    rows.put(layout.prefix(generation, layout.DATA) + b"large", bytes(600_000))
    rows.set_applied(INDEX, TERM, 123)
    rows.write()
    return rows


def contents(store: StateStore, generation: int) -> dict[bytes, bytes]:
    return {key[4:]: row for key, row in store.scan(*layout.generation_range(generation))}


def chunks_of(source: SnapshotSource) -> list[bytes]:
    chunks = []
    while not source.finished:
        chunk = source.advance(always)
        assert chunk is not None
        chunks.append(chunk)
    return chunks


def sealed(header: bytes, body: bytes) -> bytes:
    """A chunk with a right checksum."""
    return struct.pack("<I", zlib.crc32(header + body)) + header + body


def changed(chunk: bytes, offset: int, field: str, value: int) -> bytes:
    """A chunk with another field, and the right checksum for that."""
    data = bytearray(chunk)
    struct.pack_into(field, data, offset, value)
    return sealed(bytes(data[4:25]), bytes(data[25:]))


def test_what_arrives_is_what_was_there(store: StateStore) -> None:
    rows = filled(store)
    before = contents(store, 3)
    source = SnapshotSource(rows, 11, STATE)
    assert (source.head.base_index, source.head.base_term) == (INDEX, TERM)
    rows.put(layout.meta_key(3, b"later"), b"not in it")
    rows.delete(layout.applied_key(3))
    rows.write()
    chunks = chunks_of(source)
    assert source.advance(always) is None
    assert max(map(len, chunks)) < 600_000 + limits.SNAPSHOT_CHUNK_BYTES + 4000
    assert len(chunks) > 4
    target = MemoryStore()
    sink = SnapshotSink(target, 1, 11, 9)
    for chunk in chunks:
        assert not sink.complete
        assert sink.add(chunk)
    assert sink.complete
    assert contents(target, 9) == before
    assert sink.head is not None
    assert (sink.head.conf, sink.head.members) == (STATE.conf, STATE.members)
    source.close()


def test_a_snapshot_of_a_store_is_of_one_moment(store: StateStore) -> None:
    store.write(dict.fromkeys((b"a", b"b", b"c", b"d", b"z"), b"1"))
    snapshot = store.sliced_scan(b"b", b"z")
    store.write({b"b": b"later", b"c": None, b"c\0": b"later"})
    store.flush()
    store.write({b"d": b"even later"})
    expected = [(b"b", b"1"), (b"c", b"1"), (b"d", b"1")]
    assert rows_of(snapshot) == expected
    assert rows_of(snapshot) == []
    for key, first in ((b"", 0), (b"b", 0), (b"b\0", 1), (b"d", 2), (b"e", 3), (b"zz", 3)):
        snapshot.seek(key)
        assert rows_of(snapshot) == expected[first:]
    snapshot.seek(b"c")
    assert next(step for step in snapshot if step[1] is not None) == expected[1]
    snapshot.close()
    snapshot.close()
    assert rows_of(snapshot) == []
    with pytest.raises(StorageError, match="closed"):
        snapshot.seek(b"b")
    assert store.get(b"b") == b"later"


def test_snapshots_do_not_keep_the_database_open(tmp_path: Path) -> None:
    store = RocksStore(str(tmp_path / "db"))
    store.write({b"a": b"1"})
    snapshot = store.sliced_scan(b"a", b"b")
    store.close()
    assert rows_of(snapshot) == []
    RocksStore(str(tmp_path / "db")).close()


def test_a_source_stops_when_its_time_is_up(store: StateStore) -> None:
    source = SnapshotSource(filled(store), 11, STATE)
    whole = chunks_of(source)
    source.resume(Cursor())
    looks = 0

    def never() -> bool:
        nonlocal looks
        looks += 1
        return False

    found = []
    turns = 0
    while not source.finished:
        before = looks
        chunk = source.advance(never)
        assert looks - before <= 1
        turns += 1
        if chunk is not None:
            found.append(chunk)
    assert found == whole
    assert turns > len(whole)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_a_transfer_resumes_after_any_chunk(store: StateStore, seed: int) -> None:
    """The connection breaks again and again; chunks on their way are lost or come twice."""
    rng = random.Random(seed)
    source = SnapshotSource(filled(store), 11, STATE)
    target = MemoryStore()
    sink = SnapshotSink(target, 1, 11, 9)
    breaks = 0
    while not sink.complete:
        chunk = source.advance(always)
        what = rng.random()
        if chunk is None or what < 0.3:
            breaks += 1
            source.resume(Cursor.decode(sink.cursor.encode()))
        if chunk is not None and what > 0.15:
            assert sink.add(chunk)
            assert not sink.add(chunk)
            if what < 0.3:
                source.resume(sink.cursor)
    assert breaks or seed == 5
    assert contents(target, 9) == contents(store, 3)


def test_bad_chunks_are_refused_and_change_nothing() -> None:
    source = SnapshotSource(filled(MemoryStore()), 11, STATE)
    chunks = chunks_of(source)
    target = MemoryStore()
    sink = SnapshotSink(target, 1, 11, 9)
    sink.add(chunks[0])
    head, good, later, end = chunks[0], chunks[1], chunks[2], chunks[-1]
    body = good[25:]
    bad: list[tuple[bytes, type[Exception], str]] = [
        (good[:20], ProtocolError, "a chunk of 20 bytes"),
        (good[:-1], ChecksumMismatch, "damaged chunk"),
        (good[:30] + bytes((good[30] ^ 1,)) + good[31:], ChecksumMismatch, "damaged chunk"),
        (changed(good, 4, "<I", 2), ProtocolError, "a chunk of group 2"),
        (changed(good, 8, "<Q", 12), ProtocolError, "a chunk of snapshot 12"),
        (later, ProtocolError, "chunk 2: expected chunk 1"),
        (changed(end, 16, "<Q", 1), ProtocolError, "rows were sent, 0 are here"),
        (changed(good, 24, "<B", 1), ProtocolError, "unexpected kind 1"),
        (changed(good, 24, "<B", 9), ProtocolError, "unexpected kind 9"),
        (sealed(good[4:25], body[:-1]), ProtocolError, "a row of"),
        (sealed(good[4:25], body + b"xxx"), ProtocolError, "cut in the lengths"),
        (sealed(good[4:25], body + body), ProtocolError, "follows"),
        (sealed(good[4:25], struct.pack("<II", 2, 0) + b"\x0ek"), ProtocolError, "follows"),
        (sealed(good[4:25], struct.pack("<II", 0, 0)), ProtocolError, "a row of 0"),
        (changed(end, 16, "<Q", 1)[:-1], ChecksumMismatch, "damaged"),
        (bytes(limits.SNAPSHOT_CHUNK_LIMIT_BYTES + 1), FrameTooLarge, "bytes"),
        (b"", ProtocolError, "a chunk of 0 bytes"),
    ]
    for chunk, error, why in bad:
        before = sink.cursor
        with pytest.raises(error, match=why):
            sink.add(chunk)
        assert sink.cursor == before
        assert contents(target, 9) == {}
    for chunk in chunks[1:-1]:
        sink.add(chunk)
    with pytest.raises(InvariantViolation, match="not complete"):
        sink.switch(4, HardState())
    with pytest.raises(ChecksumMismatch, match="not those that were read"):
        sink.add(sealed(end[4:25], end[25:-1] + bytes((end[-1] ^ 1,))))
    with pytest.raises(ProtocolError, match="an end of 13 bytes"):
        sink.add(sealed(end[4:25], end[25:] + b"x"))
    assert not sink.add(head)
    assert sink.add(end)
    with pytest.raises(ProtocolError, match="expected chunk"):
        sink.add(changed(end, 16, "<Q", len(chunks)))
    fresh = SnapshotSink(MemoryStore(), 1, 11, 9)
    no_voters = head[25:].replace(b'"voters":[1,4]', b'"voters":[]')
    text = head[25:].replace(b'"voters":[1,4]', b'"voters":["1"]')
    for head_body, why in ((no_voters, "no voters"), (text, "no voters, or numbers")):
        with pytest.raises(ProtocolError, match=why):
            fresh.add(sealed(head[4:25], head_body))
    for head_body, why in (
        (b"{}", "group state"),
        (head[25:].replace(b":1,", b":2,", 1), "group 2"),
        (orjson.dumps(replace(STATE, quarantined="rows differ")), "is quarantined: rows differ"),
    ):
        with pytest.raises(ProtocolError, match=why):
            fresh.add(sealed(head[4:25], head_body))


def test_every_flipped_bit_of_a_chunk_is_refused() -> None:
    rows = ReplicaRows(MemoryStore(), 3)
    rows.set_meta(b"a", b"value")
    rows.set_applied(INDEX, TERM, 1)
    chunks = chunks_of(SnapshotSource(rows, 11, STATE))
    assert len(chunks) == 3
    for number, chunk in enumerate(chunks):
        sink = SnapshotSink(MemoryStore(), 1, 11, 9)
        for earlier in chunks[:number]:
            sink.add(earlier)
        for offset in range(len(chunk)):
            for bit in range(8):
                flipped = bytearray(chunk)
                flipped[offset] ^= 1 << bit
                with pytest.raises(ProtocolError):
                    sink.add(bytes(flipped))
        assert sink.add(chunk)


def test_rows_of_another_moment_than_the_head_says_are_refused() -> None:
    source = SnapshotSource(filled(MemoryStore()), 11, STATE)
    chunks = chunks_of(source)
    sink = SnapshotSink(MemoryStore(), 1, 11, 9)
    sink.add(sealed(chunks[0][4:25], chunks[0][25:].replace(b'_index":70', b'_index":71')))
    for chunk in chunks[1:-1]:
        sink.add(chunk)
    with pytest.raises(ProtocolError, match="as of entry 70 of term 8, its head says 71"):
        sink.add(chunks[-1])


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"x" * 10,
        b"x" * 200_000,
        Cursor(number=1 << 62).encode(),
        Cursor(number=1, rows=1 << 62).encode(),
        Cursor(number=1, offset=1).encode()[:-1],
    ],
)
def test_malformed_cursors(data: bytes) -> None:
    with pytest.raises(ProtocolError, match="cursor"):
        Cursor.decode(data)


def test_a_cursor_can_stand_behind_a_long_key_of_a_program() -> None:
    cursor = Cursor(last_key=bytes(3 * limits.KEY_SIZE_BYTES))
    assert Cursor.decode(cursor.encode()) == cursor


def test_what_waits_in_the_overlay_is_part_of_the_snapshot() -> None:
    store = MemoryStore()
    rows = filled(store)
    rows.put(layout.meta_key(3, b"new"), b"row")
    rows.set_applied(INDEX + 1, TERM, 124)
    source = SnapshotSource(rows, 11, STATE)
    assert source.head.base_index == INDEX + 1
    assert rows.pending == 0


class Stalling(MemoryStore):
    """A store that stalls at every other write."""

    stalls = False

    def write(
        self,
        rows: dict[bytes, bytes | None],
        ranges: Any = (),
    ) -> None:
        self.stalls = not self.stalls
        if self.stalls:
            raise StoreStalled("test")
        super().write(rows, ranges)


def test_a_stalled_store_takes_the_same_chunk_later() -> None:
    source_store = MemoryStore()
    source = SnapshotSource(filled(source_store), 11, STATE)
    target = Stalling()
    sink = SnapshotSink(target, 1, 11, 9)
    stalls = 0
    for chunk in chunks_of(source):
        try:
            sink.add(chunk)
        except StoreStalled:
            stalls += 1
            assert sink.add(chunk)
    assert stalls == 3
    assert sink.complete
    assert contents(target, 9) == contents(source_store, 3)


LIMIT_BYTES = 10_000


@pytest.fixture
def splitting(store: StateStore, monkeypatch: pytest.MonkeyPatch) -> SnapshotSource:
    """A source whose first and last rows, and two in a row, are too large for a chunk."""
    monkeypatch.setattr(limits, "SNAPSHOT_CHUNK_LIMIT_BYTES", LIMIT_BYTES)
    rng, rows = random.Random(1), ReplicaRows(store, 3)
    rows.set_meta(b"a", rng.randbytes(2 * LIMIT_BYTES))
    for number, size_bytes in enumerate((9, LIMIT_BYTES - 50, 9, 25_000, 12_000, 9, 30_000)):
        rows.put(layout.prefix(3, layout.DATA) + b"%d" % number, rng.randbytes(size_bytes))
    rows.set_applied(INDEX, TERM, 123)
    return SnapshotSource(rows, 11, STATE, chunk_bytes=4000)


@pytest.mark.parametrize("seed", range(4))
def test_split_rows_arrive_whole_through_losses_and_stalls(
    store: StateStore, splitting: SnapshotSource, seed: int
) -> None:
    rng, target, expected = random.Random(seed), Stalling(), contents(store, 3)
    sink = SnapshotSink(target, 1, 11, 9)
    while not sink.complete:
        in_flight = [splitting.advance(always) for _ in range(rng.randint(1, 12))]
        with suppress(StoreStalled):
            for chunk in filter(None, in_flight[: rng.randint(1, 3)]):
                assert sink.add(chunk)
        assert contents(target, 9).items() <= expected.items()
        splitting.resume(Cursor.decode(sink.cursor.encode()))
    assert contents(target, 9) == expected


def test_parts_that_do_not_fit_are_refused_and_change_nothing(
    store: StateStore, splitting: SnapshotSource
) -> None:
    head, first, second, *rest = chunks_of(splitting)
    sink = SnapshotSink(store, 1, 11, 9)
    assert sink.add(head) and sink.add(first)
    before = sink.cursor
    for chunk, why in (
        (changed(second, 33, "<Q", 3999), "bytes 3999 to 7999 of 20010, 4000 are here"),
        (changed(second, 25, "<Q", 7999), "bytes 4000 to 8000 of 7999"),
        (changed(second, 25, "<Q", 8000), "a row of 2 and 20000 bytes"),
        (sealed(second[4:25], second[25:41]), "bytes 4000 to 4000"),
        (sealed(second[4:25], b"short"), "a part of 5 bytes"),
        (changed(second, 24, "<B", snapshots.ROWS), "expected the next part"),
        (changed(rest[-1], 16, "<Q", 2), "expected the next part"),
    ):
        with pytest.raises(ProtocolError, match=why):
            sink.add(chunk)
        assert sink.cursor == before
    assert all(map(sink.add, (second, *rest)))
    assert contents(store, 9) == contents(store, 3)


@pytest.mark.parametrize("more_bytes", [0, 1])
def test_a_row_is_split_only_if_earlier_releases_would_refuse_its_chunk(
    monkeypatch: pytest.MonkeyPatch, more_bytes: int
) -> None:
    rows = filled(MemoryStore())
    whole = chunks_of(SnapshotSource(rows, 11, STATE))
    monkeypatch.setattr(limits, "SNAPSHOT_CHUNK_LIMIT_BYTES", max(map(len, whole)) - more_bytes)
    chunks = chunks_of(SnapshotSource(rows, 11, STATE))
    assert any(it[24] == snapshots.PART for it in chunks) == bool(more_bytes)
    assert (chunks == whole) == (not more_bytes)


def without_orphans(store: StateStore, named: set[int]) -> int:
    """Delete all orphans, as a node does when it starts; return the next free generation."""
    unnamed, free = orphans(store, named)
    for generation in unnamed:
        delete_generation(store, generation)
    return free


def test_generations_that_no_group_names_are_removed(store: StateStore) -> None:
    store.write({layout.meta_key(generation, b"x"): b"y" for generation in (0, 1, 2, 7, 2**31)})
    assert generations(store) == [1, 2, 7, 2**31]
    # Deleted rows may be back after a crash: their generation is not used again.
    assert without_orphans(store, {2, 5}) == 2**31 + 1
    assert generations(store) == [2]
    assert store.get(layout.meta_key(0, b"x")) == b"y"
    assert without_orphans(store, {2, 5}) == 6
    assert without_orphans(store, set()) == 3
    assert generations(store) == []
    assert without_orphans(store, set()) == 1


def receiving(store: MemoryStore, log: WriteAheadLog, source: SnapshotSource) -> Iterator[None]:
    """All steps of a receiver, which may crash after each."""
    generation = without_orphans(store, {1})
    yield
    sink = SnapshotSink(store, 1, 11, generation)
    for chunk in chunks_of(source):
        yield
        sink.add(chunk)
    yield
    store.flush()
    yield
    request = log.append([sink.switch(4, HardState(9, 4, 2))])
    yield
    request.file.pwrite(request.data, request.offset)
    yield
    request.file.sync()
    log.on_durable(request.position)
    yield
    delete_generation(store, 1)
    yield
    store.flush()


@pytest.mark.slow
@pytest.mark.parametrize("steps", range(13))
@pytest.mark.parametrize("seed", range(6))
def test_a_crash_at_any_step_leaves_the_old_or_the_new_state(
    new_log: NewLog, steps: int, seed: int
) -> None:
    """Afterwards the transfer can begin again."""
    rng = random.Random(seed * 100 + steps)
    source_store = MemoryStore()
    source = SnapshotSource(filled(source_store, count=60), 11, STATE)
    expected = contents(source_store, 3)
    files, log = new_log(log_options(seed=seed))
    store = MemoryStore()
    own = ReplicaRows(store, 1)
    write(log, entries_item(1, 1, entry_log.encode_entry(1, 0, b"old")))
    own.set_applied(1, 1, 5)
    own.set_meta(b"old", b"state")
    own.write()
    store.flush()
    old = contents(store, 1)
    for _ in islice(receiving(store, log, source), steps + 1):
        pass
    store.crash(rng)
    files.crash(rng)
    again = WriteAheadLog.open(files, log_options(seed=seed + 50))
    state = again.groups[1].state
    rows = ReplicaRows(store, state.generation)
    free = without_orphans(store, {state.generation})
    assert generations(store) == [state.generation]
    index, term, _ = rows.applied()
    again.load(1, index, term)
    if state.generation == 1:
        assert contents(store, 1) == old
        assert steps <= 8
    else:
        assert steps >= 7
        assert contents(store, state.generation) == expected
        assert (state.replica_id, state.base_index, state.base_term) == (4, INDEX, TERM)
        assert again.groups[1].hard_state == HardState(9, 4, INDEX)
        assert (again.groups[1].last_index, index) == (INDEX, INDEX)
    assert free > state.generation
    source.resume(Cursor())
    sink = SnapshotSink(store, 1, 11, free)
    for chunk in chunks_of(source):
        sink.add(chunk)
    assert contents(store, free) == expected


@pytest.mark.slow
def test_the_kinds_are_what_the_documents_say() -> None:
    assert (snapshots.HEAD, snapshots.ROWS, snapshots.END, snapshots.PART) == (1, 2, 3, 4)


@pytest.mark.slow
def test_a_row_that_the_state_machine_cannot_read_is_refused(store: StateStore) -> None:
    rows = filled(store)

    def check(key: bytes, row: bytes) -> None:
        if key[0] == layout.DATA:
            raise ProtocolError("unreadable")

    source = SnapshotSource(rows, 11, STATE)
    sink = SnapshotSink(store, 1, 11, 9, check)
    with pytest.raises(ProtocolError, match="unreadable"):
        while True:
            chunk = source.advance(always)
            if chunk is not None:
                sink.add(chunk)
    assert not sink.complete
    assert not list(store.scan(*layout.kind_range(9, layout.DATA)))
