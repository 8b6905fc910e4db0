"""Publishers that number their messages, and subscribers at all nodes, in standalone mode."""

from __future__ import annotations

from functools import partial
from itertools import count
from typing import Any

from eraft.databases import BUCKET_OF
from tests.sim.callback_client import CallbackClient
from tests.sim.check_messages import Inbox, Message
from tests.sim.check_state import Violation
from tests.sim.clients import NOT_EXECUTED, Histories
from tests.sim.commands import Refusal
from tests.sim.event_faults import lose_events
from tests.sim.portable_random import PortableRandom

DATABASE = 2
PAUSE_US = (2_000, 300_000)
LOSS_SHARE = 0.08
COMMAND_SHARE = 0.3
COMMANDS = ("PING", "PING", "SUBSCRIBE other", "UNSUBSCRIBE other", "RESET")
"""Of subscribers, also while messages are lost."""
LOSS_US = (500_000, 4_000_000)
FINISH_TICKS = 160
LIMITS: tuple[dict[str, object], ...] = (
    {},
    {"EVENTS_FRAME_BYTES": 1, "DELIVERY_WORK_BYTES": 1},
    {"EVENT_RINGS_BYTES": 600},
)
ABORTED = "WATCH w; SET w 1; MULTI; PUBLISH news {text}; EXEC"
REQUESTS = (
    "PUBLISH news {text}",
    "MULTI; PUBLISH news {text}; EXEC",
    "MULTI; SET {key} {number}; PUBLISH news {text}; EXEC",
    "EVAL \"redis.call('SET', KEYS[1], ARGV[1]) return redis.call('PUBLISH', 'news', ARGV[2])\""
    " 1 {key} {number} {text}",
    ABORTED,
)
NOTIFYING = ("SETBIT {text} 0 1", "MULTI; SET {key} {number}; SETBIT {text} 0 1; EXEC")
"""Requests whose message is a keyspace notification."""
NOTIFIED = f"__keyevent@{DATABASE}__:setbit"


