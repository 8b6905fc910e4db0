"""The causes of a cluster's problems, and the next steps against them.

The module has three parts: the next step for each fault code, the rules that tell why a group has
no leader or is badly placed, and helpers that name nodes and groups in sentences. `problems.py`
builds its problems from them, and several commands use the same wording.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from enum import Enum
from typing import NamedTuple

from eraft.diagnosis.faults import Code, code_of
from eraft.quoting import counted
from eraft.types import METASERVER_GID

BALANCE = "eraft machine balance"
_QUARANTINE = "see docs/runbooks/quarantine.md for the cause, and how to replace the replica"
NEXT_STEPS = {
    Code.SUSPENDED: _QUARANTINE,
    Code.FORMATTED_AGAIN: "replace it: it has lost its votes and its log, so the others refuse it",
    Code.REMOVED: "stop it: only a node with an empty directory can join",
    Code.BOOTSTRAP_LIST: "format it with the same --metaserver list as the others, or replace it",
    Code.TLS: "give all nodes certificates from the same CA: tls_cert, tls_key and tls_ca",
    Code.CERTIFICATE: "give it a certificate of this cluster: eraft certs",
    Code.VERSION: "start it with a newer eraft",
    Code.HANDSHAKE: "start all nodes with the same eraft: see docs/operate/upgrades.md",
    Code.NO_CONNECTION: "check the network and the firewall between the peer ports",
    Code.LOG_DAMAGED: "replace the node, and keep its directory until the cause is known",
    Code.QUARANTINED: _QUARANTINE,
    Code.DISK_FULL: "free disk space there; writes then resume automatically",
    Code.DISK_STALLED: "check the disk, or replace the node",
    Code.STORE_STALLED: "free disk space there, or check the disk; the node then resumes",
    Code.OTHER: "see its log for details",
}


def next_step(fault: str) -> str:
    """Return an operator's next step against a fault."""
    return NEXT_STEPS[code_of(fault)]


def duration(seconds: float) -> str:
    """Return a time span in its two largest units."""
    whole = int(seconds)
    if whole < 60:
        return f"{whole}s"
    if whole < 3600:
        return f"{whole // 60}m{whole % 60:02}s"
    return f"{whole // 3600}h{whole % 3600 // 60:02}m"


class NodeState(NamedTuple):
    """The state of a node, from its reply to STATUS or from its reports to the console."""

    machine: str = ""
    up: bool = True
    """Whether the node answers."""
    refusal: str = ""
    """The reason for which the handshake with the node fails."""
    faults: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    damaged: bool = False
    """Whether its log is damaged, so that all of its replicas are lost."""
    quarantined: tuple[tuple[int, str], ...] = ()
    """The groups whose replicas are quarantined there, each with the reason."""
    zone: str = ""
    drained: bool = False
    """Whether an operator has drained the node's machine, so that it should have no replicas."""

    # The remaining fields are known only to `eraft status`, which asks every node.
    error: str = ""
    """The reason for which the node gave no answer."""
    reached_by: tuple[int, ...] = ()
    """The nodes that are connected to it, although it gave no answer."""
    shortcomings: tuple[tuple[str, str], ...] = ()
    """The reasons why others cannot rely on the running node, each with the next step."""
    removed: bool = False
    """Whether it is no longer in the cluster, and only answers because it was asked by name."""

    @property
    def serves(self) -> bool:
        """Whether it could take replicas, if it is not drained."""
        return self.up and not (self.damaged or self.refusal or self.removed)

    def lacks(self, gid: int) -> bool:
        """Return whether the node's replica of a group is unavailable: down, or quarantined."""
        return not self.up or any(gid == it for it, _ in self.quarantined)

    def has_lost(self, gid: int) -> bool:
        """Return whether the node's replica of a group is known to be lost for good.

        A node that was formatted again has an empty data directory. A suspended replica is not
        lost, because it returns when its node restarts.
        """
        return (
            self.damaged
            or code_of(self.refusal) is Code.FORMATTED_AGAIN
            or any(gid == it and code_of(why) is not Code.SUSPENDED for it, why in self.quarantined)
        )


