"""Checks of reads: their read index, its confirmation by a quorum, and that it is applied."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from eraft.node.node import Node
from eraft.node.replica.read_request import Read
from eraft.node.replica.replica import Replica
from eraft.raft.kinds import APPEND, APPEND_REPLY, HEARTBEAT, HEARTBEAT_REPLY
from eraft.types import Message
from tests.sim.check_state import Violation, is_quorum

if TYPE_CHECKING:
    from tests.sim.checks import Checks


def check_leases(nodes: Mapping[int, Node], node_id: int, leader: Replica) -> None:
    """Check that no leader of an earlier term has a lease, now that a replica is elected."""
    for other_id, node in nodes.items():
        other = node.replicas.get(leader.gid)
        if other is not None and other.raft.term < leader.raft.term and other.raft.has_lease:
            raise Violation(
                f"lease: node {node_id} leads group {leader.gid} in term {leader.raft.term}, but"
                f" node {other_id} has a lease of term {other.raft.term}"
            )


class ReadChecks:
    """A read sees everything that was committed when it was requested.

    The checks take the commit index from the first replica that has it. They also check how a
    leader confirms a read index: a majority has answered the leader in its term and after the
    request, so no other leader was elected before. Without this second check a stale read would
    show only by luck, if another leader committed a write at that moment. On a node that has
    had leases, `check_leases` takes its place.
    """

    def __init__(self, checks: Checks) -> None:
        self._checks = checks
        self._moment = 0
        self._contexts: dict[tuple[int, int, int], int] = {}
        """The newest context that each leader (group, term, replica id) has sent."""
        self._answers: dict[tuple[int, int, int], dict[int, int]] = {}
        """By leader and replica: the moment of the last answer."""
        self._due: dict[int, tuple[Read, int]] = {}
        """By identity: reads that wait, and the commit index when they came."""

    def sent(self, message: Message) -> None:
        """Called when a message with a context leaves."""
        if message.kind in (APPEND, HEARTBEAT):
            leader = (message.gid, message.term, message.sender)
            self._contexts[leader] = max(message.context, self._contexts.get(leader, 0))
        elif message.kind in (APPEND_REPLY, HEARTBEAT_REPLY):
            leader = (message.gid, message.term, message.to)
            if message.context > self._contexts.get(leader, 0):
                raise Violation(
                    f"read contexts: {message} answers a context that was not sent in its term"
                )
            self._moment += 1
            self._answers.setdefault(leader, {})[message.sender] = self._moment

    def watch(self, node_id: int, replica: Replica) -> None:
        """Observe when reads are requested, confirmed and served."""
        raft, checks = replica.raft, self._checks
        group = checks.group(replica.gid)
        read_index = raft.read_index
        on_read_index, on_lost = replica.reads.on_read_index, replica.reads.on_lost
        read, serve = replica.read, replica.serve_reads
        asked: dict[int, tuple[int, int, bool]] = {}

        def watched_read_index() -> int:
            ticket = read_index()
            self._moment += 1
            asked[ticket] = (self._moment, group.commit, replica.leading)
            return ticket

        def watched_position(ticket: int, index: int) -> None:
            moment, commit, as_leader = asked.pop(ticket)
            if index < commit:
                raise Violation(
                    f"read index: node {node_id} may read group {replica.gid} as of"
                    f" {index}, but {commit} was committed at the request"
                )
            if as_leader and not replica.host.leasing.was_enabled:
                self._confirmed(node_id, replica, moment)
            on_read_index(ticket, index)

        def watched_lost(ticket: int) -> None:
            asked.pop(ticket)
            on_lost(ticket)

        def watched_read(request: Read) -> None:
            self._due[id(request)] = (request, group.commit)
            read(request)

        def watched_serve(reads: list[Any]) -> None:
            for request in reads:
                _, commit = self._due.pop(id(request), (request, 0))
                if replica.applied < commit:
                    raise Violation(
                        f"read index: node {node_id} reads group {replica.gid} as of"
                        f" {replica.applied}, but {commit} was committed at the request"
                    )
            serve(reads)

        raft.read_index = watched_read_index  # type: ignore[method-assign]
        replica.reads.on_read_index = watched_position  # type: ignore[method-assign]
        replica.reads.on_lost = watched_lost  # type: ignore[method-assign]
        replica.read, replica.serve_reads = watched_read, watched_serve  # type: ignore[method-assign]

    def _confirmed(self, node_id: int, replica: Replica, moment: int) -> None:
        raft = replica.raft
        answers = self._answers.get((replica.gid, raft.term, replica.replica_id), {})
        confirmed = {replica.replica_id}
        confirmed |= {replica_id for replica_id, when in answers.items() if when > moment}
        confs = (*self._checks.confs(node_id, replica), raft.conf)
        if not any(is_quorum(conf, confirmed.__contains__) for conf in confs):
            raise Violation(
                f"read quorum: node {node_id} reads group {replica.gid} as leader of term"
                f" {raft.term}, but since the request only {sorted(confirmed)} have answered in it"
            )
