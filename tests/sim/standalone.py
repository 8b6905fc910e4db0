"""Simulations in standalone mode: the other kinds of seeds, with all requests through relays.

The usual clients use database 0, at any node. `APPLICATIONS` run beside them, and in
seeds with sizes `SizedClients` too.
"""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import patch

from eraft import databases, limits
from eraft.node.relay_leader import request
from tests.sim import sized_clients
from tests.sim.applications import Application
from tests.sim.availability import FailoverCheck
from tests.sim.caching_clients import CachingClients
from tests.sim.check_databases import check_output, check_tags
from tests.sim.check_tickets import watching_returns
from tests.sim.clients import RELAYED_PATIENCE_US, SimulatedClient
from tests.sim.cluster_clients import Client
from tests.sim.ledger_clients import LedgerClients
from tests.sim.moving import MovingSimulation
from tests.sim.portable_random import PortableRandom
from tests.sim.pubsub_clients import PubSubClients
from tests.sim.relay_faults import RelayFaults
from tests.sim.run import CALM_TICKS, Outcome, Profile, Simulation
from tests.sim.sentinel_clients import SentinelClients, SwitchCheck
from tests.sim.task_clients import TaskClients
from tests.sim.with_types import SHORT, MovingTypesSimulation, TypesSimulation
from tests.sim.world import TICK_US

APPLICATIONS: tuple[type[Application], ...] = (
    LedgerClients,
    PubSubClients,
    CachingClients,
    TaskClients,
    SentinelClients,
)
MOVING = (0, 0, 0, 1, 2, 3, 4)
"""The databases at which moves aim."""
SMALL_BATCHES = {
    "RELAY_BATCH_BYTES": 3 * limits.RELAY_COMMAND_BYTES,
    "RELAY_CHECKED_ARGS": 4,
    "RELAY_RESERVED_BYTES": 2 * limits.CACHED_ROW_BYTES,
}
"""A third of the seeds has each of these limits: batches are full, or their lists are short."""


class StandaloneSimulation(Simulation):
    """Runs one seed on five nodes, of which two lack a replica of each group."""

    mode = databases.STANDALONE
    size = Profile(nodes=5, groups=2, replicas=3, keys=(2, 1, 1, 1), ticks=300)

    def __init__(
        self, seed: int, trace_lines: list[str] | None = None, has_sizes: bool = False
    ) -> None:
        self._has_sizes = has_sizes
        super().__init__(seed, self.size, trace_lines)
        self.world.checks.commits.rejects = True  # a committed batch may be skipped, or end early
        self.world.on_output = check_output
        self._relay_rng = PortableRandom(seed + (1 << 49))
        self.world.network.filter = RelayFaults(self.world, self.nemesis, self._relay_rng).passes
        self.applications: list[Application] = []
        if has_sizes:  # first, because `PubSubClients` count on from its revisions of the settings
            rng = PortableRandom(seed + (1 << 55))
            self.applications.append(sized_clients.SizedClients(self.histories, rng))
        self.applications += [
            application(self.histories, PortableRandom(seed + (number << 56)))
            for number, application in enumerate(APPLICATIONS, 1)
        ]

    def run(self) -> Outcome:
        [tasks] = (it for it in self.applications if isinstance(it, TaskClients))
        with (
            patch.object(request, "log_exception", _raise),  # a real leader logs them, and goes on
            watching_returns(tasks.on_returned),
        ):
            return super().run()

    @property
    def _flush_name(self) -> str:
        return "FLUSHDB"

    def _client(self, number: int, readonly: bool) -> Client:
        return SimulatedClient(self.world, self.histories, number, self.rng, readonly)

    def _limits(self) -> dict[str, object]:
        found = super()._limits()
        found |= {
            name: it for name, it in SMALL_BATCHES.items() if not self._relay_rng.randrange(3)
        }
        for application in self.applications:
            found |= application.limits
        return found

    def _start_clients(self) -> None:
        for application in self.applications:
            application.start()
        super()._start_clients()

    def _recover(self) -> None:
        for application in self.applications:
            application.stop()
        super()._recover()
        for application in self.applications:
            # A new leader counts the silence of a dead front anew, before its tickets return.
            ticks = CALM_TICKS + round(2e6 * limits.EVICT_FILLED_S / TICK_US)
            self._until(application.finish, f"{type(application).__name__} are done", ticks)
            application.check()

    def _settle(self) -> None:
        super()._settle()
        self._until(self._fronts_ready, "all nodes take clients and relay their writes")

    def _fronts_ready(self) -> bool:
        """Whether no node is cut off, and each has counted its start, which takes a flush."""
        nodes = map(self.world.nodes.__getitem__, self.nemesis.good())
        return all(it.relays.start.number and not it.availability.refuses_clients for it in nodes)

    def _check_availability(self) -> None:
        """Let a leader fail again: clients of the other nodes may get no error."""
        self._await_calm()
        FailoverCheck(self.world, self.rng, self.nemesis.good()).run()
        self.nemesis.repair()
        self._settle()

    def _check_outcome(self) -> None:
        super()._check_outcome()
        for gid in self._gids()[1:]:
            node_id = self._replica_nodes(gid)[0]
            check_tags(node_id, self.world.nodes[node_id].replicas[gid])

    def _check_last_faults(self) -> None:
        """Let faults last until Sentinel's client is served. Cluster mode has the other ones."""
        [client] = (it for it in self.applications if isinstance(it, SentinelClients))
        SwitchCheck(self.world, self._relay_rng, self.nemesis.good()).run(client)


class MovingStandaloneSimulation(StandaloneSimulation, MovingSimulation):
    """Runs one seed in which databases move."""

    def _moving_keys(self) -> list[bytes]:
        sized = 2 * sized_clients.DATABASES if self._has_sizes else ()
        return [databases.TAGS[number] for number in (*MOVING, *sized)]


class TypesStandaloneSimulation(StandaloneSimulation, TypesSimulation):
    """Runs one seed with collections and queues."""

    size = replace(SHORT, nodes=5, groups=2, replicas=3, keys=(1, 0, 0, 0))

    def _start_clients(self) -> None:
        self.histories.patience_us = RELAYED_PATIENCE_US
        super()._start_clients()


class MovingTypesStandaloneSimulation(
    TypesStandaloneSimulation, MovingStandaloneSimulation, MovingTypesSimulation
):
    """Runs one seed with collections and queues whose databases move."""


def _raise(error: Exception, effect: str) -> None:
    raise error
