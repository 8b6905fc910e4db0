"""The parts of pub/sub on one node, and their frames."""

from __future__ import annotations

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
from eraft.node.turn import Turn
from eraft.shardkv.notifications import KEYS, KEYS_LOST


class NodeEvents:
    """The parts, which reach this node's own replicas by the same frames as those of others."""

    def __init__(
        self,
        turn: Turn,
        router: Router,
        random: Random,
        peers: Peers,
        channel: Channel,
        subscriber_counts: SubscriberCounts,
        slow: SlowSubscribers,
    ) -> None:
        sender = channel.sender
        self.slow = slow
        self.exchange = CountsExchange(
            turn, router, peers, subscriber_counts, sender(frames.CHANNELS)
        )
        self.subscriptions = Subscriptions(turn, subscriber_counts.own, self.exchange.on_changed)
        self.delivery = Delivery(turn, self.subscriptions, slow)
        self.sentinel_subscriptions = Subscriptions(turn, NodeCounts(), lambda *_: None)
        """Of the sentinel port. They get no message of a log, and no other node counts them."""
        self.sentinel_delivery = Delivery(turn, self.sentinel_subscriptions, slow)
        send_follow = sender(frames.FOLLOW)
        self.fetcher = EventFetcher(
            turn, router, random, self.subscriptions, self.delivery, send_follow
        )
        self.barriers = Barriers(turn, router, self.subscriptions, self.fetcher, self.exchange)
        self.fetcher.on_passed = self.exchange.on_ack = self.barriers.advance
        keyspace = KeyspaceChannels(router, self.subscriptions, self.delivery, self.fetcher)
        self.fetcher.handlers |= {KEYS: keyspace.on_keys, KEYS_LOST: keyspace.on_keys_lost}
        self._source = EventSource(turn, router, sender(frames.EVENTS))
        channel.handlers |= {
            frames.FOLLOW: self._source.on_follow,
            frames.EVENTS: self.fetcher.on_events,
            frames.CHANNELS: self.exchange.on_channels,
        }

    def tick(self) -> None:
        """Let a tick pass."""
        self._source.tick()
        self.fetcher.tick()
        self.exchange.tick()
        self.barriers.tick()
        self.slow.tick()
