"""The admin command COPY, which streams the keys of a group as Redis commands.

`COPY gid` takes a consistent copy at the group's leader, and each further `COPY` returns the next
commands, which would create these keys again. With `DELETIONS`, the commands delete the keys
instead. `AdminClient` parses the command, and the backup tools (`tools/backup/`) send it.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any

from eraft.databases import BUCKET_OF, BY_BUCKET
from eraft.errors import ProtocolError, StoreStalled
from eraft.node.node import Node
from eraft.node.replica.read_request import AnsweredRead
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.table.meta_client import OnAnswer
from eraft.node.turn import Job
from eraft.shardkv.key_copy import KeyCopy
from eraft.types import BUCKETS

HOSTED = {"error": "this node runs a program's own state machine, and has no Redis keys"}
LATE = {"error": "the group did not confirm the read in time"}
_DEPOSED = {"error": "this node leads the group no longer"}


class Copying:
    """The copy that one operator's connection reads."""

    def __init__(self, node: Node, gone: Callable[[], bool]) -> None:
        self._node = node
        self._gone = gone
        self._copy: KeyCopy | None = None

    def begin(
        self, gid: int, answer: OnAnswer, *, as_deletions: bool = False, database: int | None = None
    ) -> None:
        """Take a copy of a group that this node leads. It has every write acknowledged before."""
        if self._node.state_machine is not None:
            answer(HOSTED)
            return
        shard = self._node.replicas.get(gid)
        if not isinstance(shard, ShardReplica) or not shard.serving:
            answer({"error": f"this node does not lead group {gid}"})
            return

        def take() -> dict[str, Any]:
            self.close()
            return self._take(shard, as_deletions, database)

        shard.read(AnsweredRead(self._node.turn, take, answer, rerouted=_DEPOSED, expired=LATE))

    def _take(
        self, shard: ShardReplica, as_deletions: bool, database: int | None
    ) -> dict[str, Any]:
        """Open the copy of all served buckets, or of one database; return the answer to COPY."""
        machine = shard.state_machine
        ownership = shard.state_machine.ownership
        # This has one byte for each bucket, which is 1 if the bucket is to be copied.
        buckets = bytearray(ownership.served)
        if database is not None:
            if not buckets[BUCKET_OF[database]]:
                return {"error": f"group {shard.gid} does not serve database {database}"}
            buckets = bytearray(BUCKETS)
            buckets[BUCKET_OF[database]] = 1
        # A database is *fenced* while it is being restored.
        if ownership.fenced and not as_deletions:
            number = BY_BUCKET[min(ownership.fenced)]
            return {"error": f"database {number} is half restored: finish or abandon that restore"}
        if shard.rows.partial:
            return {"error": "try again: an entry is partly applied"}
        # The scan is faster once the overlay is written to the store, but works without that too.
        with suppress(StoreStalled):
            shard.rows.write()
        offset_ms = shard.clock_offset_ms
        self._copy = KeyCopy(machine, bytes(buckets), offset_ms, as_deletions=as_deletions)
        # An open copy keeps deleted rows on disk. If space runs out, `pins` closes it.
        self._node.pins.add(self._copy.close)
        index, term, _ = shard.rows.applied()
        head = {"gid": shard.gid, "index": index, "term": term, "clock_ms": machine.clock_ms}
        return {"ok": head | {"buckets": [[*it] for it in ownership.served_runs]}}

    def read_next(self, on_data: Callable[[bytes | int], None]) -> None:
        """Call `on_data` with the next commands, or after the last with the number of keys.

        Raises ProtocolError if no copy was begun.
        """
        if self._copy is None:
            raise ProtocolError("there is no copy: COPY gid begins one")
        self._node.turn.start(Job(self._copy.read(), on_data, self._gone))

    def close(self) -> None:
        """Let go of the copy."""
        if self._copy is not None:
            self._node.pins.discard(self._copy.close)
            self._copy.close()
            self._copy = None
