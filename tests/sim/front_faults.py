"""Faults that aim at the node of a worker, while a job is on its way."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from eraft import limits
from tests.sim.faults import SECOND_US, Nemesis
from tests.sim.portable_random import PortableRandom
from tests.sim.queue_clients import QueueClients
from tests.sim.world import TICK_US, World

CRASH_SHARES = (0.0, 0.03, 0.1)
"""Of the jobs after whose reply the node crashes."""
CRASHES = 3
OUTAGE_US = (
    int((limits.EVICT_FILLED_S + 1) * SECOND_US),
    int((limits.EVICT_FILLED_S + 4) * SECOND_US),
)
SHORT_OUTAGE_US = (SECOND_US // 2, OUTAGE_US[0])
AIM_TICKS = 60
AFTER_US = (0, SECOND_US)


class FrontFaults:
    """Crashes among the other faults, and one long outage after them."""

    def __init__(
        self, world: World, nemesis: Nemesis, clients: QueueClients, rng: PortableRandom
    ) -> None:
        self._world = world
        self._nemesis = nemesis
        self._clients = clients
        self._rng = rng
        self._crash_share = rng.choice(CRASH_SHARES)
        self._crashes = 0
        self._victim = 0
        clients.on_job_sent = self._maybe_crash

    def _maybe_crash(self, node_id: int) -> None:
        if self._crashes < CRASHES and self._rng.random() < self._crash_share:
            self._crashes += 1
            self._world.later(0, 0, self._nemesis.crash, node_id, False)

    def finish(self) -> None:
        """Let a front be away for long, from just before or after it sends a job.

        No other faults begin meanwhile: each new leader would begin anew to count the silence.
        """
        world, rng, clients = self._world, self._rng, self._clients
        fault = rng.choice((self._pause, self._pause, self._cut_off, self._mute, self._deafen))
        begin = partial(self._begin, fault)
        if rng.random() < 0.5:
            clients.on_job_sent = begin
        else:
            clients.on_job_sent, clients.on_push = bool, begin
        for _ in range(AIM_TICKS):
            if not self._victim:
                world.run_for(TICK_US)
        clients.on_job_sent = clients.on_push = bool
        if self._victim:
            clients.on_outage(self._victim)
            world.run_for(rng.within(rng.choice((OUTAGE_US, SHORT_OUTAGE_US))))
            clients.on_outage(0)
            world.trace(f"! node {self._victim} is back")
            world.paused.discard(self._victim)
            world.heal()
            world.run_for(rng.within(AFTER_US))

    def _begin(self, fault: Callable[[int], None], node_id: int) -> None:
        if not self._victim and node_id in self._world.nodes:
            self._victim = node_id
            self._world.trace(f"! {fault.__name__[1:]} node {node_id}, which has workers")
            self._world.later(0, 0, fault, node_id)

    def _pause(self, node_id: int) -> None:
        if node_id in self._world.nodes:
            self._world.paused.add(node_id)

    def _cut_off(self, node_id: int) -> None:
        self._world.isolate(node_id)

    def _mute(self, node_id: int) -> None:
        for other in self._world.others(node_id):
            self._world.network.block(node_id, other)

    def _deafen(self, node_id: int) -> None:
        for other in self._world.others(node_id):
            self._world.network.block(other, node_id)
