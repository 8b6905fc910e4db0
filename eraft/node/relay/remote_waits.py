"""The blocked clients of a front, whose places are in the wait queues of other nodes' groups.

A front tells the leader of each wait that sleeps, and again every few seconds. So a lost message
only delays a wake, and a new leader learns all waits with their age.
"""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass
from itertools import takewhile

from eraft import limits
from eraft._impl import resp
from eraft.node.relay import relay_frames
from eraft.node.relay.leader_route import LeaderRoute
from eraft.node.relay.wait_messages import WaitMessages
from eraft.node.shards.wait_queue import WaitingClient
from eraft.node.turn import Turn
from eraft.shardkv.errors import parse_int


@dataclass(eq=False, slots=True)
class RemoteWait:
    """One blocking command."""

    queue: RemoteWaits
    client: WaitingClient
    id: bytes
    route: LeaderRoute
    command: bytes
    began_s: float
    leader: int = 0
    """The node that was told of it last."""
    told_s: float = 0.0


class RemoteWaits:
    """The waits of a node's clients, on all databases."""

    def __init__(self, turn: Turn, messages: WaitMessages) -> None:
        self._turn = turn
        self._messages = messages
        self._sleeping: OrderedDict[bytes, RemoteWait] = OrderedDict()
        """By id, in the order in which their leaders were told."""
        self._leaders: dict[LeaderRoute, int] = {}
        """The node that knows all sleeping waits of a database, 0 if none does."""
        messages.handlers |= {
            relay_frames.WOKEN: self._on_woken,
            relay_frames.UNBLOCKED: self._on_unblocked,
            relay_frames.DROPPED: self._on_dropped,
        }

    def __len__(self) -> int:
        return len(self._sleeping)

    def enter(
        self, client: WaitingClient, wait_id: bytes, route: LeaderRoute, args: list[bytes]
    ) -> RemoteWait:
        """Let a command wait; no start of this node may have used its id."""
        command = relay_frames.encode_command(args)
        wait = RemoteWait(self, client, wait_id, route, command, self._turn.now_s)
        self.sleep(wait)
        return wait

    def sleep(self, wait: RemoteWait) -> None:
        """Tell the leader that a command waits, and is not woken."""
        route, now_s = wait.route, self._turn.now_s
        wait.leader, wait.told_s = route.find(), now_s
        self._sleeping[wait.id] = wait
        self._sleeping.move_to_end(wait.id)
        if self._leaders.setdefault(route, wait.leader) != wait.leader:
            self._leaders[route] = 0
        if wait.leader:
            database, age_ms = b"%d" % route.database, b"%d" % ((now_s - wait.began_s) * 1000)
            self._messages.send(
                wait.leader, relay_frames.SLEEP, wait.id, database, age_ms, wait.command
            )

    def leave(self, wait: RemoteWait) -> None:
        """End a wait."""
        self._sleeping.pop(wait.id, None)
        if wait.leader:
            self._messages.send(wait.leader, relay_frames.LEAVE, wait.id)

    def route_again(self, reconnected: int = 0) -> None:
        """Tell each new leader of its waits, and a node to which frames may have been lost."""
        for route, known in self._leaders.items():
            route.forget()
            leader = self._leaders[route] = route.find()
            if leader and (leader != known or leader == reconnected):
                own = [it for it in self._sleeping.values() if it.route is route]
                for wait in sorted(own, key=lambda it: it.client.number):
                    self.sleep(wait)

    def tick(self) -> None:
        """Renew the waits that their leaders have not heard of for long."""
        self.route_again()
        due_s = self._turn.now_s - limits.WAIT_RENEW_S
        for wait in list(takewhile(lambda it: it.told_s <= due_s, self._sleeping.values())):
            self.sleep(wait)

    def _on_woken(self, _node_id: int, wait_id: bytes) -> None:
        if (wait := self._sleeping.pop(wait_id, None)) is not None:
            wait.client.on_woken()

    def _on_unblocked(self, _node_id: int, wait_id: bytes, error: bytes) -> None:
        if (wait := self._sleeping.get(wait_id)) is not None:
            wait.client.on_unblocked(resp.ReplyError(error))

    def _on_dropped(self, node_id: int, wait_id: bytes, leader: bytes) -> None:
        wait = self._sleeping.get(wait_id)
        if wait is not None and wait.leader == node_id:
            wait.route.redirect(parse_int(leader) or 0)
            self._leaders[wait.route] = 0
