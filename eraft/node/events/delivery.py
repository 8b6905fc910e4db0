"""Delivery of messages to this node's subscribers, a slice in each turn.

`EventFetcher` calls `publish` for each message of a batch of events, and then `flush`. A message is
encoded only once, however many subscribers it has. Each subscriber collects the messages of the
batch, and gets them in one push. The methods are generators that yield when the work budget of a
turn is spent. If patterns that never match delay the delivery, the subscriber with the most
expensive ones is disconnected.

A *barrier* is the position of a subscriber's command, such as SUBSCRIBE, among the messages (see
`barriers.py`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Generator, Iterable
from math import inf
from typing import Final, TypeAlias

from eraft import limits
from eraft._impl import hashing
from eraft.node.events.slow_subscribers import SlowSubscribers
from eraft.node.events.subscriptions import Subscriber, Subscriptions
from eraft.node.session.reply_queue import do_nothing
from eraft.node.session.session import Session
from eraft.node.turn import Job, Turn
from eraft.shardkv.pubsub import Scope

# Once the subscribers have collected this much, they are flushed at the end of the slice.
UNFLUSHED_BYTES = 4 * limits.MIB
Slices: TypeAlias = Generator[None, None, None]

_CHANNEL = Scope.CHANNEL  # a global is found faster than an enum's member
# These pushes lack their first byte, which `Subscriber.flush` adds for RESP2 or RESP3.
_BODY: Final = b"$%d\r\n%b\r\n$%d\r\n%b\r\n"
_MESSAGE: Final = b"3\r\n$7\r\nmessage\r\n" + _BODY
_SHARD_MESSAGE: Final = b"3\r\n$8\r\nsmessage\r\n" + _BODY
_PATTERN_MESSAGE: Final = b"4\r\n$8\r\npmessage\r\n$%d\r\n%b\r\n" + _BODY


class Delivery:
    """The generators that deliver messages. Each yields when the work of a turn is done."""

    def __init__(self, turn: Turn, subscriptions: Subscriptions, slow: SlowSubscribers) -> None:
        self._turn = turn
        self._subscriptions = subscriptions
        self._channels, self._patterns, self._shards = subscriptions.tables
        self._slow = slow
        self._unflushed: list[Subscriber] = []
        self._left_bytes = 0
        """The work that this slice may still do."""
        self._unsent_bytes = 0
        """The memory of the pushes since the last flush."""
        self._wasted: Counter[bytes] = Counter()
        """By pattern: the work of failed matches since delivery was last up to date."""
        self._wasted_bytes = 0
        self._begun_s = 0.0

    def begin(self) -> None:
        """Called when events arrive, and all earlier ones are delivered."""
        self._left_bytes = limits.DELIVERY_WORK_BYTES
        self._begun_s = self._turn.now_s
        self._wasted.clear()
        self._wasted_bytes = 0

    def publish(
        self, channel: bytes, message: bytes, passed: float, only: set[Subscriber] | None = None
    ) -> Slices:
        """Hand a message to the subscribers of its channel, and of the patterns that match it.

        `passed` is the number of the last barrier before the message. With `only`, no other
        subscribers get the message.
        """
        self._left_bytes -= limits.ELEMENT_WORK_BYTES
        body = len(channel), channel, len(message), message
        if channel in self._channels:
            self._add(_CHANNEL, channel, _MESSAGE % body, passed, only)
        for pattern in self._subscriptions.patterns.candidates(channel) if self._patterns else ():
            text = pattern.text
            work_bytes = pattern.work_bytes(channel)
            if text not in self._patterns:  # it has lost its subscribers during a yield
                continue
            self._left_bytes -= work_bytes
            if pattern.compiled.matches(channel):
                push = _PATTERN_MESSAGE % (len(text), text, *body)
                self._add(Scope.PATTERN, text, push, passed, only)
            else:
                self._wasted[text] += work_bytes
                self._wasted_bytes += work_bytes
            if self._left_bytes <= 0:
                yield from self._end_slice()
        if self._left_bytes <= 0:
            yield from self._end_slice()

    def publish_to_shard(self, channel: bytes, message: bytes, passed: float) -> Slices:
        """Hand a message to the subscribers of its shard channel."""
        self._left_bytes -= limits.ELEMENT_WORK_BYTES
        if channel in self._shards:
            push = _SHARD_MESSAGE % (len(channel), channel, len(message), message)
            self._add(Scope.SHARD, channel, push, passed, None)
        if self._left_bytes <= 0:
            yield from self._end_slice()

    def announce(self, channel: bytes, message_for: Callable[[Session], bytes]) -> None:
        """Publish a message to this node's own subscribers, without a log entry.

        `message_for` returns the message for each session. If that is empty, the session gets none.
        """
        audiences: dict[bytes, set[Subscriber]] = {}
        for subscriber in self._subscriptions.subscribers.values():
            if message := message_for(subscriber.client.session):
                audiences.setdefault(message, set()).add(subscriber)

        def slices() -> Slices:
            for message, audience in audiences.items():
                # With `inf`, the message comes after all barriers.
                yield from self.publish(channel, message, inf, audience)
            yield from self.flush()

        if audiences:
            self._turn.start(Job(slices(), do_nothing))

    def end_shard_channels(self, buckets: range) -> Slices:
        """Unsubscribe cluster clients from the channels of buckets that leave their group."""
        for channel in list(self._shards):
            self._left_bytes -= limits.COMMAND_WORK_BYTES + len(channel)
            is_leaving = hashing.bucket_of(channel) in buckets
            for subscriber in list(self._shards.get(channel, ())) if is_leaving else ():
                listens = subscriber.is_current and channel in subscriber.names[Scope.SHARD]
                if listens and not subscriber.client.session.standalone:
                    self._subscriptions.unsubscribe(subscriber, Scope.SHARD, [channel], None)
                    self._left_bytes -= limits.REQUEST_WORK_BYTES
            if self._left_bytes <= 0:
                yield from self._end_slice()

    def flush(self) -> Slices:
        """Push to each subscriber what it has collected."""
        self._unsent_bytes = 0
        unflushed = self._unflushed
        while unflushed:
            subscriber = unflushed.pop()
            # The subscriber may have ended since it collected these messages.
            if subscriber.is_current:
                self._left_bytes -= limits.REQUEST_WORK_BYTES + 4 * subscriber.flush()
                self._slow.watch(subscriber.client)
            subscriber.unsent.clear()
            if self._left_bytes <= 0:
                yield
                self._left_bytes = limits.DELIVERY_WORK_BYTES

    def _add(
        self, scope: Scope, name: bytes, push: bytes, passed: float, only: set[Subscriber] | None
    ) -> None:
        """Let the subscribers of a name collect a push, which the next `flush` sends."""
        subscribers = self._subscriptions.tables[scope][name]
        self._left_bytes -= len(push) + len(subscribers) * limits.PUSH_WORK_BYTES
        # The subscribers share the bytes of the push, and each only adds a pointer to its list.
        self._unsent_bytes += len(push) + 8 * len(subscribers)
        chosen: Iterable[Subscriber] = subscribers
        if only is not None:
            chosen = filter(only.__contains__, subscribers)
        for subscriber in chosen:
            # With open barriers, the name may not have been subscribed at the message's position.
            if subscriber.barriers and not subscriber.takes(scope, name, passed):
                continue
            if not subscriber.unsent:
                self._unflushed.append(subscriber)
            subscriber.unsent.append(push)

    def _end_slice(self) -> Slices:
        """Yield until the next turn, and then renew the work budget."""
        if self._unsent_bytes > UNFLUSHED_BYTES:
            yield from self.flush()
        is_late = self._turn.now_s - self._begun_s > limits.DELIVERY_LATE_S
        if is_late and self._wasted_bytes > limits.WASTED_MATCH_BYTES:
            self._evict_costliest()
        yield
        self._left_bytes = limits.DELIVERY_WORK_BYTES

    def _evict_costliest(self) -> None:
        """Disconnect the subscriber whose patterns cost most.

        Otherwise delivery would fall behind the leader's ring, which would disconnect all
        subscribers.
        """
        costs: Counter[Subscriber] = Counter()
        for text, work_bytes in self._wasted.items():
            subscribers = [it for it in self._patterns.get(text, ()) if it.is_current]
            for subscriber in subscribers:
                costs[subscriber] += work_bytes // len(subscribers)
        for subscriber, _ in costs.most_common(1):
            self._subscriptions.end(subscriber.client)
            subscriber.client.evict("its patterns take too long: begin them with literal text")
        self.begin()
