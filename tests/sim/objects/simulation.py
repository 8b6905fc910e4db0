"""One seed of `--objects`: programs use replicated objects under faults; final checks follow."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Coroutine
from contextlib import ExitStack, suppress
from dataclasses import replace
from typing import Any, Final
from unittest.mock import patch

from eraft import limits
from eraft.errors import RequestError
from eraft.objects import Lock, stored_sessions
from eraft.objects.client import GID
from eraft.raft.kinds import COMMANDS
from tests.sim.check_state import Violation
from tests.sim.conditions import Conditions, conditions_of
from tests.sim.objects.clock_workload import ClockWorkload
from tests.sim.objects.counter_workload import CounterWorkload
from tests.sim.objects.dict_workload import DictWorkload, SignalWorkload
from tests.sim.objects.lock_workload import LockWorkload
from tests.sim.objects.program_faults import DAY_MS, ProgramNemesis
from tests.sim.objects.programs import Program, ProgramWorld
from tests.sim.objects.queue_workload import QueueWorkload
from tests.sim.portable_random import PortableRandom
from tests.sim.run import CALM_FLUSH_US, MIN_STRIKES, SLOW_DISKS_EVERY, Outcome, Profile
from tests.sim.world import TICK_US

WORKLOADS: Final = (
    ClockWorkload,
    CounterWorkload,
    DictWorkload,
    SignalWorkload,
    QueueWorkload,
    LockWorkload,
)
FAULT_TICKS: Final = 400
FIVE_NODES_EVERY: Final = 10
SMALL_BATCHES_EVERY: Final = 3
"""In one seed in so many a batch has few calls, and its results often leave some for the next."""
SHORT_SESSIONS_EVERY: Final = 4
"""In one seed in so many sessions expire during an outage."""
CALM_S: Final = 20.0
WAKE_S: Final = 5.0
"""A waiting call has so long to return, once its replica has the change and all is calm."""
LEASE_S: Final = 2.0
TAKE_OVER_S: Final = 6.0
"""So long after its lease, a dead holder's lock must be free. That may need an election."""
STAMP_BYTES: Final = 8


