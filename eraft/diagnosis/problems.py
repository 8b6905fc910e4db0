"""The problems of a cluster's nodes and groups, each with its cause and the next step.

`find` runs a list of checks on a `State`, and each check yields `Problem`s. The *observer* fills
that state. It is either the node that shows the console (`node/monitoring/cluster_watch.py`), or
`eraft status` (`from_status.py`). So both describe a problem in the same words.

The problems of queues, databases and disks are in `usage_problems.py`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Flag, StrEnum, auto
from typing import NamedTuple

from eraft.databases import CLUSTER, DATABASES, STANDALONE, databases_in, parts_of
from eraft.diagnosis import advice
from eraft.diagnosis.advice import (
    Cause,
    NodeState,
    capital,
    count_buckets,
    listed,
    named_groups,
    nodes_by_machine,
    sentence,
)
from eraft.diagnosis.faults import Code, code_of
from eraft.metaserver.bucket_ranges import coalesced
from eraft.types import BUCKETS, METASERVER_GID

UNREACHABLE = "unreachable"
"""The first part of the keys of problems about nodes that do not answer."""
CUT_OFF = ("cut off",)
"""The key of the problem that the console's node reaches no other one."""

ALL_SERVED = "Everything is served"

_ONLY_READ = "can only be read"
_DANGERS = {
    1: "If that machine's disk is lost, the data is lost.",
    2: "A stop or restart of either machine causes an outage.",
}
"""The risk that a group runs, by its number of replicas."""
_MORE_MACHINES = "No other machine is up to take replicas. Start one, or add one."

ELECTION_S = 5.0
"""Within this time a group with a majority has elected a leader."""

BucketRange = tuple[int, int]
"""The first and the last bucket of a range."""


class Level(StrEnum):
    """Severity of a problem, the worst first."""

    UNSERVED = "unserved"
    """Nobody can read or write some keys."""
    READ_ONLY = "read-only"
    """Nobody can write some keys."""
    RISK = "risk"
    """Everything is served, but an operator is needed: the next failure could change that."""
    NOTE = "note"
    """Something waits for an operator."""


class Shown(Flag):
    """When the console shows a problem.

    The console takes a problem for ended once `find` no longer returns it. So `find` also returns a
    problem that a worse one implies, and marks it with AFTERWARDS alone to hide it while it lasts.
    """

    NOW = auto()
    """While it lasts."""
    AFTERWARDS = auto()
    """As an event, once it is over."""
    ALWAYS = NOW | AFTERWARDS
    ON_REQUEST = auto()
    """Only in `eraft status`: it follows from the cluster's size, and so never ends."""


class GroupState(NamedTuple):
    """The state of a group, as known to the observer."""

    voters: tuple[int, ...]
    """The nodes of its replicas, without those that join."""
    leader: bool = True
    """Whether a leader is known."""
    ranges: tuple[BucketRange, ...] = ()
    """The group's buckets."""
    refuses: str = ""
    """The reason for which it takes no writes, "" if it does."""
    changing: bool = False
    """Whether a change of its members is under way."""
    electing: bool = False
    """Whether it lost its leader so recently that an election may still be under way."""
    vote_rejection: str = ""
    """The reason for which one of its replicas rejected a vote, if it has no leader."""
    in_use: bool = False
    """Whether it has to serve. `eraft status` sets this, because it leaves `ranges` empty."""
    awaits_buckets: bool = False
    """Whether buckets are to move to it."""
    serving: bool = True
    """Whether its leader, if it has one, serves already."""
    vital: Mapping[str, list[str]] | None = None
    """The zones and machines whose loss would stop the group, under "zone" and "machine". If this
    is None, they are computed from `voters`."""
    wanted_replicas: int = 0
    """How many replicas the group should have. 0 means that its present number is right."""


class HangingMove(NamedTuple):
    """A move of buckets that makes no progress."""

    buckets: BucketRange
    source: int
    target: int
    why: str


@dataclass(frozen=True, slots=True)
class State:
    """The state of the cluster, as known to the observer."""

    node_id: int
    """The observer: the console's node, or 0 for `eraft status`."""
    nodes: Mapping[int, NodeState]
    groups: Mapping[int, GroupState]
    opened: bool = True
    hosted: bool = False
    """Whether the groups run a program's own state machine, and so have no buckets."""
    restoring: bool = False
    """Whether a backup is being restored, and nobody is served meanwhile."""
    hanging: Sequence[HangingMove] = ()
    paused: bool = False
    """Whether buckets wait to move because an operator has paused that."""
    standalone: bool = False
    used: frozenset[int] = frozenset()
    """In standalone mode: the databases that are known to have keys."""


