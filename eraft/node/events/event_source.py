"""The leader's side of pub/sub: it answers the FOLLOW requests of nodes with subscribers.

Each replica keeps its latest events in memory, in its *ring*. A request (see `event_fetcher.py`) is
answered at once if the ring has newer events, and otherwise stays open until one is added. A ring
has only committed events, so even a deposed leader may answer. A request that cannot be answered
here is dropped, and its node asks again.

A request names the log index `after` which it wants events. Two values ask for an index instead:
NOW for the one at which a node begins to follow, and LAST for that of a barrier. A ring has all
events after its `base_index`.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from eraft import features, limits
from eraft.node.events.event_frames import GAP, LAST, NOW, Follow, decode_follow, encode_events
from eraft.node.replica.read_request import LoneRead
from eraft.node.routing.router import Router
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.turn import Turn


class EventSource:
    """The open requests, one for each group and node. `send` takes the body of an answer."""

    def __init__(self, turn: Turn, router: Router, send: Callable[[int, bytes], None]) -> None:
        self._turn = turn
        self._router = router
        self._send = send
        self._open: dict[int, dict[int, Follow]] = {}
        """The requests that wait for an event, by group and node."""
        self._progress_s = turn.now_s
        """When all waiting requests are answered next, even without events."""

    def on_follow(self, node_id: int, body: bytes) -> None:
        """Called with a node's request; ProtocolError if it is malformed."""
        request = decode_follow(body)
        shard = self._replica_for(request)
        if shard is None:
            return
        if request.after in (NOW, LAST):
            shard.read(_IndexRead(shard, request, partial(self._send, node_id)))
        elif request.after < min(shard.ring.last_index, shard.applied):
            self._answer(node_id, request)
        else:
            self._open.setdefault(request.gid, {})[node_id] = request
            shard.ring.on_added = partial(self._answer_all, request.gid)

    def tick(self) -> None:
        """Keep the rings within their limit, and answer the open requests, even without events.

        Such an answer advances the asking node's index. That index would otherwise fall behind the
        ring of a replica that has started since, which would look like a gap. A joining replica may
        lead a moment after its snapshot, so its group answers in every tick.
        """
        now_s = self._turn.now_s
        groups = self._router.table.groups
        for gid in list(self._open):
            if now_s >= self._progress_s or (gid in groups and groups[gid].joining):
                self._answer_all(gid)
        if now_s < self._progress_s:
            return
        self._progress_s = now_s + limits.EVENTS_PROGRESS_S
        rings = [it.ring for it in self._router.groups.values() if it.ring.size_bytes]
        left_bytes = limits.EVENT_RINGS_BYTES
        for done, ring in enumerate(sorted(rings, key=lambda ring: ring.size_bytes)):
            ring.trim(left_bytes // (len(rings) - done), now_s)  # max-min fair shares
            left_bytes -= ring.size_bytes

    def _replica_for(self, request: Follow) -> ShardReplica | None:
        """Return the group's replica here. None also if the request is for another *founder*.

        A recovery gives a group a new first replica, its founder, and may reuse log indexes.
        """
        group = self._router.table.groups.get(request.gid)
        if group is None or group.founders[0] != request.founder:
            return None
        return self._router.groups.get(request.gid)

    def _answer_all(self, gid: int) -> None:
        for node_id, request in self._open.pop(gid, {}).items():
            self._answer(node_id, request)

    def _answer(self, node_id: int, request: Follow) -> None:
        shard = self._replica_for(request)
        if shard is None:
            return
        ring = shard.ring
        if shard.rows.events:  # an entry may be applied ahead of its turn
            ring.collect(shard.applied, self._turn.now_s)
        if request.after >= ring.base_index:
            boundaries = self._router.table.protocol >= features.BARRIERS
            upto, events = ring.read(request.after, shard.applied, boundaries)
            self._send(node_id, encode_events(request, upto, events))
        elif shard.leading:  # the leader may still have the events that a follower lacks
            self._send(node_id, encode_events(request, GAP, b""))


class _IndexRead(LoneRead):
    """The read that answers a NOW or LAST request with an index of the group's log.

    The index covers all messages that were acknowledged before the request arrived. If this replica
    has led all the time, the index is the one from the arrival, and not from the confirmation. The
    reason is that many clients do not wait for the reply to SUBSCRIBE, and expect to get the
    message that they publish next.
    """

    __slots__ = ("_index", "_request", "_send", "_term")

    def __init__(self, shard: ShardReplica, request: Follow, send: Callable[[bytes], None]) -> None:
        super().__init__(shard.turn)
        self._request = request
        self._send = send
        self._term = shard.raft.term if shard.serving else 0
        self._index = self._index_of(shard)

    def serve(self, replica: ShardReplica) -> bool:
        has_led = replica.serving and replica.raft.term == self._term
        index = self._index if has_led else self._index_of(replica)
        self._send(encode_events(self._request, index, b""))
        return True

    def _index_of(self, shard: ShardReplica) -> int:
        if self._request.after == NOW:
            return shard.applied
        return max(shard.ring.last_index, shard.ring.base_index)

    def reroute(self) -> None:
        """Leave it to the node to ask again."""

    expire = reroute

    def close_on_error(self, error: Exception) -> None:
        raise error
