"""Membership changes: reconciliation of a group's configuration with the config table.

The table has the wanted members, the group's configuration (`ConfState`) the present ones. The
leader of the group compares them. First each new replica becomes a learner. Once all learners have
nearly caught up, one change promotes them and removes the old replicas (joint consensus,
dissertation, sections 4.2.1 and 4.3). `next_step` decides from the present state alone, so a new
leader resumes where the last one stopped.

Before its first change in a term, a leader asks the metaserver for the table's version: a stale
table would bring removed replicas back.

`ReplicaEvents` calls the `Reconciler` of a group in each tick of the group's leader.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from eraft.errors import RequestError
from eraft.metaserver.operations import Query, Settle
from eraft.metaserver.parts import Group
from eraft.node.peers.known import Peers
from eraft.node.replica.member_changes import change_members
from eraft.node.replica.replica import Replica
from eraft.node.table.meta_client import MetaClient
from eraft.raft.confchange import Change, ChangeKind
from eraft.types import ConfState

logger = logging.getLogger("eraft.reconcile")

PROMOTE_WITHIN_ENTRIES = 128  # the max lag of a learner that is promoted to a voter
# A leader that is to be removed tries this often to transfer leadership. Then it removes itself.
RECONCILE_TRANSFERS = 3


@dataclass(slots=True, frozen=True)
class Situation:
    """A leader's view of its group."""

    group: Group
    """The group in the config table, with the wanted members."""
    conf: ConfState
    leader_id: int
    last_index: int
    matched: Mapping[int, int]
    """The match index of each other member."""
    reachable: frozenset[int]
    """The members that have answered lately, the leader among them."""


@dataclass(slots=True, frozen=True)
class Step:
    """The next step: a membership change, or waiting.

    With `transfer_to` the leader is to be removed, and first tries to transfer leadership to that
    replica. Without `what` only the report to the metaserver is left to do.
    """

    what: str
    """A description for operators: "adds replica 4 on node 4 as a learner"."""
    changes: tuple[Change, ...] = ()
    transfer_to: int = 0


DONE = Step("")


def report(group: Group, conf: ConfState) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """Return which joining replicas have become voters, and which leaving ones are out."""
    joined = tuple(it for it in group.joining if it in conf.voters)
    left = tuple(it.replica_id for it in group.leaving if it.replica_id not in conf.members)
    return joined, left


def next_step(now: Situation) -> Step:
    """Return the next step from the present members to the wanted ones.

    The leader waits, and says so, instead of a change after which it could not
    reach a majority of the voters. A replica that replaces another one on the
    same node is added only after that one is removed.
    """
    group = now.group
    conf = now.conf
    if conf.outgoing:
        return Step("waits until the joint configuration is left")
    leaving = {it.replica_id for it in group.leaving}
    occupied = {it.node_id for it in group.leaving}
    # These new replicas have to wait, because their nodes still have a leaving one.
    in_place = {
        it.replica_id
        for it in group.replicas
        if it.node_id in occupied and it.replica_id not in conf.members
    }
    for replica_id in conf.learners:
        if replica_id in leaving:
            what = f"gives up {_named(group, replica_id)}, which is no longer wanted"
            return Step(what, (Change(ChangeKind.REMOVE, replica_id),))
    for replica_id in group.joining:
        if replica_id not in conf.members and replica_id not in in_place:
            what = f"adds {_named(group, replica_id)} as a learner"
            return Step(what, (Change(ChangeKind.ADD_LEARNER, replica_id),))
    learners = [it for it in group.joining if it in conf.learners]
    lagging = [it for it in learners if not _caught_up(now, it)]
    if lagging:
        names = ", ".join(_named(group, it) for it in lagging)
        gone = [it for it in lagging if it not in now.reachable]
        why = f"; replica {_ids(gone)} cannot be reached" if gone else ""
        return Step(f"waits until {names} has caught up{why}")
    target = {*conf.voters} - leaving | {*learners}
    if target == {*conf.voters}:
        return Step("waits until the replaced replica is forgotten") if in_place else DONE
    return _change_voters(now, target)


def _named(group: Group, replica_id: int) -> str:
    node_id = next(it.node_id for it in group.members if it.replica_id == replica_id)
    return f"replica {replica_id} on node {node_id}"


def _caught_up(now: Situation, replica_id: int) -> bool:
    """Return whether the learner is near enough to the leader to vote without delaying commits."""
    matched = now.matched.get(replica_id, 0)
    near = matched + PROMOTE_WITHIN_ENTRIES >= now.last_index
    return matched > 0 and near and replica_id in now.reachable


def _change_voters(now: Situation, target: set[int]) -> Step:
    """Return the step that makes the replicas in `target` the voters, in one change."""
    conf = now.conf
    if not target:
        return Step("refuses to remove the only voter before there is another one")
    needed = len(target) // 2 + 1
    reached = target & now.reachable
    if len(reached) < needed:
        return Step(
            "refuses to go on without a quorum: of the voters"
            f" {_ids(target)} it would have then, {_ids(reached) or 'none'} can be reached and"
            f" {needed} are needed"
        )
    joining = sorted(target - {*conf.voters})
    leaving = sorted({*conf.voters} - target)
    changes = [Change(ChangeKind.ADD_VOTER, it) for it in joining]
    changes += [Change(ChangeKind.REMOVE, it) for it in leaving]
    # A leader that is to leave first hands over to the most advanced voter that stays.
    stay = target & {*conf.voters} & now.reachable
    if now.leader_id not in target and stay:
        successor = max(sorted(stay), key=lambda it: now.matched.get(it, 0))
        what = f"hands over to replica {successor}, because it leaves"
        return Step(what, tuple(changes), successor)
    parts = [f"makes replica {_ids(joining)} a voter"] if joining else []
    parts += [f"removes replica {_ids(leaving)}"] if leaving else []
    return Step(" and ".join(parts), tuple(changes))


