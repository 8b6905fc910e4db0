"""The relay queues of a node, and their connection to the leaders.

A node has one `Relays`. It makes the queues of a database when clients first use it, passes ticks
and changes of leaders on to them, and gives each answer to its queue. `relay_leader/` also sends
its answers through here, so that a front which is the leader itself makes a call and no frame.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import islice
from math import inf
from random import Random
from typing import Any

from eraft import databases, features
from eraft._impl import frames, resp
from eraft.errors import InvariantViolation
from eraft.node.auth.authenticator import Authenticator
from eraft.node.peers.channel import Channel
from eraft.node.relay import relay_frames
from eraft.node.relay.carryover import Sender
from eraft.node.relay.leader_route import LeaderRoute
from eraft.node.relay.linger import Linger
from eraft.node.relay.relay_frames import (
    KINDS,
    LONG_READS,
    READS,
    WRITES,
    Answer,
    AttemptId,
    Witness,
)
from eraft.node.relay.relay_queue import PendingScripts, RelayQueue
from eraft.node.relay.starts import Start
from eraft.node.routing.router import Router
from eraft.node.session import slow_commands
from eraft.node.session.reply_queue import PendingReply, ReplyQueue
from eraft.node.turn import Turn
from eraft.shardkv import transactions


class Relays:
    """The `Front` of all queues. `BatchServer` registers itself as `serve`."""

    on_written: Callable[[int, bytes, int, list[Any], float], None] | None
    """Called with each answered batch of writes. Only `FrontNotes` sets it, during an upgrade."""
    serve: Callable[[int, AttemptId, int, bytes, list[bytes], Witness | None], None]
    """Gives this node a batch as its leader: the front's id, then the fields of a RELAY frame."""

    def __init__(
        self,
        turn: Turn,
        router: Router,
        channel: Channel,
        authenticator: Authenticator,
        start: Start,
        random: Random,
        *,
        is_stalled: Callable[[ReplyQueue], bool],
        on_batch_drained: Callable[[], None],
    ) -> None:
        self.is_stalled = is_stalled
        """Returns whether the connection of these pending replies has no room for further ones."""
        self.on_batch_drained = on_batch_drained
        self.turn = turn
        self.channel = channel
        self._authenticator = authenticator
        self._routes = [LeaderRoute(turn, router, bucket) for bucket in databases.BUCKET_OF]
        self.queues: dict[tuple[int, int], RelayQueue] = {}
        """By database and kind."""
        self._by_database: list[dict[int, RelayQueue]] = [{} for _ in self._routes]
        """The same queues, which a command finds without hashing a tuple."""
        self._lingers: dict[int, Linger] = {}
        self._router = router
        self.start = start
        self._random = random
        self._nonce = 0
        """The random start number of the batches of reads, 0 until `start_of` has drawn it."""
        channel.handlers[frames.RELAYED] = self._on_frame

    def queue(self, database: int, kind: int) -> RelayQueue:
        """Return the queue for the commands of this kind."""
        by_kind = self._by_database[database]
        queue = by_kind.get(kind)
        if queue is None:
            route = self._routes[database]
            bucket = databases.BUCKET_OF[database]
            linger = self.linger_of(bucket) if kind == WRITES else Linger(self.turn)
            queue = self.queues[database, kind] = RelayQueue(self, route, database, kind, linger)
            by_kind[kind] = queue
        return queue

    def linger_of(self, bucket: int) -> Linger:
        """Return the linger that the writes and the tickets of a bucket share."""
        if bucket not in self._lingers:
            self._lingers[bucket] = Linger(self.turn)
        return self._lingers[bucket]

    def gets_pieces(self) -> bool:
        """Return whether all leaders send the replies to long reads in pieces."""
        return self._router.protocol >= features.REPLY_PIECES

    def for_long_reads(self, database: int) -> RelayQueue:
        """Return an idle queue for long reads, or else the one whose batch began last."""
        queues = []
        for kind in range(LONG_READS, KINDS if self.gets_pieces() else LONG_READS + 1):
            queues.append(self.queue(database, kind))
            if queues[-1].busy_since_s == inf:
                break
        return max(queues, key=lambda queue: queue.busy_since_s)

    def wake(self, database: int) -> None:
        """Let the next batches of a database leave, if they can."""
        for queue in self._by_database[database].values():
            queue.wake()

    def is_stuck(self, database: int) -> bool:
        """Return whether any queue of a database is stuck; see `RelayQueue.is_stuck`."""
        return any(queue.is_stuck for queue in self._by_database[database].values())

    def short_queues(self, database: int) -> list[RelayQueue]:
        """Return the queues that a database has for writes and for ordinary reads."""
        return [it for kind in (WRITES, READS) if (it := self.queues.get((database, kind)))]

    def start_of(self, kind: int) -> int:
        """Return the start number for batches of this kind, 0 while it is not durable.

        Reads only have to tell their answers from those to an earlier start. A random number does
        that, and needs no disk.
        """
        if kind != WRITES:
            self._nonce = self._nonce or 1 + self._random.getrandbits(63)
            return self._nonce
        self.start.count(self.route_again)
        return self.start.number

    def tick(self) -> None:
        """Repeat batches, and end the commands that have waited for too long."""
        if self._router.standalone:
            self.start_of(WRITES)  # so that the first write need not wait for a flush
        for queue in self.queues.values():
            queue.tick()

    def route_again(self, reconnected: int = 0) -> None:
        """Called when leaders may have changed, or frames to the node `reconnected` may be lost."""
        for queue in self.queues.values():
            queue.route_again(reconnected)

    def on_slow(
        self, waiters: list[Sender], commands: bytes, count: int, duration_s: float
    ) -> None:
        """Add the first `count` commands of a slow batch to the SLOWLOG."""
        answered = islice(transactions.split(commands), count)
        unwrapped = (
            (waiter, relay_frames.decode_command(args[-1]) if args[0] == relay_frames.AS else args)
            for waiter, args in slow_commands.by_waiter(waiters, answered)
            if args[0] != relay_frames.PROBE
        )
        slow_commands.note_all(self.turn, duration_s, unwrapped)

    # A front that leads makes no frames for itself.

    def send(self, leader: int, attempt: AttemptId, commands: bytes, scripts: list[bytes]) -> None:
        """Send an attempt at a batch."""
        users = self._authenticator.revision
        if leader == self.channel.node_id:
            self.serve(leader, attempt, users, commands, scripts, None)
        else:
            kind, database, _, _, _ = attempt
            witness = None if kind == WRITES else self._witness(database)
            body = relay_frames.encode_request(attempt, users, commands, scripts, witness)
            self.channel.send(leader, frames.RELAY, body)

    def _witness(self, database: int) -> Witness | None:
        """Return the witness for the reads that have come so far, if this node has a replica.

        It must not be kept for later reads: by then another leader may have been elected.
        """
        replica = self._router.follower_here(databases.BUCKET_OF[database])
        if replica is None or self._router.protocol < features.READ_WITNESSES:
            return None
        return replica.gid, replica.replica_id, replica.raft.witness_term()

    def answer(
        self,
        front: int,
        attempt: AttemptId,
        answer: Answer,
        data: bytes,
        gid: int = 0,
        events_index: int = 0,
    ) -> None:
        """Send a front the answer to its attempt. This node is the leader here."""
        if front == self.channel.node_id:
            self._on_answer(attempt, answer, data)
        else:
            body = relay_frames.encode_answer(attempt, answer, data, gid, events_index)
            self.channel.send(front, frames.RELAYED, body)

    def _on_frame(self, _node_id: int, body: bytes) -> None:
        attempt, answer, data = relay_frames.decode_answer(body)
        self._on_answer(attempt, answer, data)

    def _on_answer(self, head: AttemptId, answer: Answer, data: bytes) -> None:
        kind, database, start, number, attempt = head
        queue = self._by_database[database].get(kind)
        if queue is not None:
            queue.on_answer(start, number, attempt, answer, data)

    def check_invariants(self, connections: Iterable[ReplyQueue]) -> None:
        """Raise InvariantViolation unless relayed commands keep their order. For tests.

        The unanswered commands of a connection are all in one queue, in the order of its requests.
        Its `writing` keeps its later commands out of the other queues.
        """
        relayed: dict[object, list[tuple[PendingReply, int]]] = {}
        for queue in self.queues.values():
            queue.check_invariants()
            for pending in queue.unanswered():
                relayed.setdefault(pending.queue, []).append((pending, queue.mark))
        for replies in connections:
            if replies.writing and not replies.closed:
                _check_connection(replies, relayed.get(replies, []))


def _check_connection(replies: ReplyQueue, relayed: list[tuple[PendingReply, int]]) -> None:
    """Check the relayed commands of a connection. Each comes with the mark of its queue."""
    marks = dict(relayed)
    is_relaying = 0 <= replies.writing - resp.RELAYED_WRITES < KINDS
    requested: list[PendingReply] = []
    for pending in replies.waiting:
        if pending.data is not None:
            continue
        if pending in marks:
            requested.append(pending)
        elif is_relaying and not replies.has_large_reply and _waits_only_for_its_batch(pending):
            raise InvariantViolation("relay: an unanswered command is in no queue")
    if len({marks[it] for it in requested}) > 1:
        raise InvariantViolation("relay: the commands of a connection are in two queues")
    checked = set(requested)
    if [pending for pending, _ in relayed if pending in checked] != requested:
        raise InvariantViolation("relay: the commands of a connection have changed their order")


def _waits_only_for_its_batch(pending: PendingReply) -> bool:
    """Return False for a reply that may also wait for a ticket, an editor or a server command."""
    if pending.editor is not None or type(pending) not in (PendingReply, PendingScripts):
        return False
    return pending.names is not None or pending is pending.queue.last_write
