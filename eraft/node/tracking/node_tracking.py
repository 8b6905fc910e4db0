"""The parts of tracking on one node, and their frames."""

from __future__ import annotations

from random import Random

from eraft._impl import frames
from eraft.node.peers.channel import Channel
from eraft.node.routing.router import Router
from eraft.node.tracking.change_feed import ChangeFeed
from eraft.node.tracking.change_source import ChangeSource
from eraft.node.tracking.tracking_table import TrackingTable
from eraft.node.turn import Turn


class NodeTracking:
    """The parts, which reach this node's own replicas by the same frames as those of others."""

    def __init__(
        self, turn: Turn, router: Router, random: Random, channel: Channel, table: TrackingTable
    ) -> None:
        self.table = table
        self.feed = ChangeFeed(turn, router, table, channel.sender(frames.TRACK))
        self._source = ChangeSource(turn, router, random, channel.sender(frames.CHANGES))
        channel.handlers[frames.TRACK] = self._source.on_track
        channel.handlers[frames.CHANGES] = self.feed.on_changes

    def tick(self) -> None:
        """Let a tick pass."""
        self._source.tick()
        self.feed.tick()
        self.table.evict()
