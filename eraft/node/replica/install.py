"""Installation of a snapshot: its validation, and the switch to its generation.

A snapshot arrives in a new generation of rows, beside the replica's present one
(`snapshots/receiving.py`). `Replica.install` then calls `check`, lets the Raft core restore the
snapshot, and calls `begin`. With the core's next output, `persist` writes a log item that names the
new generation. That item is the switch: after a crash before it, the replica still has its old
state.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from eraft.errors import ProtocolError
from eraft.node.replica.replica_host import ReplicaHost
from eraft.raft.confchange import describe
from eraft.storage.replica_rows import ReplicaRows
from eraft.storage.snapshots import SnapshotSink
from eraft.types import GroupState, HardState


@dataclass(slots=True, frozen=True)
class _Switch:
    """A snapshot that the core has restored, but that the log does not name yet."""

    sink: SnapshotSink
    replaced: list[int]
    """The old generations. They are deleted once the switch is durable."""
    on_durable: Callable[[], None]


class Installer:
    """Validates a replica's snapshots, and switches its log to them with the next record."""

    def __init__(self, host: ReplicaHost, gid: int, replica_id: int) -> None:
        self._host = host
        self._gid = gid
        self._replica_id = replica_id
        self._switch: _Switch | None = None

    @property
    def under_way(self) -> bool:
        """Whether the core has taken over a snapshot of which the log does not know yet."""
        return self._switch is not None

    def check(self, sink: SnapshotSink) -> tuple[GroupState, ReplicaRows]:
        """Return the head and the rows of a complete snapshot.

        Raises:
            ProtocolError: the snapshot is inconsistent, or this replica is not among its members.
        """
        head = sink.head
        assert head is not None, "the sink is complete"
        where = (
            f"group {self._gid}, replica {self._replica_id}: snapshot as of entry {head.base_index}"
        )
        rows = self._host.generations.rows(self._gid, sink.generation)
        if self._replica_id not in head.conf.members:
            raise ProtocolError(f"{where}: its members are {describe(head.conf)}")
        if (rows.conf() or (head.conf, head.members)) != (head.conf, head.members):
            raise ProtocolError(f"{where}: its head and its rows have different members")
        return head, rows

    def begin(self, sink: SnapshotSink, generation: int, on_durable: Callable[[], None]) -> None:
        """Note that the core has taken over the snapshot, in place of `generation`."""
        # A second snapshot may come before the log names the first. It then replaces both
        # generations.
        earlier = [] if self._switch is None else self._switch.replaced
        self._switch = _Switch(sink, [generation, *earlier], on_durable)

    def persist(self, hard_state: HardState) -> None:
        """Let the log name the new generation, and delete the old ones once that is durable."""
        switch, self._switch = self._switch, None
        assert switch is not None, "a snapshot was taken over"
        host = self._host
        host.journal.persist(switch.sink.switch(self._replica_id, hard_state))

        def on_durable() -> None:
            for generation in switch.replaced:
                host.generations.delete(generation)
            switch.on_durable()

        host.journal.call_durable(on_durable)