@dataclass(frozen=True, slots=True)
class Problem:
    """One thing that needs an operator's attention."""

    level: Level
    what: str
    why: str = ""
    todo: str = ""
    """The next step for an operator; "" if the problem passes by itself."""
    command: str = ""
    """The next command."""
    past: str = ""
    """The text once the problem has passed; "" for the same as now."""
    ranges: tuple[BucketRange, ...] = field(default=(), repr=False)
    """The buckets that it is about."""
    key: tuple[object, ...] = ()
    """Identifies the problem while its text changes."""
    subjects: tuple[int, ...] = (0,)
    """The ids of the affected groups or nodes. The console keeps a start time for each. The default
    is a placeholder, which gives the problem a single start time."""
    node_ids: tuple[int, ...] = ()
    """The nodes that have the problem. Only an answer of theirs shows that it is over."""
    elsewhere: bool = False
    """Whether the next step leads to the console of another node."""
    shown: Shown = Shown.ALWAYS


def find(state: State) -> list[Problem]:
    """Return all problems, the worst first."""
    # Everything else that a removed node knows is out of date.
    if _is_removed(state):
        what = f"Node {state.node_id}, which shows this page, was removed from the cluster."
        todo = sentence(advice.NEXT_STEPS[Code.REMOVED])
        return [Problem(Level.RISK, what, todo=todo, key=("removed",), elsewhere=True)]
    # An operator has drained a machine in order to switch it off.
    off = {it for it, node in state.nodes.items() if node.drained and not node.up} - _used(state)
    silent = {node_id for node_id, node in state.nodes.items() if not node.up} - off
    causes = _causes(state)
    # The problem of the groups without a majority already names these nodes.
    told = causes[Cause.MISSING].node_ids if Cause.MISSING in causes else set()
    found = [
        *_closed(state),
        *_unserved(state, causes),
        *_waiting(state),
        *_refusing(state),
        *_unreachable(state, silent, told),
        *_absences(state, silent),
        *_faulty(state),
        *_warned(state),
        *_moves(state),
        *_drained(state),
        *_lacking(state),
        *_badly_placed(state),
        *_at_stake(state, "zone", {it: node.zone for it, node in state.nodes.items()}),
        *_at_stake(state, "machine", _machines(state)),
    ]
    return sorted(found, key=lambda problem: [*Level].index(problem.level))


def headline(state: State, problems: Sequence[Problem]) -> str:
    """Say whether everything is served, in a few words."""
    if _is_removed(state):
        return "This node was removed from the cluster"
    if not (state.opened or state.hosted):
        return "The cluster is not open yet"
    for level, some, every in (
        (Level.UNSERVED, "{} of all keys are not served", "No key is served"),
        (Level.READ_ONLY, "{} of all keys can only be read", "All keys can only be read"),
    ):
        those = [problem for problem in problems if problem.level == level]
        if those:
            buckets = count_buckets(it for problem in those for it in problem.ranges)
            if state.hosted:
                return those[0].what.removesuffix(".")
            said = every if buckets >= BUCKETS else some.format(_share(buckets))
            if state.standalone:
                said = _of_databases(state, those, level) or every
            alone = any(problem.key == CUT_OFF for problem in problems)
            return f"{said}, as far as node {state.node_id} sees" if alone else said
    return ALL_SERVED


def _is_removed(state: State) -> bool:
    """Return whether another node has told the observer that it is no longer in the cluster."""
    return any(code_of(it.refusal) is Code.REMOVED for it in state.nodes.values())


def _of_databases(state: State, problems: Sequence[Problem], level: Level) -> str:
    """Return a headline that names the affected databases, or "" if all used ones are affected."""
    affected = databases_in(it for problem in problems for it in problem.ranges)
    named = [it for it in affected if it in state.used] or affected
    if len(affected) == DATABASES or (state.used and state.used <= {*affected}):
        return ""
    verb = f"{_verb(named, 'is', 'are')} not served" if level is Level.UNSERVED else _ONLY_READ
    return f"{_named_databases(named)} {verb}"


def _named_databases(databases: Sequence[int]) -> str:
    return ", ".join(f"db{it}" for it in databases)


