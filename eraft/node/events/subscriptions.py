"""The subscriptions of this node's connections to channels, patterns and shard channels.

Only this node needs them: it fetches all messages, and `delivery.py` looks up their subscribers
here. A *name* is a channel, a pattern or a shard channel, and its `Scope` says which.

A command such as SUBSCRIBE takes effect at a barrier (see `barriers.py`), and messages from before
that barrier may still arrive after the command. So a `Subscriber` has its newest names, and also
the changes at each barrier that is not passed. From both, it can tell what was subscribed at the
position of any message.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Generator
from operator import attrgetter, itemgetter
from typing import Final, TypeAlias

from eraft import limits
from eraft._impl import resp
from eraft.node.events.subscriber_counts import NodeCounts, name_bytes
from eraft.node.session.connected_client import ConnectedClient
from eraft.node.session.reply_queue import PendingReply, do_nothing
from eraft.node.turn import Job, Turn
from eraft.shardkv.errors import CommandError, limit_error
from eraft.shardkv.pubsub import Scope

# A global is found faster than an enum's member.
_PATTERN = Scope.PATTERN
_SHARD = Scope.SHARD
_SUBSCRIBED: Final = (b"subscribe", b"psubscribe", b"ssubscribe")
_UNSUBSCRIBED: Final = (b"unsubscribe", b"punsubscribe", b"sunsubscribe")
_TYPE_BYTES: Final = {2: b"*", 3: b">"}
"""By protocol. A push of RESP3 differs from an array of RESP2 only in its first byte."""
_SUBSCRIPTION_BYTES: Final = 340
"""The memory of a subscription besides its name and its count."""
_FULL: Final = b"the subscriptions of this node are limited to %b: unsubscribe, or use another node"

Groups: TypeAlias = frozenset[int] | None
"""The groups whose logs can have messages for a subscriber. None means all groups."""
ALL_GROUPS: Final = None
NO_GROUPS: Final[frozenset[int]] = frozenset()


class Barrier:
    """The position of a subscriber's command among its messages; `barriers` has the rules."""

    def __init__(
        self, subscriber: Subscriber, number: int, groups: Groups, pending: PendingReply
    ) -> None:
        self.subscriber = subscriber
        self.number = number
        """Rises with each barrier of the node."""
        self.groups = groups
        """The groups that it waits for."""
        self.pending = pending
        """Keeps back the reply to the command, and all behind it."""
        self.deadline_s = pending.deadline_s
        self.changed: list[tuple[Scope, bytes]] = []
        """The subscriptions that the command has added or removed."""
        self.is_last = False
        """Whether all subscriptions end here."""
        self.counts_version = 0
        """The version of this node's counts that the other nodes need before the reply."""

    def is_next(self) -> bool:
        """Return whether its connection waits for no earlier barrier."""
        return self.pending.queue.closed or self.subscriber.barriers[0] is self

    def release(self) -> None:
        """Let the reply leave."""
        client = self.subscriber.client
        client.session.barriers -= 1
        # The barrier's own reply has no bytes. Completing it frees the replies behind it.
        self.pending.fill(b"")
        if not client.closed:
            client.sync_subscriber()


