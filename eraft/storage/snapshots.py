"""Snapshots of one replica's state: cut into chunks by a source, put together by a sink.

`node/replica/snapshots/` uses these to bring a follower up to date, and the archive stores the same
chunks.

A snapshot has all rows of one generation as of one applied index, in key order and without the
generation. The first chunk is the head: the group, its members, and that index. Chunks of rows
follow. The last chunk is the end, with the count and checksum of all rows. Numbers are
little-endian:

    chunk       u32 CRC-32 of the rest, u32 gid, u64 id of the snapshot,
                u64 number of the chunk (0, 1, 2...), u8 kind, body
    HEAD body   the JSON of a `GroupState` with replica id and generation 0, whose base is the
                snapshot's index and term
    ROWS body   for each row u32 length of the key, u32 length of the row, key, row; in all
                limits.SNAPSHOT_CHUNK_BYTES, or one larger row
    PART body   u64 size of a ROWS body, u64 offset in it, its bytes from there on
    END body    u64 rows, u32 CRC-32 of all bodies of rows

A program's row can be too large for a chunk. It is *split*: its ROWS body, which has no other row,
is sent in parts. Both sides hold that one row in memory. The sink writes it with its last part, so
the store never has a part of a row. Releases before `features.SPLIT_ROWS` refuse parts, as they do
a chunk that large.

A `Cursor` is the progress of a sink. Over a new connection the source continues from there, as long
as it is the same snapshot. It is encoded as u64 number of the next chunk, u64 rows so far, u32
CRC-32 so far, last key. Within a split row the top bit of the number is set, and the u64 offset
comes before the key.

*A program* is one with its own state machine (`eraft.host`). An *orphan* is a generation that has
rows in the store, but belongs to no replica.
"""

import struct
import zlib
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from io import BytesIO
from itertools import accumulate
from typing import NamedTuple

import orjson

from eraft import limits, schema
from eraft.errors import (
    ChecksumMismatch,
    FrameTooLarge,
    InvariantViolation,
    ProtocolError,
)
from eraft.storage import rows as layout
from eraft.storage.items import Item, decode_group_state, group_state_item
from eraft.storage.replica_rows import ReplicaRows, StateStore
from eraft.types import GroupState, HardState

HEAD = 1
ROWS = 2
END = 3
PART = 4
ROWS_PER_CHECK = 64
"""After this many rows a source checks whether it may continue."""
PAUSES_PER_CHUNK = 256
"""A source ends a chunk after this many pauses among tombstones, even if the chunk is empty.
Otherwise the sink would hear nothing for so long that it gives up."""

_CHECKSUM = struct.Struct("<I")
_HEADER = struct.Struct("<IIQQB")
_ROW = struct.Struct("<II")
_END = struct.Struct("<QI")
_PART = struct.Struct("<QQ")
_CURSOR = struct.Struct("<QQI")
_OFFSET = struct.Struct("<Q")
_HAS_OFFSET = 1 << 63

Rows = list[tuple[bytes, bytes]]
CheckRow = Callable[[bytes, bytes], None]


