"""The check that a group answers while a majority of its voters is up and connected.

Errors do not count as answers. The fault is not repaired until the group has answered, so this
check finds failures that would end with the fault.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import cycle

from eraft import databases
from tests.sim.check_state import Violation, is_quorum
from tests.sim.clients import SimulatedClient
from tests.sim.ledger_clients import DATABASES, LedgerClient
from tests.sim.portable_random import PortableRandom
from tests.sim.world import TICK_US, World

ANSWERS_US = 4_000_000
"""In this time a client that keeps trying must have read and written in a group."""
WAITS_US = 500_000
"""How long the client waits for a node before it asks another one."""


class AvailabilityCheck:
    """One node fails in some way, and stays failed while a client reads and writes."""

    def __init__(self, world: World, rng: PortableRandom, good: list[int]) -> None:
        """`good` are the nodes that have all of their data."""
        self._world = world
        self._rng = rng
        self._good = good
        self._failed = 0
        self._kinds: list[Callable[[int, int], None]] = [
            self._down,
            self._paused,
            self._away,
            self._mute,
            self._deaf,
            self._one_link,
            self._stalled,
            self._full,
            self._store_stalled,
        ]

    def begin(self) -> str:
        """Let a node fail. Return what is wrong, "" if no node can be spared."""
        spare = [node_id for node_id in self._good if self._can_spare(node_id)]
        if not spare:
            return ""
        leaders = [node_id for node_id in spare if node_id in self._leaders()]
        node_id = self._failed = self._rng.choice(leaders or spare)
        kind = self._rng.choice(self._kinds)
        kind(node_id, self._rng.choice([other for other in self._world.ids if other != node_id]))
        return f"node {node_id} is {kind.__name__[1:].replace('_', ' ')}"

    @property
    def _gids(self) -> list[int]:
        return sorted(self._world.table.groups)

    def _leaders(self) -> list[int]:
        return [self._world.leader(gid) for gid in self._gids]

    def _can_spare(self, node_id: int) -> bool:
        """Whether the other good nodes have a majority of every group."""
        world = self._world
        for gid in self._gids:
            replica = world.nodes[world.leader(gid)].replicas[gid]
            if replica.raft._pending_change > replica.applied:
                return False  # it may soon need other voters
            node_ids = replica.members.nodes
            if not is_quorum(
                replica.raft.conf,
                lambda voter, node_ids=node_ids: (
                    node_ids[voter] in self._good and node_ids[voter] != node_id
                ),
            ):
                return False
        return True

    def answered(
        self, client: SimulatedClient, commands: list[tuple[str, bytes]], wrong: str
    ) -> None:
        """Check that the commands are executed in time, on any node."""
        world = self._world
        begun_us = asked_us = world.now_us
        others = cycle(self._good)
        for command in commands:
            executed = client.executed
            while client.executed == executed:
                if client.waiting and world.now_us - asked_us > WAITS_US:
                    client.leave("the reply takes too long")
                    client.go_to(next(others))
                if not client.waiting:
                    asked_us = world.now_us
                    client.send([command])
                world.run_for(TICK_US)
                client.look()
                if world.now_us - begun_us > ANSWERS_US:
                    raise Violation(f"availability: {wrong}, and {command} is not executed")

    # Faults

    def _down(self, node_id: int, other: int) -> None:
        self._world.crash(node_id)

    def _paused(self, node_id: int, other: int) -> None:
        self._world.paused.add(node_id)

    def _away(self, node_id: int, other: int) -> None:
        self._world.isolate(node_id)

    def _mute(self, node_id: int, other: int) -> None:
        for peer in self._world.others(node_id):
            self._world.network.block(node_id, peer)

    def _deaf(self, node_id: int, other: int) -> None:
        for peer in self._world.others(node_id):
            self._world.network.block(peer, node_id)

    def _one_link(self, node_id: int, other: int) -> None:
        self._world.cut_link(node_id, other)

    def _stalled(self, node_id: int, other: int) -> None:
        self._world.stalled.add(node_id)

    def _store_stalled(self, node_id: int, other: int) -> None:
        self._world.disks[node_id].store.stalls = True

    def _full(self, node_id: int, other: int) -> None:
        self._world.disks[node_id].free_bytes = 1
        with self._world.acting(node_id) as node:
            node.on_free_disk(1)


class FailoverCheck(AvailabilityCheck):
    """In standalone mode one node fails amid requests to the others, which must hide that."""

    def __init__(self, world: World, rng: PortableRandom, good: list[int]) -> None:
        super().__init__(world, rng, good)
        self._kinds = [self._down, self._paused, self._away, self._mute, self._deaf, self._stalled]

    def run(self) -> None:
        """Raise Violation if a client of another node gets an error, or loses its connection."""
        world, rng = self._world, self._rng
        clients = {it: LedgerClient(world, it, f"failover{it}", it % 2 == 0) for it in self._good}
        for client in clients.values():
            client.send(client.pipeline(rng) + client.audit())
        world.run_for(rng.within((0, 4 * world.conditions.network_us[1])))
        wrong = self.begin() or "no node can be spared"
        world.trace(f"! {wrong}, and stays so")
        clients.pop(self._failed, None)
        while any(client.pending for client in clients.values()):
            world.run_for(TICK_US)
            for node_id, client in clients.items():
                client.look()
                if client.errors or client.closed:
                    raise Violation(f"failover: {wrong}, and node {node_id} says {client.errors}")

    def _leaders(self) -> list[int]:
        owners = self._world.table.owners()
        return [self._world.leader(owners[databases.BUCKET_OF[it]]) for it in DATABASES]