class Subscriber:
    """A connection in its role as a subscriber."""

    __slots__ = ("_before", "account", "barriers", "changes", "client", "groups", "names", "unsent")

    def __init__(self, client: ConnectedClient) -> None:
        self.client = client
        self.account = client.session.account
        """The user for which the names were last authorized. Very many names take seconds to
        authorize, so that is repeated only if the user has changed.
        """
        self.names: tuple[dict[bytes, None], ...] = ({}, {}, {})
        """By scope: the subscribed names, after all commands so far."""
        self.groups: Groups = NO_GROUPS
        """The groups of all its subscriptions so far."""
        self.barriers: list[Barrier] = []
        """Its barriers that are not passed, oldest first."""
        self.changes: dict[tuple[Scope, bytes], list[tuple[int, bool]]] = {}
        """By scope and name: the changes at those barriers, oldest first. Each is the barrier's
        number, and whether the name was subscribed before it.
        """
        self.unsent: list[bytes] = []
        """The pushes for the next `flush`. They lack their first byte, which depends on the
        protocol, so that all subscribers can share the same bytes.
        """
        self._before: Barrier | None = None
        """The barrier in front of which `unsent` belongs, None for behind all."""

    @property
    def is_current(self) -> bool:
        """Whether it has not ended; its connection may have become a new subscriber since."""
        return self.client.session.subscriptions is self.names

    def add_groups(self, groups: Groups) -> None:
        """Let further barriers wait for these groups, too."""
        self.groups = ALL_GROUPS if groups is None or self.groups is None else self.groups | groups

    def open_barrier(self, number: int, groups: Groups, deadline_s: float) -> Barrier:
        """Return a new barrier behind all messages and replies so far."""
        self.flush()
        # This pending reply answers no command. It only holds a place in the queue.
        pending = self.client.replies.open(0, 2, deadline_s)
        self.barriers.append(Barrier(self, number, groups, pending))
        self.client.session.barriers += 1
        return self.barriers[-1]

    def remove_barrier(self) -> None:
        """Forget the oldest barrier and its changes: all messages in front of it have come."""
        self._collect_before(None)
        self.flush()
        barrier = self.barriers.pop(0)
        for key in barrier.changed:
            del self.changes[key][0]
            if not self.changes[key]:
                del self.changes[key]

    def note_change(self, barrier: Barrier | None, scope: Scope, name: bytes) -> None:
        """Called before a name is added or removed, at a barrier or else at once."""
        if barrier is not None:
            barrier.changed.append((scope, name))
            change = barrier.number, name in self.names[scope]
            self.changes.setdefault((scope, name), []).append(change)

    def takes(self, scope: Scope, name: bytes, passed: float) -> bool:
        """Return whether this subscriber gets a message for a name.

        `passed` is the number of the last barrier before the message. If the result is True, the
        caller may append the message to `unsent`.
        """
        changes = self.changes.get((scope, name), [])
        # The first change after the message knows whether the name was subscribed before it.
        # Without such a change, the present names decide.
        at = bisect_right(changes, passed, key=itemgetter(0))
        if not (changes[at][1] if at < len(changes) else name in self.names[scope]):
            return False
        # The message has to be sent in front of the first barrier that follows it.
        at = bisect_right(self.barriers, passed, key=attrgetter("number"))
        self._collect_before(self.barriers[at] if at < len(self.barriers) else None)
        return True

    def _collect_before(self, barrier: Barrier | None) -> None:
        """Let the next pushes go in front of a barrier, or with None behind all replies."""
        if barrier is not self._before:
            self.flush()
            self._before = barrier

    def confirm(self, word: bytes, scope: Scope, name: bytes | None) -> None:
        """Tell the client of a change of its subscriptions, behind the messages so far."""
        channels, patterns, shards = self.names
        count = len(shards) if scope is _SHARD else len(channels) + len(patterns)
        protocol = self.client.session.protocol
        self._collect_before(None)
        self.unsent.append(resp.encode_one([word, name, count], protocol)[1:])

    def flush(self) -> int:
        """Put the pushes into the connection's queue of replies; return their size."""
        if not self.unsent:
            return 0
        client = self.client
        unsent = self.unsent
        self.unsent = []
        if client.closed and self._before is None:
            return 0
        # The join puts the missing first byte in front of each push.
        data = _TYPE_BYTES[client.session.protocol].join([b"", *unsent])
        if self._before is None:
            client.replies.push(data)
        else:
            client.replies.send_before(self._before.pending, data)
        return len(data)


