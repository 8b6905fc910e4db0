"""A node of the lesson on sharding, which routes its clients and takes part in bucket moves.

`ShardWorld` makes these nodes. Each extends the node of the other lessons by a `Shard`, which has
the real state machine, router and mover. For each request, the router decides whether the node
serves it, redirects its client, or holds it until some group serves the bucket.
"""

from collections.abc import Callable
from random import Random
from typing import Any

from eraft import limits
from eraft._impl import frames, hashing
from eraft.learn import sentences, shard_sentences
from eraft.learn.clients import Outcome, Request
from eraft.learn.entries import entry_of
from eraft.learn.metaserver import Metaserver
from eraft.learn.network import Frame
from eraft.learn.scene_clock import Clock
from eraft.learn.scene_node import Node
from eraft.learn.shard import Shard
from eraft.node.routing.router import FROZEN, Decision, Moved, Serve
from eraft.raft import RaftReplica, Ready, Role
from eraft.shardkv.shard_state_machine import NotOwned
from eraft.types import ConfState, EntryKind, Message

KEY = b"x"
BUCKET = hashing.bucket_of(KEY)

Redirect = Callable[[int, Request], None]
"""Sends a client to another node."""


class ShardNode(Node):
    """A replica of group `gid`. `on_applied` is called after each entry that it applies."""

    shard: Shard

    def __init__(
        self,
        gid: int,
        node_id: int,
        members: tuple[int, ...],
        random: Random,
        clock: Clock,
        metaserver: Metaserver,
        *,
        tell: Callable[[str, int], None],
        send: Callable[[Message | Frame], None],
        requests: list[Request],
        redirect: Redirect,
        on_applied: Callable[[Shard], None],
    ) -> None:
        super().__init__(
            node_id,
            ConfState(members),
            random,
            single_entries=False,
            tell=tell,
            send=send,
            requests=requests,
            gid=gid,
        )
        self._clock = clock
        self._metaserver = metaserver
        self._send_frame = send
        self._redirect = redirect
        self._on_applied = on_applied
        self._held: list[Request] = []
        """Requests that have to wait, or to be routed again."""

    @property
    def answered(self) -> list[str]:
        """The writes of which a client knows that they are done."""
        return [text for text in self._ended(Outcome.DONE) if text]

    @property
    def unanswered(self) -> list[str]:
        """The writes whose outcome no client will ever know."""
        return self._ended(Outcome.UNKNOWN)

    def _ended(self, outcome: Outcome) -> list[str]:
        return [it.text for it in self._requests if it.node == self.id and it.outcome is outcome]

    def start(self) -> None:
        super().start()
        assert self.raft is not None, "it has just started"
        self.shard = Shard(self.gid, self.id, self.raft, self._metaserver, self._send_all)
        self._look()

    def stop(self) -> None:
        super().stop()
        self._abandon(self._held)
        self._held = []

    def _look(self) -> None:
        """Give the shard the current time and the newest config table."""
        self.shard.turn.now_s = self._clock.elapsed_s
        if self.shard.router.table is not self._metaserver.newest:
            self.shard.router.set_table(self._metaserver.newest)

    # Clients

    def _serve(self, raft: RaftReplica, request: Request) -> None:
        """Serve, redirect or hold a request, as the router decides."""
        decision = self._route(request)
        if isinstance(decision, Moved):
            # In a lesson, the port of a node's address is its id, so the MOVED reply ends with that
            # id.
            node_id = int(decision.reply.rpartition(b":")[2])
            self._tell(shard_sentences.moved(request.text, node_id))
            self._redirect(node_id, request)
        elif isinstance(decision, Serve):
            super()._serve(raft, request)
        else:
            self._tell(shard_sentences.held(request.text, frozen=decision is FROZEN))
            self._held.append(request)

    def _route(self, request: Request) -> Decision:
        self._look()
        router = self.shard.router
        now_s = self.shard.turn.now_s
        return router.route(BUCKET, now_s, write=bool(request.text), readonly=False)

    def _answer_read(self, request: Request) -> None:
        if isinstance(self._route(request), Serve):
            super()._answer_read(request)
        else:  # the bucket has moved since the client has asked
            self._held.append(request)

    def _answer_write(self, raft: RaftReplica, index: int, replies: list[Any]) -> None:
        for request, term in self._take_proposed(index).items():
            if term != raft.log.term(index) or isinstance(replies[0], NotOwned):
                self._held.append(request)  # it was certainly not executed, so it is asked again
                continue
            request.end(Outcome.DONE, "OK")
            for pattern in sentences.committed(raft, [index]):
                self._tell(pattern)

    # Ticks and messages

    def tick(self) -> None:
        """Let time pass. A leader claims the buckets with which its group begins."""
        super().tick()
        if self.raft is not None and self.shard.serving:
            claim = self.shard.router.claim(self.gid, self.shard.state_machine.ownership)
            # Wait until all entries are applied, or each tick would propose the same claim again.
            if claim and self.raft.last_index == self.shard.applied:
                self.raft.propose(entry_of(claim))
                self.turn()

    def receive_frame(self, frame: Frame) -> None:
        """Handle a frame about a move, from the leader of the other group."""
        if self.raft is not None:
            self.shard.mover.on_frame(frame.kind, frame.sender, frame.body)
            self.turn()

    def on_disconnected(self, node_id: int) -> None:
        self.shard.router.on_link_down(node_id)
        super().on_disconnected(node_id)

    def turn(self) -> None:
        super().turn()
        if self.raft is None:
            return
        self._look()
        self.shard.mover.advance()
        held, self._held = self._held, []
        for request in held:
            if isinstance(self._route(request), Serve | Moved):
                self.ask(request)
            else:
                self._held.append(request)
        super().turn()  # the mover may have proposed entries

    def _send_all(self, node_id: int, data: bytes) -> None:
        """Split the bytes that the mover sends into frames, and send each as a message."""
        for kind, body in frames.FrameReader(limits.PEER_FRAME_BYTES).feed(data):
            self._send_frame(Frame(self.id, node_id, kind, body))

    def _tell_reasons(self, raft: RaftReplica, ready: Ready) -> None:
        """Tell only changes of the leader. Other lessons explain the steps of an election."""
        for change in ready.role_changes:
            if Role.LEADER in (change.role, change.was):
                self._tell(sentences.role_changed(change, raft.conf))

    def _apply(self, raft: RaftReplica, first: int, last: int) -> None:
        for index in range(first, last + 1):
            is_empty = raft.log.kind(index) != EntryKind.COMMANDS
            payload = b"" if is_empty else raft.log.payload(index)
            replies = self.shard.apply(index, raft.log.term(index), payload)
            self.x = self.shard.value(KEY)
            self._on_applied(self.shard)
            self._answer_write(raft, index, replies)
        raft.on_applied(last)
