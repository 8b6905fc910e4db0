"""The channels `__keyspace@N__:key` and `__keyevent@N__:name` of keyspace notifications."""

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
        _, channels, records = event
        if not self._delivers(gid):
            return
        publish, standalone = self._delivery.publish, self._router.standalone
        passed = self._fetcher.passed(gid)
        by_key, by_name = b"K" in channels, b"E" in channels
        for name, stored in notifications.read_records(records):
            database, key = (databases.split_key(stored) if standalone else None) or (0, stored)
            if by_key:
                yield from publish(b"__keyspace@%d__:%b" % (database, key), name, passed)
            if by_name:
                yield from publish(b"__keyevent@%d__:%b" % (database, name), key, passed)

    def on_keys_lost(self, gid: int, _event: Event) -> Iterable[None]:
        """Treat the notifications that an entry had no room for as a gap."""
        if self._delivers(gid):
            self._fetcher.give_up(f"an entry of group {gid} has too many keyspace notifications")
        return ()

    def _delivers(self, gid: int) -> bool:
        """Cluster clients subscribe at each master, so there only the group's leader delivers."""
        if not (self._tables[Scope.CHANNEL] or self._tables[Scope.PATTERN]):
            return False
        shard = self._router.groups.get(gid)
        return self._router.standalone or (shard is not None and shard.leading)
