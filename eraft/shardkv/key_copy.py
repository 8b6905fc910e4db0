"""A consistent copy of the keys of a group, as commands that recreate them.

Backups get their data from here, through `node/admin/copy_command.py`. The archive uses the same
class for a state that it has replayed. The copy reads from a snapshot, a chunk at a time, so the
group goes on serving meanwhile.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from contextlib import ExitStack, closing
from math import inf
from typing import Final

from eraft import limits
from eraft._impl import resp, tree
from eraft._impl import row_codec as codec
from eraft.shardkv.errors import error
from eraft.shardkv.fiber import Steps
from eraft.shardkv.handlers import WRITES
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.shardkv.tickets import returns
from eraft.shardkv.types import row_commands
from eraft.shardkv.types.elements import FORMS
from eraft.shardkv.types.keyspace import Data, View
from eraft.shardkv.types.pieces import Cutter
from eraft.shardkv.types.value_types import TreeType, type_of
from eraft.storage import rows as layout
from eraft.storage.replica_rows import MergedScan

# One turn reads at most this many rows, or this many elements of collections.
COPY_SLICE_ROWS = 128
_SHOWN_BYTES: Final = 60
_DAMAGED: Final = (
    b"the key %b has lost elements, as its group was recovered while it moved: delete it"
)
_RELEASED: Final = resp.ReplyError(
    b"TRYAGAIN the disk is nearly full, and clients need the space that this copy has kept: "
    b"let the workers drain more first, or stop them for the time of the copy"
)


class KeyCopy:
    """A snapshot of the keys of some buckets. It keeps disk space in use until `close`.

    A popped element that is still in its ticket appears in the copy as if it had not been popped,
    because no worker is known to have it yet.
    """

    def __init__(
        self,
        machine: ShardStateMachine,
        buckets: bytes,
        offset_ms: int,
        *,
        as_deletions: bool = False,
    ) -> None:
        """Take a snapshot, between two entries.

        Args:
            machine: The state machine of the group.
            buckets: 1 for each bucket to copy, otherwise 0.
            offset_ms: How far the group's clock is ahead of the wall clocks. It is subtracted from
                the expiry times, so that the copy fits any other database.
            as_deletions: Whether to return a DEL for each key instead of its value.
        """
        rows = machine.rows
        # Without any bucket, both searches give -1. The scan then covers only bucket 0, and
        # `_is_copied` drops its keys.
        first = max(buckets.find(1), 0)
        last = buckets.rfind(1)
        self._buckets = buckets
        self._offset_ms = offset_ms
        self._as_deletions = as_deletions
        self._keys = self._elements = 0
        self._index, _, _ = rows.applied()
        self._clock_ms = machine.clock_ms
        self._popped = machine.tickets.popped(buckets)
        self._range = layout.bucket_range(rows.generation, layout.DATA, first, max(last, first))
        with ExitStack() as stack:
            self._scan = stack.enter_context(closing(rows.sliced_scan(*self._range)))
            self._rows = stack.enter_context(rows.frozen())
            """The rows at the moment of the scan. What is written to them stays in memory."""
            self._snapshots = stack.pop_all()
        self._commands = self._read_keys()
        self._error: bytes | None = None

    def read(self) -> Generator[None, None, bytes | int]:
        """Read the next chunk, and yield wherever a turn should end.

        The result is a chunk of encoded commands, or an error reply if the copy has failed. After
        the last chunk, it is the number of the keys that were copied.
        """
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
        yield from self._return_popped()
        # The scan began before the popped elements were put back, so merge those changes into it.
        changed = codec.sorted_rows(self._rows.rows, *self._range)
        scan = MergedScan(self._scan, self._scan.close, *changed, ())
        for number, (row_key, row) in enumerate(scan, 1):
            # A row of None is no key. It is a point at which the scan offers to pause.
            if row is None or not number % COPY_SLICE_ROWS:
                yield None
            if row is None or not self._is_copied(row_key, row):
                continue
            self._keys += 1
            key = row_key[layout.NAME_OFFSET :]
            value_type = type_of(row[0])
            if self._as_deletions:
                yield row_commands.encode([b"DEL", key])
            elif not isinstance(value_type, TreeType):
                yield row_commands.for_backup(key, row)
            else:
                try:
                    yield from self._read_collection(row_key, Cutter(key, value_type))
                except tree.DamagedTree:
                    self._error = error(_DAMAGED % repr(key[:_SHOWN_BYTES]).encode())
                    return

    def _return_popped(self) -> Steps:
        """Put the elements of tickets back into their keys, in the snapshot alone."""
        data = Data(self._rows)
        data.begin(self._index, self._clock_ms)

        def run(args: list[bytes]) -> Steps:
            yield
            # Without a limit, the command cannot raise `TurnOver` to ask for a fiber.
            data.limit_work(inf)
            return WRITES[args[0]](data, args, codec.data_key(data.prefix, args[1]))

        for popped in self._popped:
            if (found := popped.to_return()) is not None:
                yield from returns.put_back(data, found, popped.expiry_ms, run)

    def _is_copied(self, row_key: bytes, row: bytes) -> bool:
        _, _, expiry_ms = codec.decode_header(row)
        is_expired = 0 < expiry_ms <= self._clock_ms
        return bool(self._buckets[layout.bucket_in(row_key)]) and not is_expired

    def _read_collection(self, row_key: bytes, cutter: Cutter) -> Iterator[bytes | None]:
        """Yield the ERAFT.FILL commands that rebuild a collection, and None where a turn ends.

        The `form` of its type reads the elements, and `cutter` groups them into pieces, each of
        which fits one command.
        """
        form = FORMS[cutter.type]
        # The clock is 0, so expired fields are copied too. A hash may have no other fields, and it
        # has already been counted as a key.
        collection = form.kind.open(View(self._rows, 0, 0), row_key)
        for element in form.read(collection):
            if piece := cutter.add(element):
                yield row_commands.encode(piece.command())
            self._elements += 1
            if not self._elements % COPY_SLICE_ROWS:
                yield None
        yield row_commands.encode(cutter.finish(collection.root.expiry_ms).command())
