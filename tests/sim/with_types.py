"""Simulations in which clients use collections with tiny pages, all from one seed."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from unittest.mock import patch

from eraft import limits
from eraft.metaserver.cluster_settings import Redeliver
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv import write_set
from eraft.shardkv.ownership import State
from tests.shardkv.types.trees import TINY
from tests.sim.check_pages import check_pages, has_garbage
from tests.sim.check_tickets import TicketChecks, watching_returns
from tests.sim.collection_clients import CollectionClients
from tests.sim.conditions import Conditions
from tests.sim.front_faults import FrontFaults
from tests.sim.moving import MovingSimulation, profile_of
from tests.sim.pipelining_clients import PipeliningClients
from tests.sim.portable_random import PortableRandom
from tests.sim.queue_clients import QueueClients
from tests.sim.run import Outcome, Profile, Simulation
from tests.sim.world import TICK_US, World

SHORT = Profile(keys=(2, 0, 0, 0), clients=4, ticks=120, operations=100)
BUCKETS_USED = 2
WORK_BYTES = (12 * limits.KIB, 40 * limits.KIB)
"""Budgets of a turn: for 3 elements, or for 10."""
STAGED_ROWS = (12, 40)
SPILL_BYTES = 8
SLICE_ROWS = 5
PIECE_BYTES = 100
SWEPT_ROWS = (3, 12)
SCRIPT_WORK_BYTES = 100 * limits.KIB
"""With more work a script is a long one."""
AIMED_FAULTS = 3
"""So often a node crashes in a command or a staged write, or stops leading in a long script."""
AT_SCRIPTS_EVERY = 4
"""In one seed in so many those faults aim only at long scripts, which are rarer."""
CALM_US = 1_000_000
"""Collections grow for so long before the first fault."""
CHECK_TICKS = 5
FAULT_US = 1_000_000
"""The longest that a fault lasts, and the mean time between two: groups mostly work."""
DELAY_US = (20_000, 200_000)
TURN_US = (0, 4_000)
"""Other events happen between the slices of long work."""
FLUSHES_EVERY = 3
"""In one seed in so many a client sends FLUSHALL. The other seeds have queues."""
REDELIVER = (Redeliver.BLOCKING, Redeliver.ALL, Redeliver.NEVER)
"""Seeds with queues have one after the other."""
TICKET_BYTES = (1, limits.ENTRY_TICKET_BYTES, limits.ENTRY_TICKET_BYTES)
"""With the first, an entry fills one ticket, and the others have to ask again."""
FLUSH_PAUSE_US = (200_000, 4_000_000)
PILES_UP_EVERY = 4
"""In one seed with moves in so many, garbage is mostly swept while buckets are frozen."""
TINY_BUDGETS_EVERY = 5
TINY_BUDGET_SEEDS = (0, 1)
"""The remainders of the seeds in which the memory budgets of nodes are tiny, and change."""
BUDGET_BYTES = (1, 300, 1_000, 3_000, 0)
BUDGET_PAUSE_US = (50_000, 600_000)
MOVE_FACTOR = 10
"""So many times as many rows move as in seeds with only strings."""


class TypesSimulation(Simulation):
    """Runs one seed with collections. It is short, and leaves elections to the other seeds."""

    def __init__(
        self, seed: int, profile: Profile = SHORT, trace_lines: list[str] | None = None
    ) -> None:
        self._flushes = seed % FLUSHES_EVERY == 0
        self.redeliver = REDELIVER[0 if self._flushes else seed // FLUSHES_EVERY % len(REDELIVER)]
        super().__init__(seed, profile, trace_lines)
        rng = self._types_rng = PortableRandom(seed + (1 << 46))
        self.collection_clients = [
            CollectionClients(self.histories, tag, 100 + 10 * number, rng)
            for number, tag in enumerate(rng.sample(self.histories.texts, BUCKETS_USED))
        ]
        for clients in self.collection_clients:
            clients.pops_return = self.redeliver is Redeliver.ALL
        if not self._flushes:  # their FLUSHALL would take the jobs of the queues
            self.pipelining_clients = PipeliningClients(
                self.histories, "", PortableRandom(seed + (1 << 47))
            )
        self.queue_clients = QueueClients(self.histories, 200, rng, self.redeliver)
        self._front_faults = FrontFaults(self.world, self.nemesis, self.queue_clients, rng)
        self._tickets = TicketChecks()
        self._ticket_bytes = rng.choice(TICKET_BYTES)
        self.nemesis.longest_us = min(self.nemesis.longest_us, FAULT_US)
        self.nemesis.gap_us = FAULT_US
        conditions = self.world.conditions
        conditions.turn_us = TURN_US
        conditions.dial_us = conditions.spike_us = DELAY_US
        self._aimed = 0
        self._checked: dict[tuple[int, int], int] = {}
        """By node and group: the applied index at the last check of the trees."""

    def _open(self, conditions: Conditions) -> World:
        world = super()._open(conditions)
        if self.redeliver is not Redeliver.BLOCKING:
            world.setting_revisions += 1
            world.until(lambda: world.nodes[1].table.opened)
            world.connect(1).send(f"CONFIG SET redeliver {self.redeliver}")
            contexts = [node.service.context for node in world.nodes.values()]
            world.until(lambda: all(it.redeliver is self.redeliver for it in contexts))
        return world

    def run(self) -> Outcome:
        with (
            watching_returns(self.queue_clients.on_returned),
            patch.object(
                write_set, "SERVED_BYTES", min(write_set.SERVED_BYTES, self._ticket_bytes)
            ),
        ):
            return super().run()

    def _limits(self) -> dict[str, object]:
        rng = self._types_rng
        return {
            **super()._limits(),
            **TINY,
            "APPLY_WORK_BYTES": rng.choice(WORK_BYTES),
            "READ_WORK_BYTES": rng.choice(WORK_BYTES),
            "WRITE_BEHIND_TICKS": rng.choice((2, limits.WRITE_BEHIND_TICKS)),
            "STAGED_ROWS": rng.choice(STAGED_ROWS),
            "SLICE_ROWS": SLICE_ROWS,
            "BUSY_PAGES": 1,
            "RESIDENCY_TICKS": (5, limits.RESIDENCY_TICKS)[self.seed % 2],
            "SPILL_BYTES": SPILL_BYTES,
            "TRANSACTION_WORK_BYTES": SCRIPT_WORK_BYTES,
            "LONG_SLICE_S": limits.LONG_SCRIPT_S,  # so only work ends a slice, never CPU time
            "SWEPT_ROWS": rng.choice(SWEPT_ROWS),
            "SWEPT_PER_PAGE": limits.SWEPT_PER_PAGE,
            "ENCODED_AT_ONCE_BYTES": PIECE_BYTES,
            "REPLY_SLICE_BYTES": PIECE_BYTES,
            "LONG_READS": 1,
            "TRIAL_SLICES": 2,
            "ENTRY_TICKET_BYTES": self._ticket_bytes,
        }

    def _start_clients(self) -> None:
        if self.seed % TINY_BUDGETS_EVERY in TINY_BUDGET_SEEDS:
            self._change_budgets()
        for clients in self.collection_clients:
            clients.start()
        if self._flushes:
            self.world.later(CALM_US * 3 // 4, 0, self._flush)
        else:
            self.queue_clients.start()
        self._aim()
        self._look(0)
        self.world.run_for(CALM_US)

    def _flush(self) -> None:
        client = self.clients[0]
        client.look()
        if not self._over:
            if not client.waiting:
                client.go_to(self.world.leader(self._owner(self.histories.texts[0])) or 1)
                client.send([(self._flush_name, b"")])
            self.world.later(self._types_rng.within(FLUSH_PAUSE_US), 0, self._flush)

    def _change_budgets(self) -> None:
        """Give each node another setting. So a new leader changes the budget too."""
        rng = self._types_rng
        for clients in self.collection_clients:
            clients.has_tiny_budget = True
        for node in self.world.nodes.values():
            node.options = replace(node.options, command_memory_bytes=rng.choice(BUDGET_BYTES))
        if not self._over:
            self.world.later(rng.within(BUDGET_PAUSE_US), 0, self._change_budgets)

    def _operations(self) -> int:
        return sum(it.executed for clients in self.collection_clients for it in clients.callers)

    def _shards(self) -> Iterator[tuple[int, ShardReplica]]:
        """Yield the replicas of data groups, each with its node."""
        for node_id, node in list(self.world.nodes.items()):
            for replica in node.replicas.values():
                if isinstance(replica, ShardReplica) and not replica.retired:
                    yield node_id, replica

    def _aim(self) -> None:
        """Let a node fail that is in the middle of long work."""
        at_commands = self.seed % AT_SCRIPTS_EVERY != 0
        busy = [
            (node_id, replica)
            for node_id, replica in self._shards()
            if replica.reserved or (at_commands and (replica.rows.torn or replica.rows.staging))
            if node_id not in self.world.paused
        ]
        if busy and not self._over and self._aimed < min(AIMED_FAULTS, self.nemesis.strikes):
            self._aimed += 1
            node_id, replica = self._types_rng.choice(busy)
            if replica.reserved:
                with self.world.acting(node_id) as node:
                    replica.raft.step_down("a long script runs")
                    node.turn.touch(replica)
            else:
                self.nemesis.crash(node_id, power=False)
        if not self._over:
            self.world.later(TICK_US if at_commands else TURN_US[1], 0, self._aim)

    def _look(self, ticks: int) -> None:
        """Check tickets at each tick, and trees now and then."""
        if ticks % CHECK_TICKS == 0:
            self._check_trees()
        for node_id, replica in self._shards():
            if not replica.rows.partial and node_id not in self.world.checks.destroyed:
                self._tickets.check(node_id, replica)
        self.world.later(TICK_US, 0, self._look, ticks + 1)

    def _check_trees(self) -> None:
        checks = self.world.checks
        for node_id, replica in self._shards():
            where = node_id, replica.gid
            is_new = self._checked.get(where) != replica.applied
            if is_new and not replica.rows.partial and node_id not in checks.destroyed:
                self._checked[where] = replica.applied
                check_pages(node_id, replica)

    def _recover(self) -> None:
        for clients in self.collection_clients:
            clients.stop()
        if not self._flushes:
            self._front_faults.finish()
        self.queue_clients.producing = False
        super()._recover()
        if not self._flushes:
            self._finish_queues()
        for clients in self.collection_clients:
            self._until(clients.finish, "all collections are read and deleted")
            clients.check()
        self._until(self._swept, "all garbage is swept")

    def _finish_queues(self) -> None:
        clients = self.queue_clients
        # A new leader counts the silence of a dead front anew.
        what = "all jobs are taken, and tickets and blocked workers match"
        self._until(clients.are_idle, what, round(4e6 * limits.EVICT_FILLED_S / TICK_US))
        clients.working = False
        self._until(clients.have_left, "the tickets of workers that have left are gone")
        self._until(clients.finish, "the queues are read")
        clients.check()

    def _swept(self) -> bool:
        good = self.nemesis.good()
        return not any(has_garbage(it) for node_id, it in self._shards() if node_id in good)

    def _check_outcome(self) -> None:
        super()._check_outcome()
        for node_id, replica in self._shards():
            if node_id in self.nemesis.good() and not replica.rows.partial:
                check_pages(node_id, replica)

    def _check_availability(self) -> None:
        """Leave this to the other seeds."""

    def _check_last_faults(self) -> None:
        """Leave this to the other seeds."""


class MovingTypesSimulation(TypesSimulation, MovingSimulation):
    """Runs one seed with collections whose buckets move."""

    move_factor = MOVE_FACTOR

    def __init__(
        self, seed: int, profile: Profile | None = None, trace_lines: list[str] | None = None
    ) -> None:
        size = profile_of(seed)
        profile = profile or replace(
            SHORT, nodes=size.nodes, groups=2, replicas=size.replicas, keys=(1, 0, 0, 0)
        )
        super().__init__(seed, profile, trace_lines)

    def _on_proposal(self, replica: ShardReplica, payload: bytes) -> None:
        super()._on_proposal(replica, payload)
        if self.seed % PILES_UP_EVERY == 0:
            runs = replica.state_machine.ownership.runs
            freezes = b"_FREEZE" in payload or any(run.state is State.FROZEN for run in runs)
            sweeps = int(freezes or self._over)  # the end of the run restores the limits
            limits.SWEPT_ROWS, limits.SWEPT_PER_PAGE = sweeps * SWEPT_ROWS[0], 0