def _share(buckets: int) -> str:
    percent = 100 * buckets / BUCKETS
    return f"{percent:.0f}%" if percent >= 1 else f"{percent:.2g}%"


def _closed(state: State) -> Iterator[Problem]:
    """Yield a problem if the whole cluster serves nobody: during a restore, or until it is open."""
    if state.restoring:
        yield Problem(
            Level.UNSERVED,
            "No client is served while a backup is being restored.",
            todo="If the restore was interrupted, run the same `eraft backup restore` again.",
            past="No client was served while a backup was being restored",
            ranges=((0, BUCKETS - 1),),
            key=("restoring",),
        )
    elif not (state.opened or state.hosted):
        yield Problem(
            Level.NOTE,
            "No group serves clients yet.",
            todo="`eraft up` opens the cluster by itself. Otherwise, once all groups have joined",
            command="eraft meta open",
            past="No group served clients yet",
            key=("closed",),
        )


@dataclass(slots=True)
class _Leaderless:
    """Groups that have no leader for the same reason, and the nodes that cause it."""

    gids: list[int] = field(default_factory=list)
    node_ids: set[int] = field(default_factory=set)


def _causes(state: State) -> dict[Cause, _Leaderless]:
    """Return the groups that have to serve but have no leader, by the cause."""
    found: dict[Cause, _Leaderless] = {}
    for gid, group in sorted(state.groups.items()):
        is_needed = group.ranges or group.in_use or state.hosted or gid == METASERVER_GID
        if is_needed and not group.leader:
            why, node_ids = advice.cause(gid, group.voters, state.nodes, electing=group.electing)
            groups = found.setdefault(why, _Leaderless())
            groups.gids.append(gid)
            groups.node_ids |= node_ids
    return found


def _unserved(state: State, causes: Mapping[Cause, _Leaderless]) -> Iterator[Problem]:
    """Yield the problems of the groups without a leader: one for the data groups of each cause."""
    for why, groups in causes.items():
        cause = advice.without_leader(why, groups.node_ids, _machines(state))
        rejection = next(
            (it for gid in groups.gids if (it := state.groups[gid].vote_rejection)), ""
        )
        if why is Cause.UNKNOWN and rejection:
            cause = cause._replace(why=f"{cause.why} {sentence(rejection)}")
        # If data groups have no leader for the same cause, their problem mentions the metaserver.
        # Its own problem is then hidden while it lasts.
        data = [gid for gid in groups.gids if gid != METASERVER_GID]
        if METASERVER_GID in groups.gids:
            yield Problem(
                Level.RISK,
                "The metaserver has no leader: the cluster's configuration cannot change.",
                *cause,
                past="The metaserver had no leader",
                key=("metaserver",),
                shown=Shown.AFTERWARDS if data else Shown.ALWAYS,
            )
        if not data:
            continue
        if METASERVER_GID in groups.gids:
            both = "The metaserver has no leader either: the cluster's configuration cannot change."
            cause = cause._replace(why=f"{cause.why} {both}")
        yield Problem(
            Level.UNSERVED,
            f"{listed('Group', data)} {_verb(data, 'has', 'have')} no leader:"
            f" {_verb(data, 'its', 'their')} {_parts(state)} are not served.",
            *cause,
            past=f"{listed('Group', data)} {_verb(data, 'was', 'were')} not served",
            ranges=_ranges_of(state, data),
            key=("leaderless",),
            subjects=tuple(data),
        )


def _waiting(state: State) -> Iterator[Problem]:
    """Yield the groups whose new leader does not serve yet, and those that hold up moves."""
    for gid, group in sorted(state.groups.items()):
        name = capital(named_groups([gid]))
        if group.leader and not group.serving:
            what = f"{name} is not served yet: its leader has just been elected."
            yield Problem(Level.UNSERVED, what, ranges=group.ranges, key=("elected", gid))
        elif group.awaits_buckets and not (group.leader or group.in_use):
            what = f"{name} has no leader, so no {_parts(state)} can move to it."
            yield Problem(Level.RISK, what, key=("awaiting", gid))


def _refusing(state: State) -> Iterator[Problem]:
    """Yield the groups that have a leader but take no writes, in one problem for each reason."""
    by_cause: dict[str, list[int]] = {}
    for gid, group in sorted(state.groups.items()):
        if group.leader and group.refuses and (group.ranges or group.in_use):
            by_cause.setdefault(group.refuses, []).append(gid)
    for why, gids in by_cause.items():
        yield Problem(
            Level.READ_ONLY,
            f"{capital(named_groups(gids))} {_verb(gids, 'refuses', 'refuse')} writes.",
            sentence(why),
            sentence(advice.NEXT_STEPS[Code.DISK_FULL]),
            past=f"{capital(named_groups(gids))} refused writes",
            ranges=_ranges_of(state, gids),
            key=("refusing",),
            subjects=tuple(gids),
        )


