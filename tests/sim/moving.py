"""Simulations in which buckets move between groups, all from one seed."""

from __future__ import annotations

from eraft import limits
from eraft._impl import apply
from eraft.node.shards.shard_replica import ShardReplica
from tests.sim.check_moves import left_over
from tests.sim.checks import Violation
from tests.sim.clients import SimulatedClient
from tests.sim.cluster_clients import ClusterClient
from tests.sim.mover import REPLICAS, Mover
from tests.sim.portable_random import PortableRandom
from tests.sim.run import CALM_TICKS, Client, Outcome, Profile, Simulation
from tests.sim.world import TICK_US

SMALL_MOVES = {"MOVE_PAGE_ROWS": 2, "MOVE_CHUNK_BYTES": 40, "MOVE_FREEZE_BYTES": 100}
"""With these limits the few keys of a simulation make several pages, entries and passes."""
FEW_PASSES = 4
MANY_BUCKETS = 4096
"""In some seeds so many buckets move at a time."""
WRITES_FACTOR = 3
"""Clients send so much faster, so that they write to buckets on their way."""
MOVES_TICKS = 1200
"""Within this time after the repair every bucket is where it is wanted."""


def profile_of(seed: int) -> Profile:
    """Draw the size of a cluster whose buckets move."""
    rng = PortableRandom(seed + (1 << 41))
    return Profile(
        nodes=rng.choice((3, 3, 3, 3, 4, 5)),
        groups=rng.choice((2, 2, 2, 3)),
        replicas=REPLICAS,
        ticks=300,
        keys=(2, 1, 1, 0),
    )


class MovingSimulation(Simulation):
    """Runs one seed with a `Mover`, and with clients that follow the buckets."""

    move_factor = 1
    """By this factor the sizes of `SMALL_MOVES` and the rates of moves are larger."""

    def __init__(
        self, seed: int, profile: Profile | None = None, trace_lines: list[str] | None = None
    ) -> None:
        super().__init__(seed, profile or profile_of(seed), trace_lines)
        self.world.checks.commits.rejects = True
        self.workload.hurry(WRITES_FACTOR)
        rng = PortableRandom(seed + (1 << 42))
        self.mover = Mover(self.world, self.nemesis, rng, self._moving_keys(), self.move_factor)

    def _moving_keys(self) -> list[bytes]:
        """Return the stored keys at whose buckets moves aim."""
        return list(self.histories.of_key)

    def _limits(self) -> dict[str, object]:
        rng = PortableRandom(self.seed + (1 << 43))
        sizes = {name: size * self.move_factor for name, size in SMALL_MOVES.items()}
        small = rng.choice(({**sizes, "MOVE_PASSES": FEW_PASSES},) * 2 + ({},))
        buckets = rng.choice((limits.MOVE_BUCKETS, MANY_BUCKETS))
        return {**super()._limits(), **small, "MOVE_BUCKETS": buckets}

    def _run(self) -> Outcome:
        self.mover.begin()
        self.world.on_proposal = self._on_proposal
        return super()._run()

    def _on_proposal(self, replica: ShardReplica, payload: bytes) -> None:
        """Called when a leader proposes an entry. If that freezes buckets, writes come too late."""
        command, _ = apply.read_command(payload, apply.COMMANDS_OFFSET)
        run = None
        if command[0] == b"_FREEZE":
            run = replica.state_machine.ownership.find(int(command[1]))
        if run is None or self._over:
            return
        buckets = range(run.start, run.end + 1)
        self.pipelining_clients.on_freeze(buckets, replica.host.node_id)
        numbers = [it for it in self.histories.numbers if self.world.bucket_of(it) in buckets]
        for client in self.watching_clients:
            client.hurry()
        if numbers and self.token_client is not None and self.token_client.operation is None:
            self.token_client.increment(numbers, replica.host.node_id)

    def _client(self, number: int, readonly: bool) -> Client:
        if readonly:
            return SimulatedClient(self.world, self.histories, number, self.rng, readonly)
        return ClusterClient(self.world, self.histories, number, self.rng)

    def _finish_operators(self) -> None:
        super()._finish_operators()
        self.mover.finish()

    def _settle(self) -> None:
        super()._settle()
        self._until(lambda: self.mover.idle, "all buckets are where they are wanted", MOVES_TICKS)

    def _check_availability(self) -> None:
        """Leave this to the other seeds: elections have nothing to do with moves."""

    def _check_outcome(self) -> None:
        for _ in range(CALM_TICKS):
            if not self._remains():
                break
            self.world.run_for(TICK_US)
        else:
            raise Violation(f"left over: {self._remains()}")
        super()._check_outcome()

    def _remains(self) -> str:
        """Return what is left of moves on any node, "" if nothing."""
        for node_id in self.nemesis.good():
            for gid, replica in self.world.nodes[node_id].replicas.items():
                found = left_over(replica) if gid else ""
                if found:
                    return f"group {gid} on node {node_id} has {found}"
        return ""


def simulate_moves(seed: int, trace_lines: list[str] | None = None) -> Outcome:
    """Run one seed with moves. AssertionError if a check fails."""
    return MovingSimulation(seed, trace_lines=trace_lines).run()