@dataclass(slots=True, frozen=True)
class Cursor:
    """The progress of a sink: the next chunk, and a summary of the rows so far."""

    number: int = 0
    rows: int = 0
    checksum: int = 0
    last_key: bytes = b""
    offset: int = 0
    """How many bytes of the next row have arrived, if that row is split."""

    def encode(self) -> bytes:
        """Return the cursor as bytes."""
        flag = _HAS_OFFSET if self.offset else 0
        offset = _OFFSET.pack(self.offset) if self.offset else b""
        return _CURSOR.pack(self.number | flag, self.rows, self.checksum) + offset + self.last_key

    @classmethod
    def decode(cls, data: bytes) -> "Cursor":
        """Return the cursor in `data`; ProtocolError if it is malformed."""
        if not _CURSOR.size <= len(data) <= _CURSOR.size + limits.SNAPSHOT_CHUNK_LIMIT_BYTES:
            raise ProtocolError(f"snapshot: a cursor of {len(data)} bytes")
        flagged, rows, checksum = _CURSOR.unpack_from(data)
        has_offset, number = divmod(flagged, _HAS_OFFSET)
        if max(number, rows) >= limits.COUNT_LIMIT:
            raise ProtocolError(f"snapshot: a cursor at chunk {number}, row {rows}")
        rest = data[_CURSOR.size :]
        if not has_offset:
            return cls(number, rows, checksum, rest)
        (offset,) = schema.unpack(_OFFSET, rest, "snapshot: a cursor's offset", is_head=True)
        return cls(number, rows, checksum, rest[_OFFSET.size :], offset)

    def after(self, body: bytes, keys: list[bytes]) -> "Cursor":
        """Return the cursor after a body of rows with these keys."""
        if not keys:
            return self.after_part(0)
        checksum = zlib.crc32(body, self.checksum)
        return Cursor(self.number + 1, self.rows + len(keys), checksum, keys[-1])

    def after_part(self, size_bytes: int) -> "Cursor":
        """Return the cursor after a chunk that ends no row: a part of a split row, or no data."""
        return replace(self, number=self.number + 1, offset=self.offset + size_bytes)


class _SplitRow(NamedTuple):
    """A row that a source sends in parts."""

    rank: int
    """The number of rows before it."""
    key: bytes
    body: bytes


class SnapshotSource:
    """Reads a replica's present state into chunks, a slice at a time.

    It holds a snapshot of the store until `close`.
    """

    def __init__(
        self,
        rows: ReplicaRows,
        snapshot_id: int,
        state: GroupState,
        chunk_bytes: int = limits.SNAPSHOT_CHUNK_BYTES,
    ) -> None:
        """Take the snapshot.

        Args:
            rows: The replica's rows; unwritten ones are written to the store first.
            snapshot_id: Distinguishes the snapshots of a group; never used again.
            state: The group's state, with the configuration and members as of the last applied
                entry.
            chunk_bytes: Size of the rows at which a chunk ends.

        Raises:
            StoreStalled: the unwritten rows cannot be written now; try again later.
        """
        rows.write()
        self.snapshot_id = snapshot_id
        self.cursor = Cursor()
        """Where the next chunk begins."""
        self.finished = False
        """Whether the end has been returned."""
        self._snapshot = rows.store.sliced_scan(*layout.generation_range(rows.generation))
        self._generation = rows.generation.to_bytes(4, "big")
        self._chunk_bytes = chunk_bytes
        self._rows: Rows = []
        self._split: _SplitRow | None = None
        self._size_bytes = self._pauses = 0
        applied_key = layout.applied_key(rows.generation)
        index, term, _, _ = layout.decode_applied(rows.store.get(applied_key))
        self.head = replace(
            state,
            replica_id=0,
            generation=0,
            hard_state=HardState(),
            base_index=index,
            base_term=term,
        )
        """Group, configuration, members, index and term of the snapshot."""

    @property
    def is_behind_split(self) -> bool:
        """Whether the last chunk has ended a split row, which the next `advance` frees."""
        return self._split is not None and self._split.rank < self.cursor.rows

    def advance(self, more: Callable[[], bool]) -> bytes | None:
        """Return the next chunk; None if it is not complete yet, or after the end.

        Read at most one chunk, and stop earlier once `more` returns False.
        """
        if self.finished:
            return None
        if self.cursor.number == 0:
            self.resume(Cursor(1))
            return self._chunk(0, HEAD, orjson.dumps(self.head))
        # Read further rows, unless the row at the cursor is a split one that is still being sent.
        if self._split is None or self._split.rank != self.cursor.rows:
            self._split = None
            if not self._read(more):
                return None
        number = self.cursor.number
        if self._rows or self._pauses >= PAUSES_PER_CHUNK:
            body = _encode_rows(self._rows)
            self.cursor = self.cursor.after(body, [key for key, _ in self._rows])
            chunk = self._chunk(number, ROWS, body)
        elif self._split is not None:
            chunk = self._chunk(number, PART, self._next_part(self._split))
        else:
            self.finished = True
            end = _END.pack(self.cursor.rows, self.cursor.checksum)
            chunk = self._chunk(number, END, end)
        self._rows = []
        self._size_bytes = self._pauses = 0
        return chunk

    def _read(self, more: Callable[[], bool]) -> bool:
        """Read rows for the next chunk; return whether it is complete."""
        prefix_bytes = len(self._generation)
        for looked, (stored_key, row) in enumerate(self._snapshot, 1):
            # The scan has crossed many deleted rows, and offers a pause.
            if row is None:
                self._pauses += 1
                return self._pauses >= PAUSES_PER_CHUNK
            key = stored_key[prefix_bytes:]
            self._size_bytes += _ROW.size + len(key) + len(row)
            fits = _HEADER.size + self._size_bytes <= limits.SNAPSHOT_CHUNK_LIMIT_BYTES
            # A row that was begun in parts stays split, even if it would now fit into a chunk.
            if not fits or self.cursor.offset:
                rank = self.cursor.rows + len(self._rows)
                self._split = _SplitRow(rank, key, _encode_rows([(key, row)]))
                break
            self._rows.append((key, row))
            if self._size_bytes >= self._chunk_bytes:
                break
            if looked % ROWS_PER_CHECK == 0 and not more():
                return False
        return True

    def _next_part(self, split: _SplitRow) -> bytes:
        """Return the body of the part at the cursor, and advance the cursor past that part."""
        cursor = self.cursor
        size_bytes = len(split.body)
        part = split.body[cursor.offset : cursor.offset + self._chunk_bytes]
        if cursor.offset + len(part) < size_bytes:
            self.cursor = cursor.after_part(len(part))
        else:
            # This is the last part. `resume` also puts the scan behind the split row.
            self.resume(cursor.after(split.body, [split.key]))
        return _PART.pack(size_bytes, cursor.offset) + part

    def resume(self, cursor: Cursor) -> None:
        """Continue from the sink's cursor."""
        if cursor == self.cursor and not self.finished:
            # The sink has only asked again. A seek would cross the same tombstones once more.
            return
        self.cursor = cursor
        self.finished = False
        self._rows = []
        self._size_bytes = 0
        # Begin after the last key: at its successor in byte order.
        start = cursor.last_key + b"\0" if cursor.last_key else b""
        self._snapshot.seek(self._generation + start)

    def close(self) -> None:
        """Release the store's snapshot."""
        self.finished = True
        self._rows = []
        self._split = None
        self._snapshot.close()

    def _chunk(self, number: int, kind: int, body: bytes) -> bytes:
        rest = _HEADER.pack(0, self.head.gid, self.snapshot_id, number, kind)[4:] + body
        return _CHECKSUM.pack(zlib.crc32(rest)) + rest