def _unreachable(state: State, silent: set[int], told: set[int]) -> Iterator[Problem]:
    """Yield problems for the `silent` nodes, which do not answer.

    `told` are the nodes that the problem of a leaderless group already names. They are left out,
    unless there is an error to show for them.
    """
    up = [it for it, node in state.nodes.items() if node.up]
    # If the console's node reaches none of several others, it may itself be cut off.
    if state.node_id and len(silent) > 1 and len(up) == 1:
        refusals = {it: state.nodes[it].refusal for it in silent}
        first = min(silent)
        refusal = refusals[first] if all(refusals.values()) else ""
        example = refusal and f" Node {first} {refusal.removeprefix(f'node {first} ')}."
        yield Problem(
            Level.RISK,
            f"Node {state.node_id}, which shows this page, reaches no other node.",
            "Either all others are down, or this one is cut off and the cluster serves without it."
            + example,
            sentence(refusal and advice.next_step(refusal)) or "Open the console of another node.",
            past=f"Node {state.node_id} reached no other node",
            key=CUT_OFF,
            elsewhere=not refusal,
        )
        return
    # Nodes with the same next step and the same error share a problem. A node that others still
    # reach is left to `_faulty`, which shows its `shortcomings`.
    alike: dict[tuple[str, str], list[int]] = {}
    for node_id in sorted(silent):
        node = state.nodes[node_id]
        if not node.reached_by and (node.error or node_id not in told):
            step = node.refusal and advice.next_step(node.refusal)
            alike.setdefault((step, node.error and f": {node.error}"), []).append(node_id)
    for (step, error), node_ids in alike.items():
        them = _verb(node_ids, "it", "them")
        they_run = _verb(node_ids, "it runs", "they run")
        yield Problem(
            Level.RISK,
            f"{capital(nodes_by_machine(node_ids, _machines(state)))} cannot be reached{error}.",
            sentence(state.nodes[node_ids[0]].refusal) or _spare(state, node_ids),
            sentence(step) or f"Start {them} again. If {they_run}, check the network.",
            key=(UNREACHABLE, step),
            subjects=tuple(node_ids),
            shown=Shown.NOW,
        )


def _absences(state: State, silent: set[int]) -> Iterator[Problem]:
    """Yield a problem for each silent node, so that the console can later show when it was away."""
    machines = _machines(state)
    for node_id in sorted(silent):
        name = capital(nodes_by_machine([node_id], machines))
        yield Problem(
            Level.RISK,
            f"{name} cannot be reached.",
            past=f"{name} could not be reached",
            key=(UNREACHABLE, node_id),
            subjects=(node_id,),
            node_ids=(node_id,),
            shown=Shown.AFTERWARDS,
        )


def _spare(state: State, node_ids: Sequence[int]) -> str:
    """Return which groups one more failure could stop, now that these nodes are down."""
    tight = []
    for gid, group in state.groups.items():
        up = sum(state.nodes[it].up for it in group.voters if it in state.nodes)
        if {*group.voters} & {*node_ids} and group.leader and up == len(group.voters) // 2 + 1:
            tight.append(gid)
    return f"One more failure could stop {named_groups(tight)}." if tight else ""


def _faulty(state: State) -> Iterator[Problem]:
    """Yield a problem for each fault and each shortcoming of each node."""
    read_only = {it.refuses for it in state.groups.values() if it.refuses and it.leader}
    for node_id, node in sorted(state.nodes.items()):
        name = capital(nodes_by_machine([node_id], {node_id: node.machine}))
        for what, todo in node.shortcomings:
            yield Problem(Level.RISK, f"{name} {what}.", todo=todo, key=(node_id, what))
        for why in node.faults:
            code = code_of(why)
            # `_refusing` already shows this message for the groups that take no writes.
            implied = code is Code.DISK_FULL and why.endswith(tuple(read_only))
            # The message of a stalled disk has a time, which changes while the fault lasts.
            stalled = code is Code.DISK_STALLED
            subject = code if stalled else why.partition(":")[0]
            yield Problem(
                Level.RISK,
                f"{name}: {why}.",
                todo=sentence(advice.next_step(why)),
                past=f"{name}: the disk did not answer" if stalled else "",
                key=("faulty", node_id, subject),
                node_ids=(node_id,),
                shown=Shown.AFTERWARDS if implied else Shown.ALWAYS,
            )


