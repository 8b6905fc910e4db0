"""A data group of two replicas that lag, crash and catch up, without consensus."""

import random
from collections.abc import Sequence
from functools import partial
from typing import Any

from eraft import limits
from eraft._impl import resp
from eraft.errors import StoreStalled
from eraft.shardkv.row_checks import check_row
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.storage.replica_rows import MemoryStore, ReplicaRows
from eraft.storage.snapshots import SnapshotSink, SnapshotSource, delete_generation
from eraft.types import ConfState, GroupState
from tests.shardkv.group import encode, read

STATE = GroupState(1, 1, 1, ConfState((1, 2)))


class Replica:
    """Applies a log that another one may have applied further."""

    def __init__(self, log: list[bytes]) -> None:
        self.log = log
        self.store = MemoryStore()
        self.generation = 1
        self._open()

    def _open(self) -> None:
        self.rows = ReplicaRows(self.store, self.generation)
        self.state_machine = ShardStateMachine(self.rows)
        self.applied = self.rows.applied()[0]

    def apply(self, work_bytes: int = limits.APPLY_WORK_BYTES) -> list[Any]:
        """Apply the next entry in slices of that much work, and return its replies."""
        rows, state_machine = self.rows, self.state_machine
        replies: list[Any] = []
        state_machine.begin(self.applied + 1, self.log[self.applied])
        while not state_machine.execute(replies, work_bytes):
            rows.partial = True
            try:
                rows.write()
                raise AssertionError("half an entry was written")
            except StoreStalled:
                pass
        rows.partial = False
        self.applied += 1
        rows.set_applied(self.applied, 1, state_machine.clock_ms)
        return replies

    def catch_up(self, index: int) -> None:
        while self.applied < index:
            self.apply()

    def crash(self, seed: int) -> None:
        self.store.crash(random.Random(seed))
        self._open()

    def install(self, other: "Replica") -> None:
        """Replace the state by a snapshot of the other replica's."""
        source = SnapshotSource(other.rows, 7, STATE, chunk_bytes=100)
        sink = SnapshotSink(self.store, 1, 7, self.generation + 1, check_row)
        while not sink.complete:
            chunk = source.advance(lambda: True)
            assert chunk is not None
            sink.add(chunk)
        source.close()
        self.store.flush()
        delete_generation(self.store, self.generation)
        self.generation += 1
        self._open()


class Replicated:
    """The group. `leader` is the number of the replica that answers."""

    def __init__(self, own: Sequence[bytes] | None) -> None:
        self.log: list[bytes] = []
        self.replicas = [Replica(self.log), Replica(self.log)]
        self.leader = 0
        self.now_ms = 1
        if own is not None:
            assert self.entry(own) == [resp.OK]

    @property
    def led(self) -> Replica:
        """The leader, which has applied everything."""
        replica = self.replicas[self.leader]
        replica.catch_up(len(self.log))
        return replica

    def entry(self, *commands: Sequence[bytes], work_bytes: int = 1 << 30) -> list[Any]:
        replica = self.led
        self.log.append(encode(self.now_ms, *commands))
        return replica.apply(work_bytes)

    def read(self, *args: bytes) -> Any:
        tick = partial(self.entry, [b"_TICK"])
        return read(self.led.state_machine, list(args), self.now_ms, tick)