class SnapshotSink:
    """Checks the chunks of one snapshot and writes their rows into a fresh generation.

    These rows are unused until the replica's state in the log names their generation. So once the
    sink is `complete`, flush the store, then make the item of `switch` durable. After a crash
    before that the generation is an orphan.
    """

    def __init__(
        self,
        store: StateStore,
        gid: int,
        snapshot_id: int,
        generation: int,
        check: CheckRow = lambda key, row: None,
    ) -> None:
        """Begin with nothing; no row of `generation` may ever have been written.

        `check` gets the key, from the kind on, and the value of each row. It raises ProtocolError
        for a row that the state machine could not read.
        """
        self.gid = gid
        self.snapshot_id = snapshot_id
        self.generation = generation
        self.cursor = Cursor()
        """Where the source has to continue over a new connection."""
        self.head: GroupState | None = None
        """The head of the snapshot, None before the first chunk."""
        self.complete = False
        """Whether all rows are written to the store; they are not flushed yet."""
        self._store = store
        self._prefix = generation.to_bytes(4, "big")
        self._applied: bytes | None = None
        self._check = check
        self._parts = BytesIO()

    def add(self, chunk: bytes) -> bool:
        """Add the next chunk; return False if it was added before.

        Its rows are written at once, so memory is bounded by the size of a chunk, or of one row.

        Raises:
            StoreStalled: nothing was added; add the same chunk again later.
            ChecksumMismatch: the chunk is damaged or, at the end, the rows as a whole.
            FrameTooLarge: it is larger than a chunk can be.
            ProtocolError: it is of another group or snapshot, not the next one, or malformed.
                Nothing was added.
        """
        where = f"snapshot {self.snapshot_id} of group {self.gid}"
        if len(chunk) > limits.SNAPSHOT_CHUNK_LIMIT_BYTES:
            raise FrameTooLarge(f"{where}: a chunk of {len(chunk)} bytes")
        header = schema.unpack(_HEADER, chunk, f"{where}: a chunk", is_head=True)
        checksum, gid, snapshot_id, number, kind = header
        if checksum != zlib.crc32(memoryview(chunk)[_CHECKSUM.size :]):
            raise ChecksumMismatch(f"{where}: damaged chunk")
        if gid != self.gid:
            raise ProtocolError(f"{where}: a chunk of group {gid}")
        if snapshot_id != self.snapshot_id:
            raise ProtocolError(f"{where}: a chunk of snapshot {snapshot_id}")
        where = f"{where}, chunk {number}"
        if number < self.cursor.number:
            return False
        if number > self.cursor.number or self.complete:
            raise ProtocolError(f"{where}: expected chunk {self.cursor.number}")
        if (kind == HEAD) != (number == 0) or kind not in (HEAD, ROWS, PART, END):
            raise ProtocolError(f"{where}: unexpected kind {kind}")
        body = chunk[_HEADER.size :]
        # Only an empty chunk may come between the parts of a row: see PAUSES_PER_CHUNK.
        if self.cursor.offset and kind != PART and body:
            raise ProtocolError(f"{where}: expected the next part of a row")
        if kind == ROWS:
            self._take_rows(body, where)
        elif kind == PART:
            self._take_part(body, where)
        elif kind == HEAD:
            self._take_head(body, where)
        else:
            self._take_end(body, where)
        return True

    def switch(self, replica_id: int, hard_state: HardState) -> Item:
        """Return the item that makes the snapshot the replica's state, in place of its log.

        Make it durable only after the store was flushed.

        Args:
            replica_id: The replica on this node.
            hard_state: The replica's present hard state. Its term and vote stay; the commit index
                is raised to that of the snapshot.
        """
        if not self.complete or self.head is None:
            raise InvariantViolation(
                f"snapshot of group {self.gid}: it is not complete and cannot be installed"
            )
        index = self.head.base_index
        state = replace(
            self.head,
            replica_id=replica_id,
            generation=self.generation,
            hard_state=replace(hard_state, commit=max(hard_state.commit, index)),
        )
        return group_state_item(state)

    def _take_head(self, body: bytes, where: str) -> None:
        head = decode_group_state(body)
        if head.gid != self.gid:
            raise ProtocolError(f"{where}: its head is that of group {head.gid}")
        if head.quarantined:
            raise ProtocolError(f"{where}: its replica is quarantined: {head.quarantined[:200]}")
        conf = head.conf
        numbers = [head.base_index, head.base_term, *conf.voters, *conf.learners, *conf.outgoing]
        numbers += conf.learners_next
        for member in head.members:
            numbers += (member.replica_id, member.node_id)
        counts = (type(it) is int and 0 <= it < limits.COUNT_LIMIT for it in numbers)
        if not conf.voters or not all(counts):
            raise ProtocolError(f"{where}: its head has no voters, or numbers out of range")
        self.head = head
        self.cursor = Cursor(1)

    def _take_rows(self, body: bytes, where: str) -> None:
        rows = _decode_rows(body, where)
        last_key = self.cursor.last_key
        for key, row in rows:
            if key <= last_key or key[0] not in layout.KINDS:
                raise ProtocolError(f"{where}: key {key[:40]!r} follows {last_key[:40]!r}")
            last_key = key
            self._check(key, row)
        prefix = self._prefix
        self._store.write({prefix + key: row for key, row in rows})
        # Keep the row with the applied index, which `_take_end` compares with the head.
        applied_key = layout.applied_key(self.generation)[len(prefix) :]
        for key, row in rows:
            if key == applied_key:
                self._applied = row
        self.cursor = self.cursor.after(body, [key for key, _ in rows])

    def _take_part(self, body: bytes, where: str) -> None:
        size_bytes, offset = schema.unpack(_PART, body, f"{where}: a part", is_head=True)
        part = body[_PART.size :]
        end = offset + len(part)
        if offset != self.cursor.offset or not offset < end <= size_bytes:
            raise ProtocolError(
                f"{where}: bytes {offset} to {end} of {size_bytes}, {self.cursor.offset} are here"
            )
        # The last part is added again if the store has refused its row.
        self._parts.truncate(offset)
        self._parts.seek(offset)
        self._parts.write(part)
        if end < size_bytes:
            self.cursor = self.cursor.after_part(len(part))
        else:
            self._take_rows(self._parts.getvalue(), where)
            self._parts = BytesIO()

    def _take_end(self, body: bytes, where: str) -> None:
        rows, checksum = schema.unpack(_END, body, f"{where}: an end")
        if rows != self.cursor.rows:
            raise ProtocolError(f"{where}: {rows} rows were sent, {self.cursor.rows} are here")
        if checksum != self.cursor.checksum:
            raise ChecksumMismatch(f"{where}: the rows are not those that were read")
        head = self.head
        if head is None:
            raise InvariantViolation(f"a snapshot begins with its head: {where}")
        try:
            index, term, _, _ = layout.decode_applied(self._applied)
        except struct.error:
            raise ProtocolError(f"{where}: its applied index is malformed") from None
        if (index, term) != (head.base_index, head.base_term):
            raise ProtocolError(
                f"{where}: its rows are as of entry {index} of term {term}, its head says "
                f"{head.base_index} of term {head.base_term}"
            )
        self.cursor = replace(self.cursor, number=self.cursor.number + 1)
        self.complete = True


