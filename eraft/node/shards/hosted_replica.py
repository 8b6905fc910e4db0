"""The replica of a data group whose state machine is the user's own, and its requests.

A program that embeds eraft as a library (`eraft/host.py`) gets this kind of replica in place of a
`ShardReplica`. Its payloads are opaque bytes, and its replies are Python objects that never leave
the process. `forwarding.py` brings the proposals of followers to the leader.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, cast

from eraft.errors import NotApplied, NotLeader, Overloaded, stops_node
from eraft.node.replica.proposals import OUTCOME_UNKNOWN, OneReply, Proposal
from eraft.node.replica.read_request import LoneRead
from eraft.node.replica.replica import Replica
from eraft.node.replica.replica_host import ReplicaHost, StoredReplica
from eraft.raft import fast_path
from eraft.shardkv.urgency import Urgency
from eraft.storage import hosted_rows
from eraft.storage.state_machine import StateMachineFactory

logger = logging.getLogger("eraft.replica")

OnReply = Callable[[Any], None]
OnError = Callable[[Exception], None]


class MissingReply(str):
    """A stand-in for a reply that `apply` has failed to make. Its text says what went wrong."""


def not_leader(host: ReplicaHost, gid: int) -> NotLeader:
    """Return the error for a request to a node that does not lead; it names the leader if known."""
    if gid not in host.table.groups:
        return NotLeader(
            f"group {gid} does not exist as far as node {host.node_id} knows: "
            "`eraft meta join` makes it, or `groups` of `Host.member`"
        )
    address = host.table.nodes.get(host.leader_of(gid))
    leader = "" if address is None or address.node_id == host.node_id else address.client
    text = f"node {host.node_id} does not lead group {gid}; its leader is {leader or 'not known'}"
    quarantined = [str(it) for it, peer in sorted(host.peers.items()) if peer.quarantined]
    if quarantined and not leader:
        text += f", and node {', '.join(quarantined)} is quarantined: its log says why"
    return NotLeader(text, leader)


class HostedReplica(Replica):
    """Proposes each payload as an entry of its own, which has one reply."""

    def __init__(
        self, host: ReplicaHost, stored: StoredReplica, factory: StateMachineFactory
    ) -> None:
        super().__init__(host, *stored, factory(stored.state.gid, stored.rows))
        self._factory = factory
        self._awaited: dict[int, int] = {}
        """By node id: the index of an applied entry that the node waits for, as after it has
        forwarded a proposal. The item is removed once the node has been told of the commit."""

    @property
    def applies_at_once(self) -> bool:  # type: ignore[override]
        """Whether the program waits for an entry that another replica commits.

        Forwarded proposals wait in `deposed`, like those of a leader that has lost its role.
        """
        return bool(self.proposals.deposed)

    def request(self, payload: bytes, on_reply: OnReply, on_error: OnError) -> int:
        """Propose a payload as leader; return the index of its entry.

        Raises:
            NotApplied: it was not proposed; a subclass or the text says why.
        """
        if not self.serving:
            raise not_leader(self.host, self.gid)
        if self.saturated:
            raise Overloaded(f"group {self.gid}: too much is not applied yet")
        refusal = self.host.write_refusal(self.gid, Urgency.EXCHANGE)  # any payload may grow
        if refusal is not None:
            raise NotApplied(refusal.decode())
        index = self.propose(payload, [OneReply(on_reply, on_error, self.turn.now_s)])
        self.turn.touch(self)
        return index

    def request_for_follower(self, node_id: int, payload: bytes) -> int:
        """Propose a forwarded payload as `request` does. The follower makes the reply itself."""

        def on_reply(_: object) -> None:
            self._awaited[node_id] = index

        index = self.request(payload, on_reply, lambda _: None)
        return index

    def tell_all_followers(self) -> None:
        """As leader, let each follower know of the applied entries as soon as it has them."""
        others = {*self.members.nodes.values()} - {self.host.node_id}
        self._awaited = dict.fromkeys(others, self.applied)
        self._tell_commit()

    def on_applied(self) -> None:
        if self._awaited:
            self._tell_commit()

    def advance(self) -> None:
        if self._awaited:
            self._tell_commit()
        super().advance()

    def _tell_commit(self) -> None:
        """Tell waiting followers of the commit, so that they need not wait for the next heartbeat.

        That has to wait until a follower has acknowledged its entry, because a heartbeat carries no
        commit index beyond the acknowledged entries.
        """
        nodes = self.members.nodes
        peers = self.host.peers
        matched = {nodes.get(it.replica_id): it.match_index for it in self.raft.status().peers}
        is_due = False
        for node_id, index in [*self._awaited.items()]:
            if node_id not in matched or not peers[node_id].connected:
                del self._awaited[node_id]
            elif matched[node_id] >= index:
                del self._awaited[node_id]
                is_due = True
        if is_due:
            self.raft.broadcast_commit()
            self.turn.touch(self)

    def await_entry(self, index: int, term: int, waiter: OneReply) -> None:
        """Answer a waiter once an entry is committed at the index of its forwarded proposal."""
        if self.retired or index <= self.applied:
            waiter.fail(OUTCOME_UNKNOWN)  # the entry has overtaken the leader's answer
            return
        proposal = Proposal(index, term, 0, self.turn.now_s, [waiter])
        proposal.deadline_s = waiter.deadline_s
        self.proposals.put_back(proposal)
        # Node 0 turns the fast path of appends off, because that path applies entries late.
        fast_path.enable_fast_path(self.raft, 0)
        self.advance()

    def resolve(self, proposal: Proposal, replies: list[Any]) -> None:
        """Hand the entry's reply to its waiter.

        If `apply` has made no reply or several, the waiter gets a `MissingReply`. Replies never
        leave this process, so the mistake does not affect the replicated state.
        """
        if len(replies) != 1:
            text = (
                f"group {self.gid}: entry {proposal.index} is applied, but `apply` has appended"
                f" {len(replies)} replies. It must call `replies.append` exactly once on every"
                " path, and its return value is ignored"
            )
            logger.error("%s", text)
            replies = [MissingReply(text)]
        proposal.resolve(replies)

    def on_rows_replaced(self) -> None:
        self.state_machine = self._factory(self.gid, self.rows)


class HostedRead(LoneRead):
    """A linearizable read of a program: it calls a function with the state machine and its rows."""

    __slots__ = ("_function", "_on_error", "_on_reply", "_replica")

    def __init__(
        self,
        replica: HostedReplica,
        function: Callable[[Any, hosted_rows.ReplicaRows], Any],
        on_reply: OnReply,
        on_error: OnError,
    ) -> None:
        super().__init__(replica.turn)
        self._replica = replica
        self._function = function
        self._on_reply = on_reply
        self._on_error = on_error

    def serve(self, replica: HostedReplica) -> bool:
        rows = cast(hosted_rows.ReplicaRows, replica.rows)
        with hosted_rows.read_only(rows):
            found = self._function(replica.state_machine, rows)
        self._on_reply(found)
        return True

    def reroute(self) -> None:
        self._on_error(not_leader(self._replica.host, self._replica.gid))

    def expire(self) -> None:
        gid = self._replica.gid
        self._on_error(NotApplied(f"group {gid}: no position was confirmed in time"))

    def close_on_error(self, error: Exception) -> None:
        if stops_node(error):
            raise error
        self._on_error(error)
