"""The parts of pub/sub on one node, and their frames."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from eraft._impl import frames
from eraft.node.events.census import Census
from eraft.node.events.census_exchange import CensusExchange
from eraft.node.events.delivery import Delivery
from eraft.node.events.event_source import EventSource
from eraft.node.events.following import Following
from eraft.node.events.keyspace_channels import KeyspaceChannels
from eraft.node.events.slow_subscribers import SlowSubscribers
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
        census: Census,
        slow: SlowSubscribers,
    ) -> None:
        def sender(kind: int) -> Callable[[int, bytes], None]:
            return lambda node_id, body: channel.send(node_id, kind, body)

        self.slow = slow
        self.exchange = CensusExchange(turn, router, peers, census, sender(frames.CHANNELS))
        self.subscriptions = Subscriptions(turn, census.own, self.exchange.on_changed)
        self.delivery = Delivery(turn, self.subscriptions, slow)
        send_follow = sender(frames.FOLLOW)
        self.following = Following(
            turn, router, random, self.subscriptions, self.delivery, send_follow
        )
        keyspace = KeyspaceChannels(router, self.subscriptions, self.delivery, self.following)
        self.following.handlers |= {KEYS: keyspace.on_keys, KEYS_LOST: keyspace.on_keys_lost}
        self._source = EventSource(turn, router, sender(frames.EVENTS))
        channel.handlers |= {
            frames.FOLLOW: self._source.on_follow,
            frames.EVENTS: self.following.on_events,
            frames.CHANNELS: self.exchange.on_channels,
        }

    def tick(self, cut_off: bool) -> None:
        """Let a tick pass. The subscribers of a node that is `cut_off` would wait in vain."""
        if cut_off:
            self.following.give_up("this node is cut off")
        self._source.tick()
        self.following.tick()
        self.exchange.tick()
        self.slow.tick()