def fills_chunk(rows: Iterable[tuple[bytes, bytes]]) -> bool:
    """Return whether these rows of the store are enough for a source to end a chunk."""
    sizes = (_ROW.size + len(key) - layout.GENERATION_BYTES + len(row) for key, row in rows)
    return any(it >= limits.SNAPSHOT_CHUNK_BYTES for it in accumulate(sizes))


def generations(store: StateStore) -> list[int]:
    """Return all generations that have rows in the store, without the node's own, 0."""
    found: list[int] = []
    start = layout.generation_range(1)[0]
    while True:
        scan = store.scan(start, b"\xff" * 5)
        key = next((key for key, _ in scan), None)
        scan.close()
        if key is None:
            return found
        found.append(int.from_bytes(key[:4], "big"))
        start = layout.generation_range(found[-1])[1]


def delete_generation(store: StateStore, generation: int) -> None:
    """Delete all rows of a generation that is no longer in use.

    Raises:
        StoreStalled: nothing was deleted; try again later.
    """
    store.write({}, [layout.generation_range(generation)])


def orphans(store: StateStore, named: set[int]) -> tuple[list[int], int]:
    """Return the generations to delete when the node starts, and the next free generation.

    Generations not in `named`, those of the groups' states, are orphans. The free one is above all
    that were found: after a crash deleted rows may be back, and then must not be in another
    replica's generation.
    """
    found = generations(store)
    unnamed = [generation for generation in found if generation not in named]
    return unnamed, max([layout.NODE_GENERATION, *found, *named]) + 1


def _encode_rows(rows: Rows) -> bytes:
    parts: list[bytes] = []
    for key, row in rows:
        parts += (_ROW.pack(len(key), len(row)), key, row)
    return b"".join(parts)


def _decode_rows(body: bytes, where: str) -> Rows:
    rows: Rows = []
    offset = 0
    while offset < len(body):
        if offset + _ROW.size > len(body):
            raise ProtocolError(f"{where}: cut in the lengths of a row")
        key_bytes, row_bytes = _ROW.unpack_from(body, offset)
        middle = offset + _ROW.size + key_bytes
        end = middle + row_bytes
        if not key_bytes or end > len(body):
            raise ProtocolError(f"{where}: a row of {key_bytes} and {row_bytes} bytes")
        rows.append((body[middle - key_bytes : middle], body[middle:end]))
        offset = end
    return rows