class PubSubClients:
    """A publisher and a subscriber at each node, which are replaced when they are closed."""

    def __init__(self, histories: Histories, rng: PortableRandom) -> None:
        self.limits = rng.choice(LIMITS)
        self._notifies = not self.limits
        self._revisions = histories.world.setting_revisions
        """Whether this seed turns keyspace notifications on."""
        self._world = histories.world
        self._rng = rng
        self._numbers = count(1)
        self._publishers: dict[int, CallbackClient] = {}
        self._subscribers: dict[int, CallbackClient] = {}
        self._inboxes: dict[CallbackClient, Inbox] = {}
        self._published: dict[bytes, Message] = {}
        self._stopped = False
        self._ticks = 0

    def start(self) -> None:
        """Publish and subscribe until `stop`."""
        world, rng = self._world, self._rng
        if self._stopped:
            return
        node_id = rng.choice(world.ids)
        if node_id in world.nodes and node_id not in world.checks.destroyed:
            if not self._is_open(self._subscribers.get(node_id)):
                self._subscribe(node_id)
            elif rng.random() < LOSS_SHARE:
                gid = world.table.owner(BUCKET_OF[DATABASE])
                world.later(rng.within(LOSS_US), 0, lose_events(world, node_id, gid))
            elif self._subscribers[node_id] in self._inboxes and rng.random() < COMMAND_SHARE:
                self._ask_behind_messages(self._subscribers[node_id])
            if not self._is_open(self._publishers.get(node_id)):
                self._publishers[node_id] = CallbackClient(
                    world, node_id, f"p{next(self._numbers)}"
                )
                self._publishers[node_id].ask(f"SELECT {DATABASE}", bool)
            elif self._publishers[node_id].is_ready and not self._publishers[node_id].callbacks:
                self._send_some(self._publishers[node_id])
        world.later(rng.within(PAUSE_US), 0, self.start)

    def stop(self) -> None:
        """Publish no more."""
        self._stopped = True

    def finish(self) -> bool:
        """Return whether all messages have arrived, or have had time enough."""
        self._ticks += 1
        if any(it.callbacks for it in self._publishers.values() if self._is_open(it)):
            return False
        inboxes = (inbox for it, inbox in self._inboxes.items() if self._is_open(it))
        published = list(self._published.values())
        return self._ticks > FINISH_TICKS or not any(it.missing(published) for it in inboxes)

    def check(self) -> None:
        """Check what each subscriber has got."""
        for client, inbox in self._inboxes.items():
            inbox.check(list(self._published.values()), self._is_open(client))
            if "malformed" in client.conversation.closed:
                raise Violation(f"events: {client.name} is closed: {client.conversation.closed}")

    def _is_open(self, client: CallbackClient | None) -> bool:
        return client is not None and client.is_open

    def _subscribe(self, node_id: int) -> None:
        client = self._subscribers[node_id] = CallbackClient(
            self._world, node_id, f"s{next(self._numbers)}"
        )

        asked_us = self._world.now_us

        def on_subscribed(_reply: Any) -> None:
            inbox = Inbox(f"{client.name} at node {node_id}", asked_us, self._world.now_us)
            self._inboxes[client], client.on_push = inbox, partial(self._on_message, inbox)

        request = self._rng.choice(("SUBSCRIBE news", "PSUBSCRIBE n?w*"))
        if self._notifies:
            request += f" {NOTIFIED}"
            client.callbacks.append(bool)  # each name is confirmed
        client.ask(request, on_subscribed)

    def _ask_behind_messages(self, client: CallbackClient) -> None:
        command, asked_us = self._rng.choice(COMMANDS), self._world.now_us

        def on_reply(reply: Any) -> None:
            if not isinstance(reply, Refusal) and client.conversation.on_data:  # not after RESET
                self._inboxes[client].check_reply(list(self._published.values()), asked_us)
            if command == "RESET":
                client.leave()

        client.ask(command, on_reply)

    def _send_some(self, client: CallbackClient) -> None:
        requests, nodes = REQUESTS, self._world.nodes
        if all(node.authenticator.copy.notifications for node in nodes.values()):
            requests += NOTIFYING
        elif self._notifies and not nodes[client.node_id].authenticator.copy.notifications:
            self._world.setting_revisions = self._revisions + 1  # all ask for the same value
            client.ask("CONFIG SET notify-keyspace-events E$", bool)
            return
        for _ in range(self._rng.choice((1, 1, 3))):
            self._publish(client, self._rng.choice(requests))

    def _publish(self, client: CallbackClient, request: str) -> None:
        message = Message(client.name.encode(), next(self._numbers), self._world.now_us)
        message.writes = "{key}" in request
        self._published[str(message).encode()] = message

        def on_reply(reply: Any) -> None:
            if isinstance(reply, Refusal):
                message.refused = reply.startswith(NOT_EXECUTED)
            elif request is ABORTED:
                message.refused = True
            else:
                message.known_us = min(message.known_us, self._world.now_us)

        client.ask(request.format(key=client.name, number=message.number, text=message), on_reply)

    def _on_message(self, inbox: Inbox, push: list[bytes]) -> None:
        message = self._published[push[-1]]
        if message.writes and message.known_us > self._world.now_us:
            self._world.later(0, 0, self._read_behind, message)
        inbox.add(message, self._world.now_us)

    def _read_behind(self, message: Message) -> None:
        """Check that a read sees the write of a message that was delivered before its reply."""

        def on_value(value: Any) -> None:
            number = int(value) if isinstance(value, bytes) and value.isdigit() else 0
            if not isinstance(value, Refusal) and number < message.number:
                raise Violation(f"events: {message} was delivered, but its key has {value!r}")

        readers = [it for it in self._publishers.values() if self._is_open(it) and it.is_ready]
        if readers:
            self._rng.choice(readers).ask(f"GET {message.publisher.decode()}", on_value)
