"""The channels of the sentinel port, which share nothing with those of applications."""

from __future__ import annotations

from eraft.node.events.delivery import Delivery
from eraft.node.events.slow_subscribers import SlowSubscribers
from eraft.node.events.subscriber_counts import NodeCounts
from eraft.node.events.subscriptions import Subscriptions
from eraft.node.turn import Turn


class SentinelEvents:
    """Subscribers that get no message of a log, and that no other node counts."""

    def __init__(self, turn: Turn, slow: SlowSubscribers) -> None:
        self.subscriptions = Subscriptions(turn, NodeCounts(), lambda *_: None)
        self.delivery = Delivery(turn, self.subscriptions, slow)