class Subscriptions:
    """The subscribers of each name. `on_changed` is called when the count of a name changes."""

    def __init__(
        self, turn: Turn, counts: NodeCounts, on_changed: Callable[[Scope, bytes], None]
    ) -> None:
        self.tables: tuple[dict[bytes, dict[Subscriber, None]], ...] = tuple({} for _ in Scope)
        """By scope and name. A subscriber stays until the barrier of its UNSUBSCRIBE is passed, and
        one that has ended may stay for some turns. The counts drop at the UNSUBSCRIBE itself."""
        self.patterns = counts.patterns
        self.subscribers: dict[int, Subscriber] = {}
        """By the id of their session."""
        self.size_bytes = 0
        self._turn = turn
        self._counts = counts
        self._on_changed = on_changed

    def subscriber_of(self, client: ConnectedClient) -> Subscriber:
        """Return a connection as a subscriber, which it stays while it has names or barriers."""
        subscriber = self.subscribers.get(client.session.id)
        if subscriber is None:
            subscriber = self.subscribers[client.session.id] = Subscriber(client)
            client.session.subscriptions = subscriber.names
        return subscriber

    def subscribe(
        self, subscriber: Subscriber, scope: Scope, names: list[bytes], barrier: Barrier | None
    ) -> None:
        """Add and confirm subscriptions at a barrier or at once; CommandError without room."""
        own = subscriber.names[scope]
        self._check_room(scope, [name for name in names if name not in own])
        for name in names:
            if name not in own:
                subscriber.note_change(barrier, scope, name)
                own[name] = None
                self._add(subscriber, scope, name)
                self._count(scope, name, +1)
            subscriber.confirm(_SUBSCRIBED[scope], scope, name)
        subscriber.flush()

    def unsubscribe(
        self, subscriber: Subscriber, scope: Scope, names: list[bytes], barrier: Barrier | None
    ) -> None:
        """Remove subscriptions at a barrier or at once; confirm each, or that there is none."""
        for name in names:
            if name in subscriber.names[scope]:
                subscriber.note_change(barrier, scope, name)
                del subscriber.names[scope][name]
                self._count(scope, name, -1)
                self._remove_unused(subscriber, scope, name)
            subscriber.confirm(_UNSUBSCRIBED[scope], scope, name)
        if not names:
            subscriber.confirm(_UNSUBSCRIBED[scope], scope, None)
        subscriber.flush()
        self._end_unused(subscriber)

    def on_passed(self, barrier: Barrier) -> None:
        """Called when the oldest barrier of a subscriber is passed."""
        subscriber = barrier.subscriber
        if subscriber.client.replies.closed:
            return  # `end` removes all that it has
        subscriber.remove_barrier()
        for scope, name in barrier.changed:
            self._remove_unused(subscriber, scope, name)
        if barrier.is_last:
            self.end(subscriber.client)
        else:
            self._end_unused(subscriber)

    def _remove_unused(self, subscriber: Subscriber, scope: Scope, name: bytes) -> None:
        """Take a subscriber out of a name's table, unless it has the name now or at a barrier."""
        if name not in subscriber.names[scope] and (scope, name) not in subscriber.changes:
            self._remove(subscriber, scope, name)

    def _end_unused(self, subscriber: Subscriber) -> None:
        if not any(subscriber.names) and not subscriber.barriers:
            self.end(subscriber.client)

    def end(self, client: ConnectedClient) -> None:
        """Remove all subscriptions of a connection, without telling its client.

        If a barrier is not passed yet, the replies behind it would be wrong, so the connection
        closes.
        """
        subscriber = self.subscribers.pop(client.session.id, None)
        if subscriber is not None:
            subscriber.flush()
            client.session.subscriptions = ()
            if subscriber.barriers:
                client.replies.abort("its subscriptions have ended before a reply")
            if subscriber.changes or any(subscriber.names):
                self._turn.start_now(Job(self._remove_all(subscriber), do_nothing))

    def close_impatient(self, why: str, waited_s: float) -> int:
        """Close the subscribers whose patience is over, behind their messages; return how many."""
        subscribers = self.subscribers.values()
        clients = [it.client for it in subscribers if it.client.session.patience_s <= waited_s]
        for client in clients:
            self.end(client)
            client.close(why)
        return len(clients)

    def on_users_changed(self) -> None:
        """Close the connections with a subscription that their user may no longer have."""
        for subscriber in list(self.subscribers.values()):
            client = subscriber.client
            account = subscriber.client.session.account
            if account is subscriber.account:
                continue
            subscriber.account = account
            if account is None or any(
                account.permissions.authorize_names(it, subscriber.names[it]) for it in Scope
            ):
                self.end(client)
                client.close("its user may no longer use one of its channels")

    def _check_room(self, scope: Scope, names: list[bytes]) -> None:
        size_bytes = sum([_size_bytes(scope, name) for name in names])
        if self.size_bytes + size_bytes > limits.SUBSCRIPTIONS_BYTES:
            raise CommandError(limit_error(_FULL % b"%d bytes" % limits.SUBSCRIPTIONS_BYTES))
        table = self.tables[scope]
        if scope is _PATTERN:
            count = len(table) + len({name for name in names if name not in table})
            if count > limits.SUBSCRIBED_PATTERNS:
                raise CommandError(limit_error(_FULL % b"%d patterns" % limits.SUBSCRIBED_PATTERNS))

    def _remove_all(self, subscriber: Subscriber) -> Generator[None, None, None]:
        """Remove the subscriptions of a subscriber that has ended, a slice in each turn."""
        changes = subscriber.changes
        while changes:
            (scope, name), _ = changes.popitem()
            self._remove_unused(subscriber, scope, name)
            if changes and not len(changes) % limits.SUBSCRIBED_AT_ONCE:
                yield
        for scope, names in zip(Scope, subscriber.names, strict=True):
            while names:
                name, _ = names.popitem()
                self._count(scope, name, -1)
                self._remove(subscriber, scope, name)
                if names and not len(names) % limits.SUBSCRIBED_AT_ONCE:
                    yield

    def _add(self, subscriber: Subscriber, scope: Scope, name: bytes) -> None:
        subscribers = self.tables[scope].setdefault(name, {})
        if subscriber not in subscribers:
            subscribers[subscriber] = None
            self.size_bytes += _size_bytes(scope, name)
            if scope is _PATTERN:
                self.patterns.add(name)

    def _remove(self, subscriber: Subscriber, scope: Scope, name: bytes) -> None:
        table = self.tables[scope]
        del table[name][subscriber]
        self.size_bytes -= _size_bytes(scope, name)
        if scope is _PATTERN:
            self.patterns.remove(name)
        if not table[name]:
            del table[name]

    def _count(self, scope: Scope, name: bytes, change: int) -> None:
        self._counts.set(scope, name, self._counts.tables[scope].get(name, 0) + change)
        self._on_changed(scope, name)


def _size_bytes(scope: Scope, name: bytes) -> int:
    return _SUBSCRIPTION_BYTES + name_bytes(scope, name)
