"""Following the logs of groups: a node fetches their events by index, and hands each out once.

One request is open for each group, and the next one leaves when its events are delivered. That is
batching and flow control, and a new leader only has to be asked the same again.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Generator, Iterable
from dataclasses import dataclass, field
from math import inf
from random import Random
from typing import TypeAlias

from eraft import limits
from eraft.node.events.delivery import Delivery
from eraft.node.events.event_frames import GAP, NOW, Follow, decode_events, encode_follow
from eraft.node.events.subscriptions import Subscriptions
from eraft.node.routing.router import Router
from eraft.node.session.reply_queue import do_nothing
from eraft.node.turn import Job, Turn
from eraft.shardkv import events
from eraft.shardkv.events import Event
from eraft.shardkv.pubsub import Scope
from eraft.types import METASERVER_GID

logger = logging.getLogger("eraft.node")

EVENTS_WAIT_S = 0.05  # for which the replies to a batch wait for the events before them
FOLLOW_LINGER_S = 60.0  # for which a node follows the groups after its last subscriber
Handler: TypeAlias = Callable[[int, Event], Iterable[None]]
"""Delivers an event of a group, and yields between turns; ValueError if it is malformed."""


@dataclass(slots=True)
class _Cursor:
    """This node's position in the log of a group."""

    request: Follow
    """All events up to its index have arrived."""
    delivered: int
    """All events up to this index are delivered."""
    events: deque[Event] = field(default_factory=deque)
    """The events between the two."""
    waiters: list[tuple[int, float, Callable[[], None]]] = field(default_factory=list)
    """Callbacks for when `delivered` has reached an index, or at a time."""
    overdue: int = 0
    """The highest index whose waiter was called. Nobody waits while `delivered` is below it."""
    frozen: set[int] = field(default_factory=set)
    """The epochs of the moves from this group whose last events here are delivered."""
    freeze_index: int = 0
    """No freeze behind this index has been delivered or skipped."""
    has_shard_channels: bool = False
    """Whether it is followed for shard channels of cluster clients."""
    leader: int = 0
    """The node that has the request."""
    asked_s: float = 0.0
    timeout_s: float = 0.0

    def release(self, now_s: float) -> None:
        """Call the waiters whose index or time has come."""
        waiters, self.waiters = self.waiters, []
        for index, until_s, callback in waiters:
            if index <= self.delivered or until_s <= now_s:
                self.overdue = max(self.overdue, index)
                callback()
            else:
                self.waiters.append((index, until_s, callback))