class ObjectSimulation:
    """Runs one seed."""

    def __init__(self, seed: int, trace_lines: list[str] | None = None) -> None:
        self.seed = seed
        self.profile = Profile(nodes=3 if seed % FIVE_NODES_EVERY else 5, ticks=FAULT_TICKS)
        self.rng = PortableRandom(seed)
        conditions = self._conditions()
        start = replace(conditions, drop=0.0, duplicate=0.0, late=0.0, spike_chance=0.0)
        self.world = ProgramWorld(self.profile.nodes, seed, start)
        self.world.trace_lines = trace_lines
        self.world.trace(f"seed {seed}: {conditions}")
        self.world.conditions = conditions
        self.nemesis = ProgramNemesis(self.world, self.rng)
        self.workloads = [workload(self.nemesis, self.rng) for workload in WORKLOADS]
        self._histories = [it for workload in self.workloads for it in workload.histories]
        self._timeout_s = self.rng.choice((2.0, limits.OBJECT_TIMEOUT_S))
        self._programs: list[Program] = []
        """Those that have ended too."""

    def _conditions(self) -> Conditions:
        """Draw the conditions. Half of the seeds keep so little log that snapshots are common."""
        conditions = conditions_of(self.rng)
        conditions.measures_disks = self.seed % SLOW_DISKS_EVERY == 0
        if self.rng.random() < 0.5:
            conditions.segment_bytes = 8 * 1024
            conditions.retention_bytes = conditions.tail_bytes = 1024
            conditions.flush_us = CALM_FLUSH_US
        return conditions

    def run(self) -> Outcome:
        """Run the seed. AssertionError (mostly a `Violation`) if a check fails."""
        kinds = sorted({kind.__name__ for kind in self.nemesis.kinds})
        self.world.trace(f"kinds of faults: {kinds}")
        with ExitStack() as stack:
            self._shrink_limits(stack)
            stack.callback(self._end_programs)
            self._run_faults()
            self._recover()
            self._finish_workloads()
            self._check_replicas()
            self._check_dead_holder()
        for workload in self.workloads:
            workload.check()
        for history in self._histories:
            history.check_linearizable()
        world, strikes = self.world, self.nemesis.strikes
        operations = sum(len(it.calls) + len(it.refused) for it in self._histories)
        return Outcome(self.seed, world.digest, operations, strikes, world.events, kinds)

    @property
    def counts(self) -> Counter[str]:
        """How often the rare things have happened that the checks are about."""
        counts = sum((it.counts for it in self.workloads), Counter[str]())
        counts["snapshots"] = self.world.snapshots
        counts["repeated batches"] = self._repeated_batches()
        for history in self._histories:
            counts["refusals"] += len(history.refused)
            counts["unknown outcomes"] += sum(not it.known for it in history.calls)
        return counts

    def _repeated_batches(self) -> int:
        group = self.world.checks.group(GID)
        entries = [group.entries[index, term] for index, (term, _) in group.committed.items()]
        batches = [it[STAMP_BYTES:] for _, kind, it in entries if kind == COMMANDS]
        return len(batches) - len({*batches})

    def _shrink_limits(self, stack: ExitStack) -> None:
        if self.seed % SMALL_BATCHES_EVERY == 0:
            small = {"OBJECT_BATCH_CALLS": 4, "OBJECT_BATCH_RESULTS_BYTES": 16}
            stack.enter_context(patch.multiple(limits, **small))
        if self.seed % SHORT_SESSIONS_EVERY == 0:
            stack.enter_context(patch.object(limits, "OBJECT_SESSION_MS", 2000))
            stack.enter_context(patch.object(stored_sessions, "_EXPIRY_INTERVAL_MS", 200))

    # Faults and load

    def _run_faults(self) -> None:
        world = self.world
        world.on_start = self._start_program
        world.on_leader = self.nemesis.strike_new_leader
        for node_id in world.ids:
            self._start_program(node_id)
        self._strike()
        world.run_for(self.profile.ticks * TICK_US)
        while not self._enough():
            world.run_for(TICK_US)

    def _enough(self) -> bool:
        operations = sum(len(it.calls) + len(it.refused) for it in self._histories)
        # The check of the counter drops some calls.
        return self.nemesis.strikes >= MIN_STRIKES and operations >= 2 * self.profile.operations

    def _start_program(self, node_id: int) -> None:
        program = self.world.programs[node_id] = Program(self.world, node_id, self._timeout_s)
        self._programs.append(program)
        for workload in self.workloads:
            workload.start(program)

    def _end_programs(self) -> None:
        for program in self._programs:
            program.end()

    def _strike(self) -> None:
        if not self.nemesis.over:
            self.world.later(self.nemesis.strike(), 0, self._strike)

    # After the faults

    def _recover(self) -> None:
        """Repair everything, and wait until only those calls are left that may wait for ever."""
        world = self.world
        conditions = world.conditions
        conditions.drop = conditions.duplicate = conditions.late = conditions.spike_chance = 0.0
        conditions.flush_us = CALM_FLUSH_US
        for history in self._histories:
            history.cancels = False
        self.nemesis.repair()
        self._until(self._is_calm, "all replicas have applied the same entries", CALM_S)
        self._until(lambda: not any(it.busy for it in self.workloads), "all writes end", CALM_S)
        world.run_for(int(WAKE_S * 1e6))

    def _is_calm(self) -> bool:
        replicas = self.world.replicas
        has_all = len(replicas) == len(self.world.ids)
        return (
            has_all and self.world.ready(GID) and len({it.applied for it in replicas.values()}) == 1
        )

    def _finish_workloads(self) -> None:
        program = self.world.programs[self.rng.choice(self.world.ids)]
        for workload in self.workloads:
            what = f"{type(workload).__name__} has read its final state"
            self._complete(program, workload.finish(program), what, CALM_S)

    def _check_replicas(self) -> None:
        self._until(self._is_calm, "all replicas have applied the same entries", CALM_S)
        found = {node: (it.rows.digest, it.clock_ms) for node, it in self.world.replicas.items()}
        if len({*found.values()}) > 1:
            raise Violation(f"equal replicas: the nodes have the digests and times {found}")

    def _check_dead_holder(self) -> None:
        """Kill a holder for good, while a wall clock is a day ahead. Its lock must become free."""
        world = self.world
        self.nemesis.set_clock(self.nemesis.wrong_clocks[0], DAY_MS)
        holder = world.programs[self.rng.choice(self._dispensable_nodes())]
        heir = world.programs[self.rng.choice(world.others(holder.node_id))]
        tokens: list[int] = []

        async def hold_for_ever(program: Program) -> None:
            while not program.has_ended:
                with suppress(RequestError):
                    async with Lock(program, "last").hold(LEASE_S) as token:
                        tokens.append(token)
                        await asyncio.Event().wait()

        holder.loop.create_task(hold_for_ever(holder))
        self._until(lambda: bool(tokens), "a free lock is taken", WAKE_S)
        heir.loop.create_task(hold_for_ever(heir))
        world.run_for(self.rng.within((0, int(2 * LEASE_S * 1e6))))
        if len(tokens) > 1:
            raise Violation("lease: a holder that renews its lease in calm times loses the lock")
        world.crash(holder.node_id)
        self._until(lambda: len(tokens) > 1, "a dead holder's lock is free", LEASE_S + TAKE_OVER_S)

    def _dispensable_nodes(self) -> list[int]:
        """Return the nodes without which the group has a quorum. Faults may have left learners."""
        replicas = self.world.replicas
        voters = replicas[self.world.leader(GID)].raft.conf.voters
        return [
            node_id
            for node_id, replica in replicas.items()
            if len(voters) > 2 or replica.replica_id not in voters
        ]

    def _complete(
        self, program: Program, work: Coroutine[Any, Any, None], what: str, within_s: float
    ) -> None:
        self._until(program.loop.create_task(work).done, what, within_s)
        self.world.run_for(0)

    def _until(self, condition: Callable[[], bool], what: str, within_s: float) -> None:
        deadline_s = self.world.now_s + within_s
        while not condition():
            if self.world.now_s > deadline_s:
                raise Violation(f"progress: it does not happen in time that {what}")
            self.world.run_for(TICK_US)
