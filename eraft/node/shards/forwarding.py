"""Forwarding of a program's proposals from a follower to the leader of their group.

With the library, a program may propose on any node: `Forwarding.request` takes its payload.

The follower sends a payload once. The leader answers with the index and term of the entry that it
has appended, or with a refusal. The follower then waits for that index as a deposed leader would.
If the committed entry has that term, the follower's own state machine makes the reply, which
therefore needs no encoding. An entry of another term means *not applied*, as does a refusal.
Silence means *outcome unknown*. A connection delivers a frame at most once, so no payload is
applied twice.

Numbers are little-endian:

    FORWARD     u64 request id, u32 gid, the payload
    FORWARDED   u64 request id, u8 answer, u64 index, u64 term; after a refusal, in UTF-8, the
                leader's client address if the refusal names one, a zero byte, and the reason
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from typing import Final, NamedTuple

from eraft import features, limits
from eraft._impl import frames
from eraft.errors import NotApplied, NotLeader, Overloaded, ProtocolError, TransferUnderWay
from eraft.node.peers.channel import Channel
from eraft.node.replica.proposals import OUTCOME_UNKNOWN, OneReply
from eraft.node.replica.replica import PROPOSALS_PENDING, Replica
from eraft.node.replica.replica_host import ReplicaHost
from eraft.node.shards.hosted_replica import HostedReplica, OnError, OnReply, not_leader

_FORWARD: Final = struct.Struct("<QI")
_FORWARDED: Final = struct.Struct("<QBQQ")
_APPENDED: Final = 0
_REFUSALS: Final[dict[int, type[NotApplied]]] = {
    1: NotApplied,
    2: NotLeader,
    3: Overloaded,
    4: TransferUnderWay,
}
_CODES: Final = {kind: code for code, kind in _REFUSALS.items()}


class _Sent(NamedTuple):
    """A proposal that the leader has not answered yet."""

    node_id: int
    replica: HostedReplica
    size_bytes: int
    waiter: OneReply
    on_error: OnError


class Forwarding:
    """Both ends of the forwarded proposals on one node."""

    def __init__(
        self, host: ReplicaHost, replicas: Mapping[int, Replica], channel: Channel
    ) -> None:
        self._host = host
        self._replicas = replicas
        self._channel = channel
        self._sent: dict[int, _Sent] = {}
        """By request id, in the order of the deadlines."""
        self._sent_bytes = 0
        channel.handlers[frames.FORWARD] = self._on_proposal
        channel.handlers[frames.FORWARDED] = self._on_answer

    # As a follower

    def request(
        self, replica: HostedReplica, payload: bytes, on_reply: OnReply, on_error: OnError
    ) -> None:
        """Propose a payload, through the leader if that is another node.

        Raises:
            NotApplied: it was neither proposed nor sent.
        """
        if not replica.following:
            replica.request(payload, on_reply, on_error)
            return
        host = self._host
        leader = replica.leader_node
        address = host.table.nodes.get(leader)
        if address is None or address.protocol < features.FORWARDING:
            raise not_leader(host, replica.gid)
        if len(self._sent) >= PROPOSALS_PENDING or self._sent_bytes >= limits.UNAPPLIED_BYTES:
            raise Overloaded(f"group {replica.gid}: too much is on its way to leaders")
        # The id is random, so that an answer to an earlier process of this node cannot match it.
        request_id = host.random.getrandbits(64)
        waiter = OneReply(on_reply, on_error, host.turn.now_s)
        self._sent[request_id] = _Sent(leader, replica, len(payload), waiter, on_error)
        self._sent_bytes += len(payload)
        self._channel.send(leader, frames.FORWARD, _FORWARD.pack(request_id, replica.gid) + payload)

    def tick(self) -> None:
        """Give up the proposals whose deadline has passed."""
        while self._sent:
            request_id, sent = next(iter(self._sent.items()))
            if sent.waiter.deadline_s > self._host.turn.now_s:
                return
            self._forget(request_id)
            sent.waiter.fail(OUTCOME_UNKNOWN)

    def _forget(self, request_id: int) -> None:
        self._sent_bytes -= self._sent.pop(request_id).size_bytes

    def _on_answer(self, node_id: int, body: bytes) -> None:
        if len(body) < _FORWARDED.size:
            raise ProtocolError(f"an answer to a forwarded proposal of {len(body)} bytes")
        request_id, code, index, term = _FORWARDED.unpack_from(body)
        if code != _APPENDED and code not in _REFUSALS:
            raise ProtocolError(f"an answer to a forwarded proposal of kind {code}")
        sent = self._sent.get(request_id)
        if sent is None or sent.node_id != node_id:
            return
        self._forget(request_id)
        if code == _APPENDED:
            sent.replica.await_entry(index, term, sent.waiter)
        else:
            leader, _, why = body[_FORWARDED.size :].decode(errors="replace").partition("\0")
            kind = _REFUSALS[code]
            sent.on_error(NotLeader(why, leader) if kind is NotLeader else kind(why))

    # As the leader

    def _on_proposal(self, node_id: int, body: bytes) -> None:
        if not 0 <= len(body) - _FORWARD.size <= limits.HOSTED_PAYLOAD_BYTES:
            raise ProtocolError(f"a forwarded proposal of {len(body)} bytes")
        request_id, gid = _FORWARD.unpack_from(body)
        replica = self._replicas.get(gid)
        try:
            if not isinstance(replica, HostedReplica):
                raise not_leader(self._host, gid)
            index = replica.request_for_follower(node_id, body[_FORWARD.size :])
        except NotApplied as error:
            code = _CODES.get(type(error), _CODES[NotApplied])
            leader = error.leader if isinstance(error, NotLeader) else ""
            answer = _FORWARDED.pack(request_id, code, 0, 0) + f"{leader}\0{error}".encode()
        else:
            answer = _FORWARDED.pack(request_id, _APPENDED, index, replica.raft.term)
        # This answer leaves before the append with the entry, so the follower is waiting by then.
        self._channel.send(node_id, frames.FORWARDED, answer)