class EventFetcher:
    """The cursors of a node. `send` takes the body of a request.

    A node with subscribers follows all groups, as any may get a bucket. For the shard channels of
    cluster clients, the groups of these channels are enough.
    """

    def __init__(
        self,
        turn: Turn,
        router: Router,
        random: Random,
        subscriptions: Subscriptions,
        delivery: Delivery,
        send: Callable[[int, bytes], None],
    ) -> None:
        self.handlers: dict[bytes, Handler] = {
            events.MESSAGE: lambda _, event: delivery.publish(event[1], event[2]),
            events.SHARD_MESSAGE: lambda _, event: delivery.publish_to_shard(event[1], event[2]),
            events.FROZEN: self._on_frozen,
        }
        """By kind of event."""
        self.on_begun: Callable[[], object] = bool
        """Called when a group is followed from now on."""
        self._turn = turn
        self._router = router
        self._random = random
        self._subscriptions = subscriptions
        self._delivery = delivery
        self._send = send
        self._cursors: dict[int, _Cursor] = {}
        """By group. That of a removed group stays, for the targets of its last moves."""
        self._beginning: set[int] = set()
        """The groups whose cursors have no index yet."""
        self._arrived: dict[int, _Cursor] = {}
        """By group: cursors with an answer that is not delivered."""
        self._blocked: dict[int, _Cursor] = {}
        """By group: cursors that wait for the source of a move."""
        self._busy = False
        self._follows_all = False
        self._wanted_s = self._shards_wanted_s = 0.0
        """When a subscriber last needed all groups, and the groups of shard channels."""

    # Beginning and ending

    def follow_all(self) -> bool:
        """Follow all groups; return whether each event from now on will be delivered."""
        self._wanted_s = self._turn.now_s
        if not self._follows_all and self._router.table.opened:
            self._follows_all = True
            self._add_groups(NOW)
        return self._follows_all and not self._beginning

    def follow_shard(self, gid: int, applied: int) -> bool:
        """Follow a group; return as `follow_all`, for a bucket that it served at `applied`."""
        self._shards_wanted_s = self._turn.now_s
        cursor = self._cursors.get(gid) or self._add(gid, NOW)
        cursor.has_shard_channels = True
        return gid not in self._beginning and applied >= cursor.freeze_index

    def after(self, gid: int, index: int, callback: Callable[[], None]) -> None:
        """Call back once no event of a group up to `index` is still to be delivered here.

        Faults and expensive subscribers delay that by no more than EVENTS_WAIT_S, and only
        once until these events are delivered: all writes of a database queue behind the callback.
        """
        cursor = self._cursors.get(gid)
        if cursor is None or not cursor.overdue <= cursor.delivered < index:
            callback()
        else:
            cursor.waiters.append((index, self._turn.now_s + EVENTS_WAIT_S, callback))

    def give_up(self, why: str) -> None:
        """Close all subscribers, as they would miss events, and follow no group any longer."""
        if closed := self._subscriptions.close_all(why):
            logger.warning("%d subscribers are disconnected: %s", closed, why)
        self._follows_all = False
        for gid in list(self._cursors):
            self._drop(gid)

    def _add_groups(self, after: int) -> None:
        for gid in self._router.table.groups:
            if gid != METASERVER_GID and gid not in self._cursors and self._follows_all:
                self._add(gid, after)

    def _add(self, gid: int, after: int) -> _Cursor:
        founder = self._router.table.groups[gid].founders[0]
        request = Follow(gid, founder, self._random.getrandbits(64), after)
        cursor = self._cursors[gid] = _Cursor(request, after)
        if after == NOW:
            self._beginning.add(gid)
        self._ask(cursor)
        return cursor

    def _drop(self, gid: int) -> None:
        cursor = self._cursors.pop(gid)
        cursor.events.clear()
        self._beginning.discard(gid)
        self._arrived.pop(gid, None)
        self._blocked.pop(gid, None)
        cursor.release(inf)

    def _is_removed(self, gid: int) -> bool:
        return gid in self._router.table.removed_groups

    def on_table(self) -> None:
        """Called with a new config table: groups may have joined, left, or been recovered."""
        for gid, cursor in list(self._cursors.items()):
            group = self._router.table.groups.get(gid)
            if group is None:
                self._beginning.discard(gid)
            elif group.founders[0] != cursor.request.founder:
                self.give_up(f"group {gid} was recovered, and may have lost messages")
                return
        self._add_groups(0)
        self._deliver_soon()

    def tick(self) -> None:
        """Repeat requests, and leave the groups that no subscriber has needed for a while."""
        if not self._cursors:
            return
        now_s, (channels, patterns, shards) = self._turn.now_s, self._subscriptions.tables
        if channels or patterns or (shards and self._router.standalone):
            self._wanted_s = now_s
        if shards:
            self._shards_wanted_s = now_s
        if now_s - self._wanted_s > FOLLOW_LINGER_S:
            self._follows_all = False
        if not self._follows_all:
            keeps_shards = now_s - self._shards_wanted_s <= FOLLOW_LINGER_S
            for gid, cursor in list(self._cursors.items()):
                if not (keeps_shards and cursor.has_shard_channels):
                    self._drop(gid)
        for cursor in list(self._cursors.values()):
            cursor.release(now_s)
        self.ask_again()
        self._deliver_soon()

    # Requests and answers

    def ask_again(self) -> None:
        """Repeat the requests whose group has another leader, or whose answer is overdue."""
        now_s = self._turn.now_s
        for gid, cursor in list(self._cursors.items()):
            if cursor.delivered < cursor.request.after:
                continue
            if cursor.leader != self._router.leader(gid, now_s):
                self._ask(cursor)
            elif now_s - cursor.asked_s >= cursor.timeout_s:  # a large answer may be on its way
                self._ask(cursor, min(2 * cursor.timeout_s, limits.FOLLOW_BACKOFF_S))

    def _ask(self, cursor: _Cursor, timeout_s: float = 0.0) -> None:
        cursor.asked_s, cursor.timeout_s = self._turn.now_s, timeout_s or limits.FOLLOW_AGAIN_S
        cursor.leader = self._router.leader(cursor.request.gid, self._turn.now_s)
        if cursor.leader:
            self._send(cursor.leader, encode_follow(cursor.request))

    def on_events(self, _node_id: int, body: bytes) -> None:
        """Called with an answer; ProtocolError if it is malformed."""
        request, upto, arrived = decode_events(body)
        gid, founder, nonce, after = request
        cursor = self._cursors.get(gid)
        if cursor is None or request != cursor.request:
            return
        if upto == GAP:
            self.give_up(f"group {gid} no longer has the messages behind its entry {after}")
            return
        cursor.request = Follow(gid, founder, nonce, upto)
        if after == NOW:
            cursor.delivered = cursor.freeze_index = upto
            self._beginning.discard(gid)
            self.on_begun()
        cursor.events += arrived
        self._arrived[gid] = cursor
        self._deliver_soon()

    # Handing out

    def _deliver_soon(self) -> None:
        """Deliver a slice now, and the rest in the next turns."""
        self._unblock()
        if self._arrived and not self._busy:
            self._busy = True
            job = Job(self._deliver_all(), do_nothing)
            if job.advance():
                self._turn.start(job)

    def _unblock(self) -> None:
        self._arrived |= self._blocked
        self._blocked.clear()

    def _deliver_all(self) -> Generator[None, None, None]:
        self._delivery.begin()
        while self._arrived:
            gid = next(iter(self._arrived))
            try:
                yield from self._deliver(gid, self._arrived.pop(gid))
            except (LookupError, ValueError) as error:
                self.give_up(f"group {gid} has sent a malformed event: {error!r}")
        self._busy = False

    def _deliver(self, gid: int, cursor: _Cursor) -> Generator[None, None, None]:
        """Deliver the events that have arrived, up to one that has to wait; ask for the next."""
        pending, handlers, upto = cursor.events, self.handlers, cursor.request.after
        while pending:
            event = pending.popleft()
            if event[0] != events.ACTIVATED:
                yield from handlers[event[0]](gid, event)
                continue
            epoch, source, source_index, index = map(int, event[1:])
            if self._awaits_source(epoch, source, source_index):
                pending.appendleft(event)
                upto = index - 1
                break
        yield from self._delivery.flush()
        if self._cursors.get(gid) is not cursor:
            return
        if upto > cursor.delivered:
            cursor.delivered = upto
            self._unblock()
        if pending:
            self._blocked[gid] = cursor
        else:
            self._ask(cursor)
        cursor.release(self._turn.now_s)

    def _awaits_source(self, epoch: int, gid: int, index: int) -> bool:
        """Return whether moved buckets may have events left in the group that they came from.

        Its `index` was read before the activation, so two groups never wait for each other.
        """
        source = self._cursors.get(gid)
        if source is not None and (epoch in source.frozen or source.delivered >= index):
            source.frozen.discard(epoch)
            return False
        if self._follows_all and self._is_removed(gid) and not (source and source.events):
            self.give_up(f"group {gid} has left before its last messages were fetched")
        return self._follows_all

    def _on_frozen(self, gid: int, event: Event) -> Iterable[None]:
        epoch, start, end = map(int, event[1:])
        cursor = self._cursors[gid]
        cursor.freeze_index = cursor.request.after
        if self._follows_all:
            cursor.frozen.add(epoch)
        if cursor.has_shard_channels and self._subscriptions.tables[Scope.SHARD]:
            yield from self._delivery.end_shard_channels(range(start, end + 1))