def _warned(state: State) -> Iterator[Problem]:
    """Yield the warnings of nodes; the same warning of several nodes is one problem."""
    by_warning: dict[str, list[int]] = {}
    for node_id, node in sorted(state.nodes.items()):
        for warning in node.warnings:
            by_warning.setdefault(warning, []).append(node_id)
    for warning, node_ids in by_warning.items():
        yield Problem(
            Level.RISK,
            f"{listed('Node', node_ids)}: {warning}.",
            key=("warned", warning),
            node_ids=tuple(node_ids),
        )


def _moves(state: State) -> Iterator[Problem]:
    """Yield the moves that make no progress, and a note if an operator has paused the moves."""
    by_cause: dict[tuple[int, int, str], list[BucketRange]] = {}
    for move in state.hanging:
        by_cause.setdefault((move.source, move.target, move.why), []).append(move.buckets)
    for (source, target, why), ranges in by_cause.items():
        databases = _named_databases(databases_in(ranges)) if state.standalone else ""
        named = databases or _named_ranges(coalesced(ranges))
        name = f"The move of {named} from group {source} to group {target}"
        yield Problem(
            Level.RISK,
            f"{name} makes no progress.",
            why and f"The leader of group {target} reports: {why}.",
            "See what it waits for",
            "eraft status",
            past=f"{name} made no progress",
            key=("hanging", source, target),
        )
    if state.paused:
        yield Problem(
            Level.NOTE,
            f"{capital(_parts(state))} are waiting to move, but moves are paused.",
            todo="Resume them",
            command="eraft meta resume",
            past=f"{capital(_parts(state))} were waiting to move, but moves were paused",
            key=("paused",),
        )


def _drained(state: State) -> Iterator[Problem]:
    """Yield the drained machines, each with the step that fits its state."""
    used = _used(state)
    for name in sorted({it.machine for it in state.nodes.values() if it.drained}):
        nodes = {it: node for it, node in state.nodes.items() if node.machine == name}
        if used & {*nodes}:
            what = f"Machine {name} is drained, but groups still use it."
            step = "If its drain or removal was interrupted, run that command again.", ""
        elif any(it.up for it in nodes.values()):
            what = f"Machine {name} is drained."
            serves = any(it.serves for it in nodes.values())
            step = ("To give it replicas again", advice.BALANCE) if serves else ("", "")
        else:
            what = f"Machine {name} is drained, and does not answer."
            step = "", ""
        past = f"Machine {name} was drained"
        yield Problem(Level.NOTE, what, "", *step, past=past, key=("drained", name))


def _lacking(state: State) -> Iterator[Problem]:
    """Yield the groups that drains or removals have left with fewer replicas.

    During a drain, a group with only one or two replicas is at risk. After a removal it gets only a
    note, because the operator may want so small a cluster.
    """
    is_temporary = any(it.drained for it in state.nodes.values())
    alike: dict[tuple[int, int], list[int]] = {}
    for gid, group in sorted(state.groups.items()):
        if not group.changing and len(group.voters) < group.wanted_replicas:
            alike.setdefault((len(group.voters), group.wanted_replicas), []).append(gid)
    for (count, wanted), gids in alike.items():
        (clause,) = advice.fewer_replicas(dict.fromkeys(gids, (count, wanted)))
        yield Problem(
            Level.RISK if is_temporary and count in _DANGERS else Level.NOTE,
            sentence(clause),
            _DANGERS.get(count, ""),
            "eraft restores the number once a machine that is not drained has room.",
            past=f"{capital(named_groups(gids))} had fewer replicas",
            key=("lacking", count, wanted),
        )


