"""The channels `__keyspace@N__:key` and `__keyevent@N__:name` of keyspace notifications.

A write logs its notifications as one event with a record for each key. This module turns each
record into the messages that Redis would publish. `NodeEvents` registers its two methods as
handlers of the `EventFetcher`.
"""

from __future__ import annotations

from collections.abc import Iterable

from eraft import databases
from eraft.node.events.delivery import Delivery, Slices
from eraft.node.events.event_fetcher import EventFetcher
from eraft.node.events.subscriptions import Subscriptions
from eraft.node.routing.router import Router
from eraft.shardkv import notifications
from eraft.shardkv.events import Event
from eraft.shardkv.pubsub import Scope


class KeyspaceChannels:
    """Makes messages of the notifications among the events that this node follows."""

    def __init__(
        self,
        router: Router,
        subscriptions: Subscriptions,
        delivery: Delivery,
        fetcher: EventFetcher,
    ) -> None:
        self._router = router
        self._tables = subscriptions.tables
        self._delivery = delivery
        self._fetcher = fetcher

    def on_keys(self, gid: int, event: Event) -> Slices:
        """Deliver the notifications of an event; ValueError if it is malformed."""
        # `channels` has the letters K and E of `notify-keyspace-events`, as far as they are set.
        _, channels, records = event
        if not self._delivers(gid):
            return
        publish = self._delivery.publish
        standalone = self._router.standalone
        # This is the number of the last barrier before the event.
        passed = self._fetcher.passed(gid)
        by_key = b"K" in channels
        by_name = b"E" in channels
        for name, stored in notifications.read_records(records):
            split = databases.split_key(stored) if standalone else None
            database, key = split or (0, stored)
            if by_key:
                yield from publish(b"__keyspace@%d__:%b" % (database, key), name, passed)
            if by_name:
                yield from publish(b"__keyevent@%d__:%b" % (database, name), key, passed)

    def on_keys_lost(self, gid: int, _event: Event) -> Iterable[None]:
        """Close the subscribers, because an entry had no room for all of its notifications."""
        if self._delivers(gid):
            self._fetcher.give_up(f"an entry of group {gid} has too many keyspace notifications")
        return ()

    def _delivers(self, gid: int) -> bool:
        """Return whether this node has subscribers for the notifications of a group.

        In cluster mode, clients subscribe at each master, so only the group's leader delivers.
        """
        if not (self._tables[Scope.CHANNEL] or self._tables[Scope.PATTERN]):
            return False
        shard = self._router.groups.get(gid)
        return self._router.standalone or (shard is not None and shard.leading)