class Advice(NamedTuple):
    """The cause of a problem, and the next step."""

    why: str
    todo: str
    """The operator's next step, or "" if the problem passes by itself."""
    command: str = ""


class Cause(Enum):
    """The reason for which a group has no leader."""

    LOST = "most replicas are lost for good"
    MISSING = "there is no majority"
    OUT_OF_SIGHT = "some replicas run, and only cannot be asked"
    ELECTION = "an election is under way"
    UNKNOWN = "a majority is there, and none leads"


def cause(
    gid: int, voters: Collection[int], nodes: Mapping[int, NodeState], *, electing: bool = False
) -> tuple[Cause, set[int]]:
    """Return why a group with replicas on these nodes has no leader, and which nodes cause that.

    `electing`: the group has had a leader until recently.
    """
    quorum = len(voters) // 2 + 1
    gone = {it for it in voters if it in nodes and nodes[it].has_lost(gid)}
    away = {it for it in voters if it in nodes and nodes[it].lacks(gid)} - gone
    if voters and len(voters) - len(gone) < quorum:
        return Cause.LOST, gone
    if unseen := {it for it in voters if it in nodes and nodes[it].reached_by}:
        return Cause.OUT_OF_SIGHT, unseen
    if voters and len(voters) - len(gone) - len(away) < quorum:
        return Cause.MISSING, away
    return Cause.ELECTION if electing else Cause.UNKNOWN, set()


def without_leader(why: Cause, node_ids: Collection[int], machines: Mapping[int, str]) -> Advice:
    """Return why groups have no leader, and the next step.

    `node_ids` are the nodes that `cause` has blamed. `machines` maps node ids to machine names.
    """
    where = nodes_by_machine(node_ids, machines)
    if why is Cause.LOST:
        return Advice(
            f"Most replicas are lost for good: those on {where}.",
            "See what is left, and what a recovery would lose",
            "eraft recover all",
        )
    if why is Cause.MISSING:
        run = "it runs" if len(node_ids) == 1 else "they run"
        return Advice(
            f"A leader needs a majority of the replicas, but those on {where} are unavailable.",
            f"Start {where} again. If {run}, check the network. If the disks are lost:"
            " see docs/runbooks/lost-majority.md",
        )
    if why is Cause.OUT_OF_SIGHT:
        return Advice(
            "Some replicas run, but cannot be reached from here.",
            f"Ask from a machine that reaches {where}.",
        )
    if why is Cause.ELECTION:
        return Advice("An election is under way, which takes about a second.", "")
    return Advice(
        "A majority of the replicas can be reached, but has elected no leader.",
        "Check the logs of the nodes, their disks, and the network between them:"
        " see docs/runbooks/no-leader.md",
        "eraft status",
    )


def shared_machines(node_ids: Iterable[int], machines: Mapping[int, str]) -> list[str]:
    """Return the machines that host several of these nodes. `machines` maps node ids to names."""
    counts = Counter(machines.get(node_id, "") for node_id in node_ids)
    return sorted(name for name, count in counts.items() if name and count > 1)


def vital(voters: Collection[int], names: Mapping[int, str]) -> list[str]:
    """Return the machines or zones whose loss would leave these voters without a majority.

    `names` maps each node of the cluster to its machine or its zone. If the whole cluster is on one
    machine or in one zone, the result is empty, because no placement could survive that loss. For
    that test, the nodes without a name count together as one further machine or zone.
    """
    counts = Counter(names.get(node_id, "") for node_id in voters)
    found = sorted(name for name, count in counts.items() if name and 2 * count >= len(voters))
    return found if len({*names.values()}) > 1 else []


