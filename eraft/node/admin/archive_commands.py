"""The admin commands that the archiver (`eraft archive run`) sends to a node.

LOG reads the applied entries of a group. BASE reads a *base*, which is a snapshot of the group that
later entries build on. Any replica can serve both, not only the leader. With ARCHIVER, the archiver
tells which release of eraft it runs. With ARCHIVED, it reports how far it has come (see
`table/archive_note.py`). `AdminClient` parses these commands, and calls `Archiving`.

A node retains no entry for the archiver, and never waits for it.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any, Final

import orjson

from eraft import limits, schema
from eraft._impl import resp
from eraft.errors import LogCompacted, ProtocolError, StoreStalled
from eraft.node.admin.copy_command import HOSTED, LATE
from eraft.node.node import Node
from eraft.node.replica.read_request import AnsweredRead
from eraft.node.replica.snapshots.sending import SNAPSHOT_SLICE_ROWS
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.table.archive_note import Release
from eraft.node.table.meta_client import OnAnswer
from eraft.node.turn import Job
from eraft.storage import rows as layout
from eraft.storage.snapshots import ROWS_PER_CHECK, SnapshotSource

_NO_LEADER: Final = {"error": "this replica knows no leader"}
_RELEASED: Final = resp.ReplyError(
    b"TRYAGAIN the disk is nearly full, and clients need the space that this base has kept"
)


class Archiving:
    """One connection of an archiver, with the entries and the base that it reads."""

    def __init__(self, node: Node, gone: Callable[[], bool]) -> None:
        self._node = node
        self._gone = gone
        self._source: SnapshotSource | None = None
        self._is_released = False
        """Whether a filling disk has ended the base before it was read in full."""
        self._introduced: Release | None = None

    def introduce(self, protocol: int, version: bytes) -> dict[str, Any]:
        """Answer ARCHIVER. The release applies to each later ARCHIVED of this connection."""
        try:
            self._introduced = Release(protocol, schema.name(version.decode("latin-1"), "version"))
        except ProtocolError as error:
            return {"error": str(error)}
        return {"ok": None}

    def note_progress(self, *numbers: int) -> dict[str, Any]:
        """Answer ARCHIVED. The archiver compares the result with the state that it has stored.

        `numbers` are the arguments of `ArchiveNote.take`, in their order.
        """
        node = self._node
        node.catalog.archive.take(*numbers, release=self._introduced)
        return {
            "table_version": node.table.version,
            "identity": node.catalog.archive.identity,
            "users_revision": node.authenticator.revision,
        }

    def read_log(
        self, gid: int, first: int, answer: OnAnswer, reply: Callable[[list[bytes]], None]
    ) -> None:
        """Call `reply` with a head and the entries from `first` on, or `answer` with an error.

        The replica first obtains a read index. Without that, the archiver could not tell an idle
        group from a replica that is cut off.
        """

        def read(shard: ShardReplica, asked_ms: int) -> dict[str, Any]:
            head = self._head(shard, asked_ms)
            entries = b""
            try:
                entries = _entries(shard, first)
            except LogCompacted:
                head["compacted"] = True
            return {"reply": [orjson.dumps(head), entries]}

        # `read` wraps its result in "reply", to tell it from the errors of `_confirm`.
        self._confirm(gid, read, lambda it: reply(it["reply"]) if "reply" in it else answer(it))

    def begin_base(self, gid: int, answer: OnAnswer) -> None:
        """Take a snapshot of a replica, which contains every write acknowledged before."""

        def take(shard: ShardReplica, asked_ms: int) -> dict[str, Any]:
            self.close()
            snapshot_id = self._node.random.getrandbits(63)
            try:
                self._source = SnapshotSource(shard.rows, snapshot_id, shard.state)
            except StoreStalled as stall:
                return {"error": f"try again: {stall}"}
            self._is_released = False
            # An open snapshot keeps deleted rows on disk. If space runs out, `pins` calls this.
            self._node.pins.add(self._release)
            return {"ok": self._head(shard, asked_ms) | {"id": snapshot_id}}

        self._confirm(gid, take, answer)

    def read_base(self, on_chunk: Callable[[bytes | None], None]) -> None:
        """Call back with the next chunk, or None after the last; ProtocolError without a base."""
        if self._source is None:
            raise ProtocolError("there is no base: BASE gid begins one")
        self._node.turn.start(Job(self._next_chunk(self._source), on_chunk, self._gone))

    def close(self) -> None:
        """Let go of the base."""
        if self._source is not None:
            self._node.pins.discard(self._release)
            self._source.close()
            self._source = None

    def _release(self) -> None:
        """Close the snapshot early, because a filling disk needs the space that it pins."""
        assert self._source is not None, "only a base is pinned"
        self._is_released = True
        self._source.close()

    def _next_chunk(self, source: SnapshotSource) -> Generator[None, None, bytes | None]:
        """Read a slice in each turn until a chunk is complete, and return that chunk.

        After the last chunk the result is None, or an error if the base was released early.
        """
        while not source.finished:
            # The callback lets the source read SNAPSHOT_SLICE_ROWS rows, and then stops it.
            looks = iter(range(1, SNAPSHOT_SLICE_ROWS // ROWS_PER_CHECK))
            if chunk := source.advance(lambda: next(looks, 0) > 0):  # noqa: B023
                return chunk
            yield
        self.close()
        return _RELEASED if self._is_released else None

    def _confirm(
        self, gid: int, read: Callable[[ShardReplica, int], dict[str, Any]], answer: OnAnswer
    ) -> None:
        """Wait for a read index of the group, and then pass the result of `read` to `answer`.

        `read` gets the replica, and the group's time from before the read index was requested.
        """
        node = self._node
        shard = self._node.replicas.get(gid)
        if node.state_machine is not None:
            answer(HOSTED)
        elif not isinstance(shard, ShardReplica):
            answer({"error": f"this node has no replica of group {gid}"})
        else:
            asked_ms = shard.now_ms
            shard.read(
                AnsweredRead(
                    node.turn,
                    lambda: read(shard, asked_ms),
                    answer,
                    rerouted=_NO_LEADER,
                    expired=LATE,
                )
            )

    def _head(self, shard: ShardReplica, asked_ms: int) -> dict[str, Any]:
        """Return the state of the replica, which precedes its entries or its base."""
        rows = shard.rows
        index, _, clock_ms, digest = layout.decode_applied(
            rows.get(layout.applied_key(rows.generation))
        )
        return {
            "store_id": self._node.identity.store_id,
            "replica_id": shard.replica_id,
            "leads": shard.leading,
            # `served` has a byte for each bucket, which is 1 if the group serves it.
            "serves": 1 in shard.state_machine.ownership.served,
            "applied": index,
            "digest": digest,
            "clock_ms": max(asked_ms, clock_ms),
            "offset_ms": shard.clock_offset_ms,
            # The commands that this replica leaves out because of the setting `skip_commands`.
            "skips": shard.applying.skipped(),
            "compacted": False,
        }


def _entries(shard: ShardReplica, first: int) -> bytes:
    """Return the next applied entries, from memory or else from the disk; raises LogCompacted."""
    entries = shard.entries
    last = shard.applied
    if first > last:
        return b""
    if first >= entries.first_index:
        return entries.slice(first, last, limits.ARCHIVE_FETCH_BYTES)[0]
    log = shard.host.journal.log
    last = min(last, entries.base_index)
    return log.read(shard.gid, first, last, limits.ARCHIVE_FETCH_BYTES)[0]
