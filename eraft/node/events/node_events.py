"""The parts of a node's pub/sub, made and connected in one place.

A published message is an event of a log entry. `EventSource` serves the events of this node's
replicas, `EventFetcher` asks the leaders for them, and `Delivery` pushes them to the subscribers.
`CountsExchange` tells the other nodes how many subscribers this node has.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from eraft._impl import frames
from eraft.node.events.barriers import Barriers
from eraft.node.events.counts_exchange import CountsExchange
from eraft.node.events.delivery import Delivery
from eraft.node.events.event_fetcher import EventFetcher
from eraft.node.events.event_source import EventSource
from eraft.node.events.keyspace_channels import KeyspaceChannels
from eraft.node.events.slow_subscribers import SlowSubscribers
from eraft.node.events.subscriber_counts import NodeCounts, SubscriberCounts
from eraft.node.events.subscriptions import Subscriptions
from eraft.node.peers.channel import Channel
from eraft.node.peers.known import Peers
from eraft.node.routing.router import Router
from eraft.node.session.session import Session
from eraft.node.turn import Turn
from eraft.shardkv.notifications import KEYS, KEYS_LOST


class NodeEvents:
    """The parts of pub/sub. They reach this node's replicas by the same frames as any others."""

    def __init__(
        self,
        turn: Turn,
        router: Router,
        random: Random,
        peers: Peers,
        channel: Channel,
        subscriber_counts: SubscriberCounts,
        slow: SlowSubscribers,
        on_begun: Callable[[], object],
    ) -> None:
        """`on_begun` is called when this node has begun to follow the events of a group."""
        sender = channel.sender
        self.slow = slow
        self.exchange = CountsExchange(
            turn, router, peers, subscriber_counts, sender(frames.CHANNELS), self._advance_barriers
        )
        self.subscriptions = Subscriptions(turn, subscriber_counts.own, self.exchange.on_changed)
        self.delivery = Delivery(turn, self.subscriptions, slow)
        self.sentinel_subscriptions = Subscriptions(turn, NodeCounts(), lambda *_: None)
        """The subscriptions on the sentinel port. They get only this node's own announcements, and
        no other node counts them.
        """
        self.sentinel_delivery = Delivery(turn, self.sentinel_subscriptions, slow)
        send_follow = sender(frames.FOLLOW)
        self.fetcher = EventFetcher(
            turn,
            router,
            random,
            self.subscriptions,
            self.delivery,
            send_follow,
            on_begun=on_begun,
            on_passed=self._advance_barriers,
        )
        self.barriers = Barriers(turn, router, self.subscriptions, self.fetcher, self.exchange)
        keyspace = KeyspaceChannels(router, self.subscriptions, self.delivery, self.fetcher)
        self.fetcher.handlers |= {KEYS: keyspace.on_keys, KEYS_LOST: keyspace.on_keys_lost}
        self._source = EventSource(turn, router, sender(frames.EVENTS))
        channel.handlers |= {
            frames.FOLLOW: self._source.on_follow,
            frames.EVENTS: self.fetcher.on_events,
            frames.CHANNELS: self.exchange.on_channels,
        }

    def _advance_barriers(self) -> None:
        self.barriers.advance()

    def announce(self, channel: bytes, message_for: Callable[[Session], bytes]) -> None:
        """Publish a message to this node's own subscribers on all ports, without a log entry."""
        self.delivery.announce(channel, message_for)
        self.sentinel_delivery.announce(channel, message_for)

    def tick(self) -> None:
        """Let a tick pass."""
        self._source.tick()
        self.fetcher.tick()
        self.exchange.tick()
        self.barriers.tick()
        self.slow.tick()
