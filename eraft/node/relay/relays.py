"""The relays of a node: the queues of each database that its clients use."""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from math import inf
from random import Random
from typing import Any

from eraft import databases, features
from eraft._impl import apply, frames
from eraft.node.auth.authenticator import Authenticator
from eraft.node.peers.channel import Channel
from eraft.node.relay import relay_frames
from eraft.node.relay.backlog import Sender
from eraft.node.relay.leader_route import DatabaseRoute
from eraft.node.relay.relay_frames import KINDS, LONG_READS, WRITES
from eraft.node.relay.relay_queue import RelayQueue
from eraft.node.relay.starts import Start
from eraft.node.routing.router import Router
from eraft.node.session.reply_queue import session_of
from eraft.node.session.slow_commands import note_slow
from eraft.node.turn import Turn


class Relays:
    """The `Front` of all queues. The owner of the connections sets the callbacks."""

    is_stalled: Callable[[Any], bool]
    """Returns whether the connection of these pending replies has no room for further ones."""
    on_batch_drained: Callable[[], None]

    def __init__(
        self,
        turn: Turn,
        router: Router,
        channel: Channel,
        authenticator: Authenticator,
        start: Start,
        random: Random,
    ) -> None:
        self.turn = turn
        self.channel = channel
        self.authenticator = authenticator
        self.routes = [DatabaseRoute(turn, router, it) for it in range(databases.DATABASES)]
        self.queues: dict[tuple[int, int], RelayQueue] = {}
        """By database and kind."""
        self._by_database: list[list[RelayQueue]] = [[] for _ in self.routes]
        self._router = router
        self.start = start
        self._random = random
        channel.handlers[frames.RELAYED] = self._on_answer

    def queue(self, database: int, kind: int) -> RelayQueue:
        """Return the queue for the commands of this kind."""
        queue = self.queues.get((database, kind))
        if queue is None:
            queue = self.queues[database, kind] = RelayQueue(self, self.routes[database], kind)
            self._by_database[database].append(queue)
        return queue

    def gets_pieces(self) -> bool:
        """Return whether all leaders send the replies to long reads in pieces."""
        return self._router.protocol >= features.REPLY_PIECES

    def for_long_reads(self, database: int) -> RelayQueue:
        """Return an idle queue for the long reads of a connection, or else the least stuck one."""
        queues = []
        for kind in range(LONG_READS, KINDS if self.gets_pieces() else LONG_READS + 1):
            queues.append(self.queue(database, kind))
            if queues[-1].busy_since_s == inf:
                break
        return max(queues, key=lambda queue: queue.busy_since_s)

    def wake(self, database: int) -> None:
        """Let the next batches of a database leave, if they can."""
        for queue in self._by_database[database]:
            queue.wake()

    @cached_property
    def nonce(self) -> int:
        """A number that tells this start from the others, and needs no disk."""
        return 1 + self._random.getrandbits(63)

    def start_of(self, kind: int) -> int:
        """Return the start that batches of this kind name, 0 while it is not durable."""
        if kind != WRITES:
            return self.nonce
        self.start.count(self.route_again)
        return self.start.number

    def tick(self) -> None:
        """Repeat batches, and end the commands that have waited for too long."""
        if self._router.standalone:
            self.start_of(WRITES)  # so that the first write need not wait for a flush
        for queue in self.queues.values():
            queue.tick()

    def route_again(self, reconnected: int = 0) -> None:
        """Called when other nodes may lead, or with a node to which frames may have been lost."""
        for queue in self.queues.values():
            queue.route_again(reconnected)

    def on_slow(self, waiter: Sender, commands: bytes, duration_s: float) -> None:
        """Add the first command of a slow batch to the SLOWLOG."""
        session, args = session_of(waiter), apply.read_command(commands, 0)[0]
        if session is None:
            return
        if args[0] == relay_frames.AS:
            args = relay_frames.decode_command(args[-1])
        note_slow(self.turn, duration_s, args, session)

    def _on_answer(self, _node_id: int, body: bytes) -> None:
        head, answer, data = relay_frames.decode_answer(body)
        kind, database, start, number, attempt = head
        queue = self.queues.get((database, kind))
        if queue is not None:
            queue.on_answer(start, number, attempt, answer, data)
