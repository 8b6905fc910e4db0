"""Checks of blocked clients: they get what is there, and cost the log nothing meanwhile."""

from __future__ import annotations

from collections import Counter
from typing import Any

from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv.command_table import validation
from eraft.shardkv.handlers import READS
from eraft.shardkv.types.keyspace import View
from tests.sim.check_state import Violation
from tests.sim.queue_clients import Queue, QueueClients
from tests.sim.world import TICK_US, World

BESIDE_TICKS = 4
"""For so many ticks of a sound leader a worker may be blocked beside a job."""
IDLE_TICKS = 12


class WaitChecks:
    """A leader is *sound* at a tick if it runs, and has applied all that it was to propose."""

    def __init__(self, world: World, clients: QueueClients) -> None:
        self._world = world
        self._clients = clients
        self._bucket = world.bucket_of(clients.prefix)
        self._beside: Counter[int] = Counter()
        """By the identity of a call: the ticks for which it has been blocked beside a job."""

    def tick(self) -> None:
        """Count a tick for each worker that is blocked beside a job at a sound leader."""
        leader = self._sound_leader()
        if leader is None:
            return
        beside: Counter[int] = Counter()
        for queue in self._clients.queues:
            calls = _blocked(queue, [leader.host.node_id])
            for call in calls if calls and _has_jobs(self._world.stored(queue.key), leader) else ():
                beside[id(call)] = self._beside[id(call)] + 1
                if beside[id(call)] > BESIDE_TICKS:
                    raise Violation(f"waits: node {leader.host.node_id} has a job for {call}")
        self._beside = beside

    def all_idle(self) -> bool:
        """Return whether the queues are empty, and each has workers that are blocked."""
        if self._clients.producer.waiting:  # its last jobs are still on their way
            return False
        leader = self._sound_leader()
        if leader is None:
            return False
        world = self._world
        fronts = world.ids if world.standalone else [leader.host.node_id]
        return all(
            _blocked(queue, fronts) and not _has_jobs(world.stored(queue.key), leader)
            for queue in self._clients.queues
        )

    def check_idle(self) -> None:
        """Let time pass, in which workers time out and ask again: no entry may name a queue."""
        groups = self._world.checks.groups
        before = {gid: len(group.entries) for gid, group in groups.items()}
        self._world.run_for(IDLE_TICKS * TICK_US)
        for gid, count in before.items():
            for _, _, payload in list(groups[gid].entries.values())[count:]:
                if self._clients.prefix in payload:
                    raise Violation(f"idle waiters: group {gid} logs {payload!r}")

    def _sound_leader(self) -> ShardReplica | None:
        world = self._world
        for node_id, node in world.nodes.items():
            for replica in node.replicas.values() if node_id not in world.paused else ():
                if (
                    isinstance(replica, ShardReplica)
                    and replica.serving
                    and replica.state_machine.ownership.served[self._bucket]
                    and world.leader(replica.gid) == node_id
                    and replica.applied == replica.entries.last_index
                    and not replica.batching
                    and (not world.standalone or node.relays.start.number)  # or it relays no pop
                ):
                    return replica
        return None


def _blocked(queue: Queue, node_ids: list[int]) -> list[Any]:
    """Return the blocking calls that these nodes have not answered."""
    waiting = (it.waiting for it in queue.workers if it.node_id in node_ids)
    return [calls[0][1] for calls in waiting if calls and calls[0][1].commands[0][0] != b"XACK"]


def _has_jobs(key: bytes, leader: ShardReplica) -> bool:
    kind = _read(leader, b"TYPE", key)
    if kind != b"stream":
        return bool(kind != b"none")
    return any(group[b"lag"] for group in _read(leader, b"XINFO", b"GROUPS", key))


def _read(leader: ShardReplica, *words: bytes) -> Any:
    args = validation.admit(validation.lookup([*words]), [*words])
    return READS[args[0]](View(leader.rows, leader.clock_ms, leader.clock_ms), args)
