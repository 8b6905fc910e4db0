"""The waits that fronts have in the queues of the groups that this node leads."""

from __future__ import annotations

from collections import OrderedDict
from itertools import takewhile

from eraft import databases, limits
from eraft._impl import resp
from eraft.errors import ProtocolError
from eraft.node.relay import relay_frames
from eraft.node.relay.wait_messages import WaitMessages
from eraft.node.relay_leader import checks
from eraft.node.routing.router import Router
from eraft.node.shards.wait_queue import Wait
from eraft.node.turn import Turn
from eraft.shardkv.errors import limit_error, parse_int

_TOO_MANY = limit_error(
    b"blocked clients can wait for at most %d keys of one leader together" % limits.WAITED_KEYS
)


class _Waiter:
    """A blocked client of a front, as a wait queue sees it."""

    wait: Wait

    def __init__(self, server: WaitServer, front: int, wait_id: bytes, began_s: float) -> None:
        self.front = front
        self.id = wait_id
        self.number = self.heard_s = began_s
        self._server = server

    def on_woken(self) -> None:
        self._server.messages.send(self.front, relay_frames.WOKEN, self.id)

    def on_unblocked(self, error: resp.ReplyError) -> None:
        self._server.messages.send(self.front, relay_frames.UNBLOCKED, self.id, bytes(error))

    def on_dropped(self) -> None:
        self._server.forget(self)
        self._server.messages.send(self.front, relay_frames.DROPPED, self.id, b"0")


class WaitServer:
    """Keeps each wait for as long as its front renews it."""

    def __init__(self, turn: Turn, router: Router, messages: WaitMessages) -> None:
        self.messages = messages
        self._turn = turn
        self._router = router
        self._waiters: OrderedDict[tuple[int, bytes], _Waiter] = OrderedDict()
        """By front and id, in the order in which they were renewed."""
        self._keys = 0
        messages.handlers |= {relay_frames.SLEEP: self._on_sleep, relay_frames.LEAVE: self._leave}

    def tick(self) -> None:
        """Drop the waits that were not renewed."""
        due_s = self._turn.now_s - limits.WAIT_LEASE_S
        for waiter in list(takewhile(lambda it: it.heard_s <= due_s, self._waiters.values())):
            self._leave(waiter.front, waiter.id)

    def on_front_lost(self, front: int) -> None:
        """Drop the waits of a node, each of which would delay those behind it."""
        for key in [it for it in self._waiters if it[0] == front]:
            self._leave(*key)

    def forget(self, waiter: _Waiter) -> None:
        """Forget a wait that has left its queue."""
        del self._waiters[waiter.front, waiter.id]
        self._keys -= len(waiter.wait.conditions)

    def _on_sleep(self, front: int, wait_id: bytes, *details: bytes) -> None:
        waiter = self._waiters.get((front, wait_id))
        if waiter is None:
            self._enter(front, wait_id, *details)
            return
        waiter.heard_s = self._turn.now_s
        self._waiters.move_to_end((front, wait_id))
        if waiter.wait.woken_tick:
            waiter.wait.queue.sleep(waiter.wait)
            waiter.wait.queue.wake()

    def _enter(self, front: int, wait_id: bytes, number: bytes, age: bytes, command: bytes) -> None:
        database, age_ms, now_s = parse_int(number), parse_int(age), self._turn.now_s
        if database is None or age_ms is None or not 0 <= database < databases.DATABASES:
            raise ProtocolError(f"waits: database {number[:20]!r}, age {age[:20]!r}")
        bucket = databases.BUCKET_OF[database]
        shard = self._router.leader_here(bucket)
        if shard is None:
            leader = self._router.server_of(bucket, now_s)
            self.messages.send(front, relay_frames.DROPPED, wait_id, b"%d" % leader)
            return
        request = checks.read_blocking(command, databases.TAGS[database])
        waiter = _Waiter(self, front, wait_id, now_s - age_ms / 1000)
        if self._keys + len(request.conditions) > limits.WAITED_KEYS:
            waiter.on_unblocked(_TOO_MANY)
            return
        waiter.heard_s, waiter.wait = now_s, shard.waits.enter(waiter, bucket, request)
        self._waiters[front, wait_id] = waiter
        self._keys += len(waiter.wait.conditions)

    def _leave(self, front: int, wait_id: bytes) -> None:
        waiter = self._waiters.get((front, wait_id))
        if waiter is not None:
            self.forget(waiter)
            waiter.wait.queue.leave(waiter.wait)
            waiter.wait.queue.wake()