def _badly_placed(state: State) -> Iterator[Problem]:
    """Yield the groups that a single failure could stop for good."""
    machines = _machines(state)
    stable = {gid: it for gid, it in sorted(state.groups.items()) if not it.changing}
    shared = {gid: advice.shared_machines(it.voters, machines) for gid, it in stable.items()}
    crowded = [gid for gid in stable if shared[gid]]
    single = [gid for gid, it in stable.items() if len(it.voters) == 1 and len(machines) > 2]
    alone = [gid for gid in single if stable[gid].wanted_replicas <= 1]  # `_lacking` has the others
    names = {*machines.values()} - {""}
    running = {it: name for it, name in machines.items() if state.nodes[it].serves}
    if crowded:
        name = capital(named_groups(crowded))
        where = listed("machine", {it for gid in crowded for it in shared[gid]})
        yield Problem(
            Level.RISK,
            f"{name} {_verb(crowded, 'has', 'have')} several replicas on {where}.",
            "Replicas on one machine fail together.",
            *_spreading(state, crowded, running),
            past=f"{name} had several replicas on one machine",
            key=("crowded",),
        )
    if alone:
        name = capital(named_groups(alone))
        yield Problem(
            Level.RISK,
            f"{name} {_verb(alone, 'has', 'have')} a single replica.",
            "If its node is lost, the data is lost.",
            *(
                ("Add replicas", advice.more_replicas(alone[0], names))
                if len({name or it for it, name in running.items()}) > 1
                else (_MORE_MACHINES, "")
            ),
            past=f"{name} had a single replica",
            key=("alone",),
        )


def _spreading(state: State, gids: Sequence[int], running: Mapping[int, str]) -> tuple[str, str]:
    """Return the step and the command for groups that have several replicas on one machine."""
    machines = _machines(state)
    used = [{machines.get(it) for it in state.groups[gid].voters} for gid in gids]
    if any({*running.values()} - it for it in used):
        return "Spread them", advice.BALANCE
    if {*running.values()} < {*machines.values()}:
        return _MORE_MACHINES, ""
    return "Add machines, then spread them", advice.BALANCE


def _at_stake(state: State, kind: str, places: Mapping[int, str]) -> Iterator[Problem]:
    """Yield the zones or machines whose loss would stop groups.

    `kind` is "zone" or "machine", and `places` maps each node to its zone or machine. With three
    places or more, the replicas could be spread, so the problem is a risk. Otherwise it is a note.
    """
    stopped: dict[str, list[int]] = {}
    for gid, group in sorted(state.groups.items()):
        voters = group.voters
        # `_badly_placed` reports these groups already.
        is_told = advice.shared_machines(voters, places) or advice.is_alone(voters, places)
        if not (group.changing or (kind == "machine" and is_told)):
            for name in group.vital[kind] if group.vital else advice.vital(voters, places):
                stopped.setdefault(name, []).append(gid)
    # Count only the places that could take replicas. A drained machine cannot. A machine
    # that is up but has no replicas yet counts for its zone, as it is about to get its share.
    used = _used(state)
    places = {
        it: name
        for it, name in places.items()
        if not state.nodes[it].drained
        and (it in used or (kind == "zone" and state.nodes[it].serves))
    }
    for name, gids in sorted(stopped.items()):
        what = f"The loss of {kind} {name} would stop {named_groups(gids)}."
        if advice.has_three(places):
            past = f"{capital(named_groups(gids))} depended on {kind} {name}"
            todo = "Spread the replicas"
            yield Problem(Level.RISK, what, "", todo, advice.BALANCE, past, key=(kind, name))
        else:
            why = f"To survive that, a group needs three {kind}s."
            yield Problem(Level.NOTE, what, why, key=(kind, name, "few"), shown=Shown.ON_REQUEST)


def _parts(state: State) -> str:
    """Return the word for the units that move between groups: buckets, or databases."""
    return parts_of(STANDALONE if state.standalone else CLUSTER)


def _used(state: State) -> set[int]:
    """Return the nodes that have replicas."""
    return {it for group in state.groups.values() for it in group.voters}


def _machines(state: State) -> dict[int, str]:
    return {node_id: node.machine for node_id, node in state.nodes.items()}


def _ranges_of(state: State, gids: Iterable[int]) -> tuple[BucketRange, ...]:
    """Return the buckets of these groups, with adjacent ranges merged."""
    return coalesced(it for gid in gids for it in state.groups[gid].ranges)


def _named_ranges(ranges: Sequence[BucketRange]) -> str:
    """Return the names of up to three ranges of buckets, otherwise the number of buckets."""
    named = [str(start) if start == end else f"{start}-{end}" for start, end in ranges[:3]]
    if len(ranges) > 3:
        return f"{count_buckets(ranges)} buckets"
    return f"buckets {', '.join(named)}"


def _verb(of: Sequence[object], singular: str, plural: str) -> str:
    return singular if len(of) == 1 else plural
