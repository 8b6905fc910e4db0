"""Bootstrap protocol: machines agree on a new cluster, or an empty machine joins one.

Each machine polls all others for their reports, and `next_step` chooses its next step. The
first machine in the list makes a plan, which the others copy. No node starts before every machine
has the same plan on its disk. So a machine that comes back empty always finds another one that
knows of the cluster, or one that does not answer.

A machine reports the cluster as *founded* once it knows that all machines have stored the plan.
`schema.Since(n)` marks a field that older formats have only if it differs from its default.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Annotated, TypeAlias, TypeVar

from eraft import limits, schema
from eraft.databases import CLUSTER
from eraft.metaserver.parts import read_mode
from eraft.metaserver.replica_placement import first_metaserver
from eraft.schema import Codec, Reader, array, optional, whole

_K = TypeVar("_K")
_V = TypeVar("_V")

_name = partial(schema.name, minimum=1)
Name = Annotated[str, _name]
"""A name that is not empty."""
Mode = Annotated[str, read_mode, schema.Since(3)]
_node_id = partial(schema.number_key, minimum=1, maximum=schema.U32)


def _mapped(read_key: Callable[[str, str], _K], read: Reader[_V]) -> Reader[Mapping[_K, _V]]:
    """Return the reader of JSON objects whose keys and values these readers take."""
    return lambda value, where: {
        read_key(key, where): read(it, where) for key, it in schema.mapping(value, where).items()
    }


@dataclass(slots=True, frozen=True)
class BootstrapPlan:
    """The bootstrap configuration of a cluster, or of a machine that joins later."""

    cluster_id: Name
    node_ids: Annotated[
        Mapping[str, tuple[int, ...]],
        _mapped(schema.name, array(whole(1, schema.U32), limits.MACHINE_NODES)),
    ]
    """By machine; "" stands for one that joins."""
    metaserver: Annotated[Mapping[int, str], _mapped(_node_id, schema.address)]
    """Peer addresses by node id, for `eraft init`."""
    mode: Mode = CLUSTER


PLAN = Codec(BootstrapPlan)


@dataclass(slots=True, frozen=True)
class Report:
    """A machine's bootstrap state, as it reports it to the others."""

    name: Name
    cluster: Name
    """The name of its cluster; a plan adds random digits."""
    machines: Annotated[Mapping[str, str], _mapped(_name, schema.address)]
    """The configured machines: the address of each machine by name."""
    peers: Annotated[tuple[str, ...], array(schema.address, limits.MACHINE_NODES)]
    """The peer addresses that its nodes have, or will have."""
    plan: Annotated[BootstrapPlan | None, optional(PLAN.read)] = None
    founded: bool = False
    """Whether the machine knows that all machines have stored the plan. If so, the cluster exists,
    and this machine's nodes may have started.
    """
    known: Annotated[tuple[str, ...], array(schema.name, limits.TABLE_NODES)] = ()
    """All machines in the config table, as far as its nodes tell."""
    zone: Annotated[str, schema.Since(1)] = ""
    """Told only to machines that ask for it: earlier releases refuse unknown fields."""
    mode: Mode = CLUSTER
    """The mode in the machine's plan, or else the one that it would give a new cluster."""


REPORT = Codec(Report)


@dataclass(slots=True, frozen=True)
class Wait:
    """Poll again; `why` is the reason for the wait."""

    why: str
    is_fault: bool = False
    """Whether the machine has lost its data, so that the wait does not end by itself."""


@dataclass(slots=True, frozen=True)
class Store:
    """Write this plan to the disk, then poll again."""

    plan: BootstrapPlan


@dataclass(slots=True, frozen=True)
class Bootstrap:
    """All machines have the plan: make the nodes and start them."""


@dataclass(slots=True, frozen=True)
class Join:
    """There is a cluster that does not know this machine: join it."""

    by: str
    """A machine whose nodes have the config table."""


Step: TypeAlias = Wait | Store | Bootstrap | Join


