"""One world: carry out its plan, let the cluster come to rest, and ask the oracles."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from eraft._shared.ticket_index import State
from tests.sim.check_state import Violation
from tests.sim.check_tickets import stored_tickets
from tests.sim.swarm import oracles
from tests.sim.swarm.cluster import Cluster
from tests.sim.swarm.crowds import Call, Crowd
from tests.sim.swarm.faults import Fault
from tests.sim.swarm.operations import STREAMS, TASKS, Effect, KeyType, Operation
from tests.sim.swarm.plans import Plan

_CREATE_GROUP = Operation("XGROUP CREATE key WORKERS 0 MKSTREAM", Effect.WRITES)
_READ_DEAD_LIST = Operation("LRANGE eraft:dead:key 0 -1", Effect.READS)


def run_world(plan: Plan) -> Cluster:
    """Return the cluster after a plan. Violation if a rule is broken."""
    cluster = Cluster(plan.setup)
    if STREAMS in plan.types:
        cluster.send(Crowd(_on_both_keys(STREAMS, _CREATE_GROUP)))
        cluster.await_replies()
    _take_steps(cluster, plan)
    has_failed = any(isinstance(it, Fault) and it.is_failure for it in plan.steps)
    oracles.check_errors(cluster.requests, has_failed)
    for client in cluster.clients:
        if client.is_open:
            client.conversation.hang_up()
        elif not (has_failed or client.conversation.has_hung_up):
            raise Violation(f"answers: a healthy node hangs up: {client.conversation.closed}")
    if not cluster.reaches(lambda: _is_at_rest(cluster)):
        raise Violation("progress: a move, a ticket or a replica is stuck")
    oracles.check_replicas(cluster.replicas)
    reads = [it for kind in plan.types for it in _on_both_keys(kind, kind.read_all)]
    if TASKS in plan.types and cluster.world.standalone:
        reads += _on_both_keys(TASKS, _READ_DEAD_LIST)
    stored = [cluster.read_rows(it) for it in reads]
    redeliver = cluster.world.nodes[1].service.context.redeliver
    oracles.check_elements(cluster.requests, stored, redeliver, has_failed)
    return cluster


def _take_steps(cluster: Cluster, plan: Plan) -> None:
    """Return once all faults are repaired, and all requests answered."""
    world, repaired_us = cluster.world, 0
    for step in plan.steps:
        if isinstance(step, Fault):
            step.strike(cluster)
            repaired_us = max(repaired_us, world.now_us + step.lasts_us)
        else:
            cluster.send(step)
        if step.pause_us is None:
            cluster.await_replies()
        elif step.pause_us:
            world.run_for(step.pause_us)
    cluster.reaches(lambda: world.now_us > repaired_us)
    cluster.await_replies()


def _is_at_rest(cluster: Cluster) -> bool:
    world, replicas = cluster.world, cluster.replicas
    if world.table.moves or not world.ready(cluster.gid):
        return False
    leader = replicas[world.leader(cluster.gid)]
    last_index = leader.raft.log.last_index
    is_applied = all(it.applied == last_index and not it.rows.partial for it in replicas.values())
    # A lasting ticket keeps only the reply to a BLMOVE, for minutes. Its element never returns.
    return is_applied and all(it.state is State.LASTING for it in stored_tickets(leader))


def _on_both_keys(kind: KeyType, operation: Operation) -> tuple[Call, ...]:
    return tuple(Call(kind.name, operation, is_reversed) for is_reversed in (False, True))


def minimized(plan: Plan) -> Plan:
    """Return a plan that breaks the same rule, and from which nothing more can be left out."""
    rule = _broken_rule(plan)
    while simpler := next((it for it in _simpler(plan) if _broken_rule(it) == rule), None):
        plan = simpler
    return plan


def _broken_rule(plan: Plan) -> str:
    try:
        run_world(plan)
    except Violation as violation:
        return str(violation).partition(":")[0]
    except Exception as error:
        return type(error).__name__
    return ""


def _simpler(plan: Plan) -> Iterator[Plan]:
    steps, setup = plan.steps, plan.setup
    for at in reversed(range(len(steps))):
        yield replace(plan, steps=steps[:at] + steps[at + 1 :])
    for setting in setup.settings:
        others = tuple(it for it in setup.settings if it != setting)
        yield replace(plan, setup=replace(setup, settings=others))
    for at, step in enumerate(steps):
        for smaller in _smaller(step) if isinstance(step, Crowd) else ():
            yield replace(plan, steps=(*steps[:at], smaller, *steps[at + 1 :]))


def _smaller(crowd: Crowd) -> Iterator[Crowd]:
    for call in dict.fromkeys(crowd.calls):
        if others := tuple(it for it in crowd.calls if it != call):
            yield replace(crowd, calls=others)
    if crowd.requests > 1:
        yield replace(crowd, requests=crowd.requests // 2)
    if crowd.hangs_up:
        yield replace(crowd, hangs_up=False)
