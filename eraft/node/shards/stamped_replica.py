"""The replica of a program's group whose leader stamps each entry with the group's time.

`eraft.objects` runs on this kind of replica. An entry begins with the time in ms, as a
little-endian u64, and the proposed payload follows. A program's own state machine gets a plain
`HostedReplica`, whose entries have no stamp.
"""

from __future__ import annotations

import struct
from math import inf
from typing import Any, Final, Protocol

from eraft.node.peers.gossip import GroupTime
from eraft.node.replica.isolation import CannotApply
from eraft.node.replica.replica_host import ReplicaHost, StoredReplica
from eraft.node.shards.hosted_replica import HostedReplica, OnError, OnReply
from eraft.node.shards.replica_clock import ReplicaClock
from eraft.storage.state_machine import StateMachine

_STAMP: Final = struct.Struct("<Q")
_TELL_COMMIT_S: Final = 0.002
"""After a commit, the leader waits this long for another entry, whose append would tell the
followers of that commit. Then it tells them by itself."""


class StampedMachine(StateMachine, Protocol):
    """A state machine that knows the time."""

    clock_ms: int
    """The highest stamp of the applied entries. The replica sets it before each `apply`."""


class StampedMachines:
    """The factory of a node's stamped state machines. The node knows them by this base class."""

    def __call__(self, gid: int, rows: Any) -> StampedMachine:
        """Return the state machine for the rows of a replica."""
        raise NotImplementedError

    @property
    def has_waiters(self) -> bool:
        """Whether the program waits for a change, so that a follower must not delay entries."""
        raise NotImplementedError

    def on_closed(self) -> None:
        """Called when a state machine gets no more entries: it is replaced, or its replica ends."""
        raise NotImplementedError


class StampedReplica(HostedReplica):
    """A hosted replica that keeps the group's clock, and tells followers of commits soon."""

    state_machine: StampedMachine

    def __init__(self, host: ReplicaHost, stored: StoredReplica, machines: StampedMachines) -> None:
        super().__init__(host, stored, machines)
        self._machines = machines
        self._clock = ReplicaClock(self)
        self._tell_commit_s = inf
        self._load_clock()

    def _load_clock(self) -> None:
        _, _, self.state_machine.clock_ms = self.rows.applied()

    def on_rows_replaced(self) -> None:
        super().on_rows_replaced()
        self._load_clock()
        self._machines.on_closed()

    def _retire(self) -> None:
        super()._retire()
        self._machines.on_closed()

    # Entries

    def request(self, payload: bytes, on_reply: OnReply, on_error: OnError) -> int:
        stamp = _STAMP.pack(self._clock.read(self.turn.now_s))
        return super().request(stamp + payload, on_reply, on_error)

    def execute(self, index: int, term: int, payload: bytes, replies: list[Any] | None) -> bool:
        if len(payload) < _STAMP.size:
            raise CannotApply("it has no time, so another kind of program has proposed it")
        (stamp_ms,) = _STAMP.unpack_from(payload)
        self.state_machine.clock_ms = max(self.state_machine.clock_ms, stamp_ms)
        return super().execute(index, term, payload[_STAMP.size :], replies)

    # A program may wait for a change on any member. So followers have to learn of each commit soon,
    # and apply it without delay.

    @property
    def applies_at_once(self) -> bool:  # type: ignore[override]
        return super().applies_at_once or self._machines.has_waiters

    def on_applied(self) -> None:
        super().on_applied()
        if self.serving:
            self._tell_commit_s = self.turn.now_s + _TELL_COMMIT_S
            self.turn.linger(self, self._tell_commit_s)

    def drain(self) -> None:
        if self._tell_commit_s <= self.turn.now_s:
            self._tell_commit_s = inf
            if self.serving and self.leading:
                self.tell_all_followers()
        elif self._tell_commit_s < inf:
            self.turn.linger(self, self._tell_commit_s)
        super().drain()

    # Time

    def tick(self) -> None:
        if self.serving:
            self._clock.on_leader_tick()
        super().tick()

    def on_serving_changed(self) -> None:
        self._clock.on_serving_changed()
        super().on_serving_changed()

    @property
    def clock_ms(self) -> int:
        return self.state_machine.clock_ms

    @property
    def clock_offset_ms(self) -> int:
        return self._clock.offset_ms

    @property
    def group_time(self) -> GroupTime:
        return self._clock.announced

    def on_group_time(self, node_id: int, told: GroupTime) -> None:
        self._clock.on_announced(node_id, told)