def has_three(names: Mapping[int, str]) -> bool:
    """Return whether there are three machines or zones, so that a group can survive losing any.

    Nodes without a name do not count.
    """
    return len({*names.values()} - {""}) > 2


def is_alone(node_ids: Collection[int], machines: Mapping[int, str]) -> bool:
    """Return whether a group has a single replica, although the cluster has room for three.

    A node without a machine name counts as a machine of its own.
    """
    return len(node_ids) == 1 and len({name or it for it, name in machines.items()}) > 2


def more_replicas(gid: int, machines: Iterable[str]) -> str:
    """Return the command that gives a group more replicas."""
    return BALANCE if any(machines) else f"eraft meta replicas {gid} --add NODE_ID NODE_ID"


def fewer_replicas(counts: Mapping[int, tuple[int, int]]) -> list[str]:
    """Return clauses such as "group 3 has 2 replicas instead of 3".

    `counts` maps each gid to its present and its wanted number of replicas. Groups with the same
    two numbers share a clause.
    """
    alike: dict[tuple[int, int], list[int]] = {}
    for gid, both in sorted(counts.items()):
        alike.setdefault(both, []).append(gid)
    return [
        f"{named_groups(gids)} {'has' if len(gids) == 1 else 'have'}"
        f" {counted(count, 'replica')} instead of {wanted}"
        for (count, wanted), gids in alike.items()
    ]


def count_buckets(ranges: Iterable[tuple[int, int]]) -> int:
    """Return the number of buckets in inclusive ranges."""
    return sum(end - start + 1 for start, end in ranges)


def buckets_to_move(moves: Iterable[Sequence[int]], wanted: Iterable[Sequence[int]]) -> int:
    """Return how many buckets are moving or wait to move, from these fields of a config table.

    A move begins with its epoch, its first bucket and its last bucket. `wanted` has the ranges that
    are to go to another group, but have no open move yet.
    """
    moving = [(start, end) for _, start, end, *_ in moves]
    return count_buckets([*moving, *((start, end) for start, end, _ in wanted)])


def name_of(gid: int) -> str:
    """Return `group 3`, or `the metaserver`."""
    return f"group {gid}" if gid != METASERVER_GID else "the metaserver"


def named_groups(gids: Sequence[int]) -> str:
    """Return the names of groups, among which the metaserver is never called group 0."""
    data = [gid for gid in gids if gid != METASERVER_GID]
    if not data:
        return "the metaserver"
    return f"{'the metaserver and ' if METASERVER_GID in gids else ''}{listed('group', data)}"


def nodes_by_machine(node_ids: Collection[int], machines: Mapping[int, str]) -> str:
    """Return the names of nodes and their machines, of which at most three are named."""
    by_machine: dict[str, list[int]] = {}
    for node_id in sorted(node_ids):
        by_machine.setdefault(machines.get(node_id, ""), []).append(node_id)
    found = [f"{listed('node', ids)}{name and f' on {name}'}" for name, ids in by_machine.items()]
    if len(found) > 3:
        found[2:] = [f"{len(found) - 2} more machines"]
    return _joined(found)


def listed(what: str, numbers: Collection[int] | Collection[str]) -> str:
    """Return `group 3`, `groups 3 and 4`, or `groups 3, 4, 5, 6, 7 and 17 more`."""
    ordered = sorted(numbers)
    words = [str(number) for number in ordered]
    if len(words) > 6:
        words[5:] = [f"{len(words) - 5} more"]
    ending = "s" if len(ordered) > 1 else ""
    return f"{what}{ending} {_joined(words)}"


def _joined(words: list[str]) -> str:
    return " and ".join(filter(None, (", ".join(words[:-1]), *words[-1:])))


def capital(text: str) -> str:
    """Return a text with an upper-case first letter."""
    return text[0].upper() + text[1:]


def sentence(text: str) -> str:
    """Return a text that another part of eraft has written, as a sentence."""
    return f"{capital(text).rstrip('.')}." if text else ""
