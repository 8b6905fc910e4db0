"""The subscriptions of this node's connections. No other node needs them to deliver a message."""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Final

from eraft import limits
from eraft._impl import resp
from eraft.node.events.subscriber_counts import NodeCounts, name_bytes
from eraft.node.session.connected_client import ConnectedClient
from eraft.node.session.reply_queue import do_nothing
from eraft.node.turn import Job, Turn
from eraft.shardkv.errors import CommandError, error
from eraft.shardkv.pubsub import Scope

_SUBSCRIBED: Final = (b"subscribe", b"psubscribe", b"ssubscribe")
_UNSUBSCRIBED: Final = (b"unsubscribe", b"punsubscribe", b"sunsubscribe")
_TYPE_BYTES: Final = {2: b"*", 3: b">"}
"""By protocol. A push of RESP3 differs from an array of RESP2 only in its first byte."""
_SUBSCRIPTION_BYTES: Final = 340
"""The memory of a subscription besides its name and its count."""
_FULL: Final = b"the subscriptions of this node are limited to %b: unsubscribe, or use another node"


class Subscriber:
    """A connection in its role as a subscriber."""

    __slots__ = ("account", "client", "names", "unsent")

    def __init__(self, client: ConnectedClient) -> None:
        self.client = client
        self.account = client.session.account
        """The user for which its names were authorized; that takes seconds for very many."""
        self.names: tuple[dict[bytes, None], ...] = ({}, {}, {})
        """By scope."""
        self.unsent: list[bytes] = []
        """Pushes for the next `flush`, without their first byte: so all subscribers share them."""

    @property
    def is_current(self) -> bool:
        """Whether it has not ended; its connection may have become a new subscriber since."""
        return self.client.session.subscriptions is self.names

    def confirm(self, word: bytes, scope: Scope, name: bytes | None) -> None:
        """Tell the client of a change of its subscriptions, behind the messages so far."""
        channels, patterns, shards = map(len, self.names)
        count = shards if scope is Scope.SHARD else channels + patterns
        protocol = self.client.session.protocol
        self.unsent.append(resp.encode([[word, name, count]], 0, 1, protocol)[1:])

    def flush(self) -> int:
        """Put the pushes into the connection's queue of replies; return their size."""
        client, unsent, self.unsent = self.client, self.unsent, []
        if client.closed or not unsent:
            return 0
        data = _TYPE_BYTES[client.session.protocol].join([b"", *unsent])
        client.replies.push(data)
        return len(data)


class Subscriptions:
    """The subscribers of each name. `on_changed` is called when their number has changed."""

    def __init__(
        self, turn: Turn, counts: NodeCounts, on_changed: Callable[[Scope, bytes], None]
    ) -> None:
        self.tables: tuple[dict[bytes, dict[Subscriber, None]], ...] = tuple({} for _ in Scope)
        """By scope and name. Subscribers that have ended may stay for some turns."""
        self.patterns = counts.patterns
        self.subscribers: dict[int, Subscriber] = {}
        """By the id of their session."""
        self.size_bytes = 0
        self._turn = turn
        self._counts = counts
        self._on_changed = on_changed

    def subscribe(self, client: ConnectedClient, scope: Scope, names: list[bytes]) -> None:
        """Add and confirm subscriptions; CommandError if there is no room for all of them."""
        subscriber = self.subscribers.get(client.session.id) or Subscriber(client)
        own, table = subscriber.names[scope], self.tables[scope]
        self._check_room(scope, [name for name in names if name not in own])
        self.subscribers[client.session.id] = subscriber
        client.session.subscriptions = subscriber.names
        for name in names:
            if name not in own:
                own[name] = table.setdefault(name, {})[subscriber] = None
                self._count(scope, name, +1)
            subscriber.confirm(_SUBSCRIBED[scope], scope, name)
        subscriber.flush()

    def unsubscribe(self, client: ConnectedClient, scope: Scope, names: list[bytes]) -> None:
        """Remove subscriptions, and confirm each name, or that there is none."""
        subscriber = self.subscribers.get(client.session.id) or Subscriber(client)
        for name in names:
            if name in subscriber.names[scope]:
                del subscriber.names[scope][name]
                self._remove(subscriber, scope, name)
            subscriber.confirm(_UNSUBSCRIBED[scope], scope, name)
        if not names:
            subscriber.confirm(_UNSUBSCRIBED[scope], scope, None)
        subscriber.flush()
        if not any(subscriber.names):
            self.end(client)

    def end(self, client: ConnectedClient) -> None:
        """Remove all subscriptions of a connection, unconfirmed."""
        subscriber = self.subscribers.pop(client.session.id, None)
        if subscriber is not None:
            subscriber.flush()
            client.session.subscriptions = ()
            job = Job(self._remove_all(subscriber), do_nothing)
            if job.advance():
                self._turn.start(job)

    def close_all(self, why: str) -> int:
        """Close all subscribers, behind the messages that they have got; return how many."""
        clients = [subscriber.client for subscriber in self.subscribers.values()]
        for client in clients:
            self.end(client)
            client.close(why)
        return len(clients)

    def on_users_changed(self) -> None:
        """Close the connections with a subscription that their user may no longer have."""
        for subscriber in list(self.subscribers.values()):
            client, account = subscriber.client, subscriber.client.session.account
            if account is subscriber.account:
                continue
            subscriber.account = account
            if account is None or any(
                account.permissions.authorize_names(it, subscriber.names[it]) for it in Scope
            ):
                self.end(client)
                client.close("its user may no longer use one of its channels")

    def _check_room(self, scope: Scope, names: list[bytes]) -> None:
        size_bytes = sum(_size_bytes(scope, name) for name in names)
        if self.size_bytes + size_bytes > limits.SUBSCRIPTIONS_BYTES:
            raise CommandError(error(_FULL % b"%d bytes" % limits.SUBSCRIPTIONS_BYTES))
        table = self.tables[scope]
        if scope is Scope.PATTERN:
            count = len(table) + len({name for name in names if name not in table})
            if count > limits.SUBSCRIBED_PATTERNS:
                raise CommandError(error(_FULL % b"%d patterns" % limits.SUBSCRIBED_PATTERNS))

    def _remove_all(self, subscriber: Subscriber) -> Generator[None, None, None]:
        for scope, names in zip(Scope, subscriber.names, strict=True):
            while names:
                self._remove(subscriber, scope, names.popitem()[0])
                if names and not len(names) % limits.SUBSCRIBED_AT_ONCE:
                    yield

    def _remove(self, subscriber: Subscriber, scope: Scope, name: bytes) -> None:
        table = self.tables[scope]
        del table[name][subscriber]
        self._count(scope, name, -1)
        if not table[name]:
            del table[name]

    def _count(self, scope: Scope, name: bytes, change: int) -> None:
        self.size_bytes += change * _size_bytes(scope, name)
        self._counts.set(scope, name, len(self.tables[scope][name]))
        self._on_changed(scope, name)


def _size_bytes(scope: Scope, name: bytes) -> int:
    return _SUBSCRIPTION_BYTES + name_bytes(scope, name)