def _ids(replica_ids: set[int] | list[int]) -> str:
    return " ".join(map(str, sorted(replica_ids)))


class Reconciler:
    """Carries out the steps for one replica while it leads its group."""

    def __init__(self, replica: Replica, peers: Peers, meta: MetaClient) -> None:
        self._replica = replica
        self.what = ""
        """The leader's current step, for operators; empty if nothing is to change."""
        self._peers = peers
        self._meta = meta
        self._term = 0
        self._seen: dict[int, int] = {}
        """When each member was last active, in ticks."""
        self._tick = 0
        self._transfers = 0
        self._confirmed_version: int | None = None
        """The table's version at the metaserver, asked for in this term; None before the answer."""
        self._proposed = 0
        """The index of the last change that this replica proposed."""
        self._asking = self._reporting = False

    def tick(self) -> None:
        """Take the next step if there is one; the replica leads."""
        replica = self._replica
        raft = self._replica.raft
        group = replica.host.table.groups.get(replica.gid)
        if group is None or not group.changing:
            self._say("")
            return
        if raft.term != self._term:
            self._begin(raft.term)
        # Only one step is under way at a time: a leadership transfer, or a proposed change.
        if not raft.transferee and replica.applied >= self._proposed:
            self._advance(group)

    def _begin(self, term: int) -> None:
        """Begin a new term: answers to requests of earlier terms no longer count."""
        self._term = term
        self.what = ""
        self._confirmed_version = None
        self._seen.clear()
        self._transfers = 0
        self._proposed = 0
        self._asking = self._reporting = False

    def _advance(self, group: Group) -> None:
        step = next_step(self._situation(group))
        if not self._up_to_date():
            self._say("waits for the metaserver to confirm the config table")
            return
        joined, left = report(group, self._replica.raft.conf)
        if (joined or left) and not self._reporting:
            self._report(Settle(self._replica.gid, joined, left))
        self._take(step)

    def _situation(self, group: Group) -> Situation:
        replica = self._replica
        self._tick += 1
        status = replica.raft.status()
        for peer in status.peers:
            if peer.active:
                self._seen[peer.replica_id] = self._tick
        # The Raft core forgets at every quorum check which peers were active, so `_seen` remembers
        # that. A peer that has crashed is noticed at once, because its connection closes.
        since = self._tick - replica.raft.config.election_ticks
        reachable = {
            replica_id
            for replica_id, tick in self._seen.items()
            if tick > since
            and (home := self._peers.get(replica.members.node_of(replica_id))) is not None
            and home.connected
        }
        return Situation(
            group,
            status.conf,
            replica.replica_id,
            status.last_index,
            {peer.replica_id: peer.match_index for peer in status.peers},
            frozenset(reachable | {replica.replica_id}),
        )

    def _say(self, what: str) -> None:
        if what != self.what:
            self.what = what
            if what:
                logger.info("group %d: the leader %s", self._replica.gid, what)

    # The metaserver

    def _up_to_date(self) -> bool:
        """Return whether this node's table is as new as any that an earlier leader acted on."""
        term = self._term
        if self._confirmed_version is not None:
            return self._replica.host.table.version >= self._confirmed_version

        def on_answer(answer: dict[str, Any]) -> None:
            if term == self._term:
                self._asking = False
                if "ok" in answer:
                    self._confirmed_version = answer["ok"]["version"]

        if not self._asking:
            self._asking = True
            self._meta.request(Query(), on_answer)
        return False

    def _report(self, settle: Settle) -> None:
        """Tell the metaserver which replicas have joined or left, for its config table."""
        term = self._term

        def on_answer(answer: dict[str, Any]) -> None:
            if term == self._term:
                self._reporting = False
                if "error" in answer:
                    logger.warning("group %d: report: %s", settle.gid, answer["error"])

        self._reporting = True
        self._meta.request(settle, on_answer)

    # The group

    def _take(self, step: Step) -> None:
        replica = self._replica
        self._say(step.what)
        try:
            if step.transfer_to and self._transfers < RECONCILE_TRANSFERS:
                self._transfers += 1
                replica.raft.transfer_leadership(step.transfer_to)
                replica.turn.touch(replica)
            elif step.changes:
                self._propose(step.changes)
        except RequestError as error:
            self._say(f"{step.what}: not now: {error}")

    def _propose(self, changes: tuple[Change, ...]) -> None:
        replica = self._replica
        group = replica.host.table.groups[replica.gid]
        added = {it.replica_id for it in changes if it.kind is not ChangeKind.REMOVE}
        addresses = [it for it in group.members if it.replica_id in added]
        change_members(replica, changes, addresses, lambda _: None)
        self._proposed = replica.raft.last_index


class Reconcilers:
    """The reconcilers of the replicas on this node."""

    def __init__(self, peers: Peers, meta: MetaClient) -> None:
        self._peers = peers
        self._meta = meta
        self._by_gid: dict[int, Reconciler] = {}

    def of(self, replica: Replica) -> Reconciler:
        """Return the reconciler of a replica, made when it is first asked for."""
        reconciler = self._by_gid.get(replica.gid)
        if reconciler is None:
            reconciler = self._by_gid[replica.gid] = Reconciler(replica, self._peers, self._meta)
        return reconciler

    def forget(self, gid: int) -> None:
        """Forget the replica of a group, which is gone."""
        self._by_gid.pop(gid, None)
