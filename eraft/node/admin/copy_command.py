"""COPY: a consistent copy of all keys of a group, as commands that make them anew."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, closing, suppress
from typing import Any

from eraft import limits
from eraft._impl import resp, tree
from eraft._impl import row_codec as codec
from eraft.errors import ProtocolError, StoreStalled
from eraft.node.node import Node
from eraft.node.replica.read_request import AnsweredRead
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.table.meta_client import OnAnswer
from eraft.node.turn import Job
from eraft.shardkv.errors import error
from eraft.shardkv.types import row_commands
from eraft.shardkv.types.elements import FORMS
from eraft.shardkv.types.keyspace import View
from eraft.shardkv.types.pieces import Cutter
from eraft.shardkv.types.value_types import TreeType, type_of
from eraft.storage import rows as layout

COPY_SLICE_ROWS = 128  # or elements, that a turn reads
_BUCKET = slice(layout.PREFIX_BYTES, layout.PREFIX_BYTES + 2)
_SHOWN_BYTES = 60
_DAMAGED = b"the key %b has lost elements, as its group was recovered while it moved: delete it"
_DEPOSED = {"error": "this node leads the group no longer"}
_LATE = {"error": "the group did not confirm the read in time"}
_RELEASED = resp.ReplyError(
    b"TRYAGAIN the disk is nearly full, and clients need the space that this copy has kept: "
    b"let the workers drain more first, or stop them for the time of the copy"
)


class Copy:
    """The keys that a group serves when this is made. Until `close` they cost disk space."""

    def __init__(self, shard: ShardReplica) -> None:
        if shard.rows.partial:
            raise StoreStalled("an entry is partly applied")
        with suppress(StoreStalled):  # a scan is only faster without an overlay
            shard.rows.write()
        ownership = shard.state_machine.ownership
        index, term = shard.rows.applied()[:2]
        self._keys = self._elements = 0
        self._clock_ms = shard.state_machine.clock_ms
        self._offset_ms = shard.clock_offset_ms
        """The copy has expiry times by the wall clocks, as any other database takes them."""
        self._served = bytes(ownership.served)
        generation = shard.rows.generation
        with ExitStack() as stack:
            scan = shard.rows.sliced_scan(*layout.kind_range(generation, layout.DATA))
            self._scan = stack.enter_context(closing(scan))
            self._rows = stack.enter_context(shard.rows.frozen())
            """The rows at the moment of the scan, for the pages of collections."""
            self._snapshots = stack.pop_all()
        self._commands = self._read_keys()
        self._error: bytes | None = None
        self.head = {
            "gid": shard.gid,
            "index": index,
            "term": term,
            "clock_ms": self._clock_ms,
            "buckets": [[first, last] for first, last in ownership.served_runs],
        }
        """The copied group."""

    def read(self) -> Generator[None, None, bytes | int]:
        """Return the next commands, at the end the number of all keys, or an error reply."""
        parts: list[bytes] = []
        size_bytes = 0
        for command in self._commands:
            if command is None:
                yield
                continue
            parts.append(command)
            size_bytes += len(command)
            if size_bytes >= limits.COPY_CHUNK_BYTES:
                break
        if self._error is not None:
            return self._error
        return row_commands.shifted(b"".join(parts), -self._offset_ms) if parts else self._keys

    def close(self) -> None:
        """Release the snapshots. A read that is under way or follows gets an error."""
        self._error = _RELEASED
        self._commands.close()
        self._snapshots.close()

    def _read_keys(self) -> Generator[bytes | None, None, None]:
        """Yield all commands, and None where a turn ends."""
        for number, (row_key, row) in enumerate(self._scan, 1):
            if row is None or not number % COPY_SLICE_ROWS:
                yield None
            if row is None or not self._is_copied(row_key, row):
                continue
            self._keys += 1
            key, value_type = row_key[layout.NAME_OFFSET :], type_of(row[0])
            if not isinstance(value_type, TreeType):
                yield row_commands.for_backup(key, row)
                continue
            try:
                yield from self._read_collection(row_key, Cutter(key, value_type))
            except tree.DamagedTree:
                self._error = error(_DAMAGED % repr(key[:_SHOWN_BYTES]).encode())
                return

    def _is_copied(self, row_key: bytes, row: bytes) -> bool:
        is_expired = 0 < codec.decode_header(row)[2] <= self._clock_ms
        return bool(self._served[int.from_bytes(row_key[_BUCKET], "big")]) and not is_expired

    def _read_collection(self, row_key: bytes, cutter: Cutter) -> Iterator[bytes | None]:
        form = FORMS[cutter.type]
        # With the fields that have expired: a hash may have no others, and is counted already.
        collection = form.kind.open(View(self._rows, 0, 0), row_key)
        for element in form.read(collection):
            if piece := cutter.add(element):
                yield row_commands.encode(piece.command())
            self._elements += 1
            if not self._elements % COPY_SLICE_ROWS:
                yield None
        yield row_commands.encode(cutter.finish(collection.root.expiry_ms).command())


class Copying:
    """The copy that one operator's connection reads."""

    def __init__(self, node: Node, gone: Callable[[], bool]) -> None:
        self._node = node
        self._gone = gone
        self._copy: Copy | None = None

    def begin(self, gid: int, answer: OnAnswer) -> None:
        """Take a copy of a group that this node leads, with all that was acknowledged before."""
        if self._node.state_machine is not None:
            answer({"error": "this node runs a program's own state machine, and has no Redis keys"})
            return
        shard = self._node.replicas.get(gid)
        if not isinstance(shard, ShardReplica) or not shard.serving:
            answer({"error": f"this node does not lead group {gid}"})
            return

        def take() -> dict[str, Any]:
            self.close()
            try:
                self._copy = Copy(shard)
            except StoreStalled as stall:
                return {"error": f"try again: {stall}"}
            self._node.pins.add(self._copy.close)
            return {"ok": self._copy.head}

        shard.read(AnsweredRead(self._node.turn, take, answer, rerouted=_DEPOSED, expired=_LATE))

    def read_next(self, on_data: Callable[[bytes | int], None]) -> None:
        """Call `on_data` with the next commands; ProtocolError if no copy was begun."""
        if self._copy is None:
            raise ProtocolError("there is no copy: COPY gid begins one")
        self._node.turn.start(Job(self._copy.read(), on_data, self._gone))

    def close(self) -> None:
        """Let go of the copy."""
        if self._copy is not None:
            self._node.pins.discard(self._copy.close)
            self._copy.close()
            self._copy = None