def next_step(
    own: Report,
    answers: Mapping[str, Report | str],
    digits: str,
    *,
    anew: bool = False,
    names_mode: bool = True,
) -> Step:
    """Return the next step of a machine that has no nodes yet.

    `answers` has the report of every other machine in the list, or why there is none. `digits` are
    random and make the id of a new cluster. With `anew` an operator has said that the machine may
    come back without its data. `names_mode` says whether the machine's settings name a mode.
    """
    reports = {name: it for name, it in answers.items() if isinstance(it, Report)}
    for name, report in reports.items():
        if report.name != name:
            return Wait(f"{name} is the address of a machine that calls itself {report.name}")
        if report.cluster != own.cluster:
            return Wait(f"{name} belongs to cluster {report.cluster!r}, not {own.cluster!r}")
    if own.plan is None:
        founded = [it for it in reports.values() if it.founded]
        if founded:
            return _join(own, founded, anew)
    elif any(it.founded and it.plan == own.plan for it in reports.values()):
        return Bootstrap()
    silent = {name: why for name, why in answers.items() if isinstance(why, str)}
    if silent:
        return Wait("; ".join(f"{name} does not answer: {why}" for name, why in silent.items()))
    plans = {it.plan.cluster_id: it.plan for it in (own, *reports.values()) if it.plan}
    # A machine that names no mode takes that of the plan, which a release with another default may
    # have made.
    takes_any_mode = bool(plans) and not names_mode
    for name, report in reports.items():
        if report.machines != own.machines and not report.founded:
            return Wait(f"{name} has another list of machines: {_shown(report.machines)}")
        if report.mode != own.mode and not takes_any_mode:
            return Wait(f"{name} has --mode {report.mode}, not {own.mode}: give all the same mode")
    if len(plans) > 1:
        return Wait(f"the machines are creating different clusters: {', '.join(sorted(plans))}")
    planned = {name for plan in plans.values() for name in plan.node_ids}
    if plans and (gone := sorted(planned - {*own.machines})):
        return Wait(f"the new cluster includes {', '.join(gone)}: add it to `machines` again")
    if own.plan is None:
        if plans:
            (plan,) = plans.values()
            if own.name in planned:
                return Store(plan)
            return Wait(f"the cluster is being created without {own.name}, which joins afterwards")
        if own.name == min(own.machines):
            return Store(_plan(own, reports, digits))
        return Wait(f"{min(own.machines)} has not planned the new cluster yet")
    missing = [name for name, it in reports.items() if it.plan is None and name in planned]
    return (
        Wait(f"the new cluster's plan has not reached {', '.join(missing)} yet")
        if missing
        else Bootstrap()
    )


def _join(own: Report, founded: list[Report], anew: bool) -> Step:
    """Return the next step of a machine without data when others have a cluster."""
    known = {name for it in founded for name in it.known}
    planned = {name for it in founded if it.plan for name in it.plan.node_ids}
    # The config table decides, as machines may have been removed since the plan. The plan counts
    # only while no node has told the table.
    if own.name in (known or planned) and not anew:
        cure = shlex.join(["eraft", "machine", "replace", own.name])
        return Wait(
            f"{own.name} belongs to a cluster, but its data_dir is empty: is that the right"
            f" directory? If the data is lost, run: {cure}",
            is_fault=True,
        )
    informed = [it.name for it in founded if it.known]
    if not informed:
        return Wait(f"the nodes of {founded[0].name} do not know the cluster's machines yet")
    return Join(informed[0])


def _plan(own: Report, reports: Mapping[str, Report], digits: str) -> BootstrapPlan:
    """Return a new cluster: node ids in the order of the machines."""
    everybody = sorted((own, *reports.values()), key=lambda it: it.name)
    node_ids: dict[str, tuple[int, ...]] = {}
    count = 0
    for report in everybody:
        node_ids[report.name] = tuple(range(count + 1, count + 1 + len(report.peers)))
        count += len(report.peers)
    firsts = {node_ids[it.name][0]: it for it in everybody}
    members = first_metaserver(
        {node: it.name for node, it in firsts.items()},
        {node: it.zone for node, it in firsts.items()},
    )
    metaserver = {node: firsts[node].peers[0] for node in sorted(members)}
    return BootstrapPlan(f"{own.cluster}:{digits}", node_ids, metaserver, own.mode)


def _shown(machines: Mapping[str, str]) -> str:
    return ",".join(f"{name}={address}" for name, address in machines.items())
