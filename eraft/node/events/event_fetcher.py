"""Fetching of events from the leaders of the groups, for this node's subscribers.

A node with subscribers *follows* the groups. For each group it keeps a cursor, and asks the leader
(`event_source.py`) for the events after the cursor's log index. Only one request is open for each
group, and the next one leaves when the events of the last are delivered. That gives batching and
flow control. After a failover, the node just repeats the request at the new leader. If events are
missing (a *gap*), the node closes its subscribers.

Two more things are ordered here. For each barrier (see `barriers.py`), a separate request asks the
leader for the barrier's index. And when buckets move, the target's events after its activation wait
until the source's events up to its freeze are delivered.

A move ends in two log entries: the source *freezes* the buckets and stops serving them, and the
target *activates* them. Each of these entries makes an event. `Groups` is a set of gids, or None
for all groups that can have messages. `event_frames.py` explains NOW, LAST, GAP and the fields of a
request.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Generator, Iterable
from math import inf
from random import Random
from typing import TypeAlias

from eraft import databases, features, limits
from eraft.node.events.delivery import Delivery
from eraft.node.events.event_frames import GAP, LAST, NOW, Follow, decode_events, encode_follow
from eraft.node.events.subscriptions import Groups, Subscriptions
from eraft.node.routing.router import Router
from eraft.node.session.reply_queue import do_nothing
from eraft.node.turn import Job, Turn
from eraft.shardkv import events
from eraft.shardkv.events import Event
from eraft.shardkv.pubsub import Scope
from eraft.types import METASERVER_GID

logger = logging.getLogger("eraft.node")

FOLLOW_LINGER_S = 60.0  # a node follows the groups for this long after its last subscriber
_NONCES = 1 << 64
Handler: TypeAlias = Callable[[int, Event], Iterable[None]]
"""Delivers an event of a group, and yields between turns; ValueError if it is malformed."""


class BarrierIndexes:
    """The indexes in one group's log at which this node's barriers lie; see `barriers.py`.

    Barriers are numbered in the order in which they open, and the fields hold such numbers. The
    index of one barrier also serves all earlier barriers that still lack one.
    """

    def __init__(self) -> None:
        self.wanted = 0
        """The newest barrier that waits for this group."""
        self.asked = 0
        """The newest barrier whose request has left."""
        self.answered = 0
        """The newest barrier whose index is known."""
        self.passed = 0
        """The newest barrier up to whose index all events are delivered."""
        self.awaited = 0
        """The value of `asked` when the last events arrived. These events may belong after that
        barrier, so they wait for its index."""
        self.leader = 0
        """The node to which the newest request for an index was sent."""
        self.asked_s = 0.0
        self._indexes: deque[tuple[int, int]] = deque()
        """The barriers that are answered but not passed, each as its number and its index."""

    def on_answer(self, number: int, index: int) -> None:
        """Called with a barrier's index. An answer may be late, repeated, or from an old start."""
        if self.answered < number <= self.asked:
            self.answered = number
            self._indexes.append((number, index))

    def advance(self, delivered: int) -> bool:
        """Pass the barriers up to an index; return whether there were any."""
        before = self.passed
        while self._indexes and self._indexes[0][1] <= delivered:
            self.passed = max(self.passed, self._indexes.popleft()[0])
        return self.passed > before


class _Cursor:
    """This node's position in the log of a group."""

    def __init__(self, request: Follow, delivered: int) -> None:
        self.request = request
        """The next request. All events up to its index, `after`, have arrived."""
        self.delivered = delivered
        """All events up to this index are delivered."""
        self.events: deque[Event] = deque()
        """The events that have arrived, and are not delivered yet."""
        self.barriers = BarrierIndexes()
        self.frozen: dict[int, int] = {}
        """By the epoch of each move from this group whose freeze is delivered: the number of the
        last barrier that was passed before that freeze.
        """
        self.freeze_index = 0
        """An upper bound for the index of any freeze that was delivered or skipped."""
        self.has_shard_channels = False
        """Whether it is followed for shard channels of cluster clients."""
        self.leader = 0
        """The node to which the request was sent."""
        self.asked_s = 0.0
        self.timeout_s = 0.0
        self.arrived_s = 0.0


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
        *,
        on_begun: Callable[[], object],
        on_passed: Callable[[], object],
    ) -> None:
        # With a gid of its own, the fetcher can ask a turn to call its `drain`, as a replica does.
        self.gid = turn.new_gid()
        self.handlers: dict[bytes, Handler] = {
            events.MESSAGE: lambda gid, it: delivery.publish(it[1], it[2], self.passed(gid)),
            events.SHARD_MESSAGE: lambda gid, it: delivery.publish_to_shard(
                it[1], it[2], self.passed(gid)
            ),
            events.BOUNDARY: self._on_boundary,
            events.FROZEN: self._on_frozen,
        }
        """By kind of event."""
        self._on_begun = on_begun
        """Called when a group is followed from now on."""
        self._on_passed = on_passed
        """Called when a barrier may have been passed."""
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
        """By group: cursors that wait for the source of a move, or for the index of a barrier."""
        self._busy = False
        self._follows_all = False
        self._wanted_s = 0.0
        """When a subscriber last needed all groups."""
        self._shards_wanted_s = 0.0
        """When a subscriber last needed the groups of shard channels."""
        self._barrier = 0
        """The number of the newest barrier."""
        self._publishing: frozenset[int] = frozenset()
        """The groups that own a bucket with messages, or are getting one."""
        self._renewed = 0
        """The barrier that was opened when these groups last changed. Older ones wait for it."""
        self._frozen_epoch = 0
        """The newest move whose freeze is delivered. An older config table lacks its target."""

    # Beginning and ending

    def follow_all(self) -> bool:
        """Follow all groups; return whether each event from now on will be delivered."""
        self._wanted_s = self._turn.now_s
        if not self._follows_all and self._router.table.opened:
            self._follows_all = True
            self._add_groups(NOW)
            self._find_publishing()
        return self._follows_all and not self._beginning

    def follow_shard(self, gid: int, applied: int) -> bool:
        """Follow a group for a shard channel; return whether each later event will be delivered.

        `applied` is an index at which the group served the channel's bucket.
        """
        self._shards_wanted_s = self._turn.now_s
        cursor = self._cursors.get(gid) or self._add(gid, NOW)
        cursor.has_shard_channels = True
        # After a freeze that is later than `applied`, the bucket may have left this group.
        return gid not in self._beginning and applied >= cursor.freeze_index

    def give_up(self, why: str, waited_s: float = inf) -> None:
        """Close the subscribers, because they would miss events, and stop following the groups.

        In an outage that has lasted `waited_s`, subscribers with more patience than that stay, and
        the node keeps following the groups for them.
        """
        if closed := self._subscriptions.close_impatient(why, waited_s):
            logger.warning("disconnected %d subscribers: %s", closed, why)
        if self._subscriptions.subscribers:
            return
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

    def on_table(self) -> None:
        """Called with a new config table: groups may have joined, left, or been recovered."""
        for gid, cursor in list(self._cursors.items()):
            group = self._router.table.groups.get(gid)
            if group is None:
                self._beginning.discard(gid)
            elif group.founders[0] != cursor.request.founder:
                # Only a recovery gives a group another first replica, and it may reuse log indexes.
                self.give_up(f"group {gid} was recovered, and may have lost messages")
                return
        # A group that has just joined is followed from the start of its log.
        self._add_groups(0)
        self._find_publishing()
        self._deliver_soon()
        self._on_passed()

    def tick(self) -> None:
        """Repeat requests, and leave the groups that no subscriber has needed for a while."""
        if not self._cursors:
            return
        now_s = self._turn.now_s
        channels, patterns, shards = self._subscriptions.tables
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
        self.ask_again()
        self._deliver_soon()

    # Barriers

    def open_barrier(self, groups: Groups) -> int:
        """Return the number of a new barrier. Those of a turn share their requests."""
        self._barrier += 1
        for cursor in self._cursors_of(groups):
            cursor.barriers.wanted = self._barrier
            self._turn.touch(self)
        return self._barrier

    def passed(self, gid: int) -> int:
        """Return the number of the last barrier before the next event of a group."""
        return self._cursors[gid].barriers.passed

    def has_passed(self, number: int, groups: Groups) -> bool:
        """Return whether all events in front of a barrier are delivered."""
        if groups is not None:
            return not self.owes(number, groups)
        # The barrier waits for all groups. This node's list of them is complete only if its config
        # table has the target of each move whose freeze was delivered.
        knows_moves = self._router.table.version >= self._frozen_epoch
        return knows_moves and not self.owes(max(number, self._renewed), groups)

    def owes(self, number: int, groups: Groups) -> bool:
        """Return whether a barrier up to this number waits for one of these groups."""
        for cursor in self._cursors_of(groups):
            if cursor.barriers.passed < min(number, cursor.barriers.wanted):
                return True
        return False

    def _cursors_of(self, groups: Groups) -> list[_Cursor]:
        gids = self._publishing if groups is None else groups
        known = self._router.table.groups
        return [self._cursors[gid] for gid in gids if gid in self._cursors and gid in known]

    def _find_publishing(self) -> None:
        """Update `_publishing` from the config table.

        If these groups have changed, a new barrier asks all of them for an index, and older
        barriers wait for that one too. The new index of a move's target lies after the events of
        its source.
        """
        if not self._follows_all:
            return
        table = self._router.table
        if self._router.standalone:
            owners = {table.owner(bucket) for bucket in databases.BUCKET_OF}
        else:
            owners = {it.gid for it in table.buckets}
        publishing = frozenset(owners | {move.dst for move in table.moves})
        before = self._publishing
        self._publishing = publishing
        if before and before != publishing and table.protocol >= features.BARRIERS:
            self._renewed = self.open_barrier(None)

    def drain(self) -> None:
        """Ask for the indexes of the new barriers."""
        for cursor in self._cursors.values():
            if cursor.barriers.asked < cursor.barriers.wanted:
                self._ask_index(cursor)

    def _ask_index(self, cursor: _Cursor) -> None:
        """Ask a group's leader for the index of the newest barrier that waits for the group."""
        indexes = cursor.barriers
        gid, founder, nonce, _ = cursor.request
        indexes.asked = indexes.wanted
        indexes.asked_s = self._turn.now_s
        indexes.leader = self._router.leader(gid, self._turn.now_s)
        if indexes.leader:
            # The barrier's number travels in the nonce, and `_on_index` takes it out again.
            request = Follow(gid, founder, (nonce + indexes.asked) % _NONCES, LAST)
            self._send(indexes.leader, encode_follow(request))

    def _ask_index_again(self, cursor: _Cursor) -> None:
        indexes = cursor.barriers
        now_s = self._turn.now_s
        is_late = now_s - indexes.asked_s >= limits.FOLLOW_AGAIN_S
        if is_late or indexes.leader != self._router.leader(cursor.request.gid, now_s):
            self._ask_index(cursor)

    def _on_index(self, cursor: _Cursor, nonce: int, index: int) -> None:
        cursor.barriers.on_answer((nonce - cursor.request.nonce) % _NONCES, index)
        if cursor.barriers.advance(cursor.delivered):
            self._on_passed()
        self._deliver_soon()

    def _awaits_index(self, cursor: _Cursor) -> bool:
        """Return whether the arrived events have to wait for the index of a barrier.

        They may have overtaken the answer with that index, although the barrier lies before them.
        They wait for limits.FOLLOW_AGAIN_S at most.
        """
        is_recent = self._turn.now_s - cursor.arrived_s < limits.FOLLOW_AGAIN_S
        return is_recent and cursor.barriers.answered < cursor.barriers.awaited

    # Requests and answers

    def ask_again(self) -> None:
        """Repeat the requests whose group has another leader, or whose answer is overdue."""
        now_s = self._turn.now_s
        for gid, cursor in list(self._cursors.items()):
            if cursor.barriers.answered < cursor.barriers.asked:
                self._ask_index_again(cursor)
            # No request is open while the events of the last answer are being delivered.
            if cursor.delivered < cursor.request.after:
                continue
            if cursor.leader != self._router.leader(gid, now_s):
                self._ask(cursor)
            elif now_s - cursor.asked_s >= cursor.timeout_s:  # a large answer may be on its way
                self._ask(cursor, min(2 * cursor.timeout_s, limits.FOLLOW_BACKOFF_S))

    def _ask(self, cursor: _Cursor, timeout_s: float = 0.0) -> None:
        cursor.asked_s = self._turn.now_s
        cursor.timeout_s = timeout_s or limits.FOLLOW_AGAIN_S
        cursor.leader = self._router.leader(cursor.request.gid, self._turn.now_s)
        if cursor.leader:
            self._send(cursor.leader, encode_follow(cursor.request))

    def on_events(self, _node_id: int, body: bytes) -> None:
        """Called with an answer; ProtocolError if it is malformed."""
        request, upto, arrived = decode_events(body)
        gid, founder, nonce, after = request
        cursor = self._cursors.get(gid)
        if cursor is not None and after == LAST:
            self._on_index(cursor, nonce, upto)
        # An outdated answer does not match the request. Nor does a barrier's index.
        if cursor is None or request != cursor.request:
            return
        if upto == GAP:
            self.give_up(f"group {gid} no longer has the messages after entry {after}")
            return
        cursor.request = Follow(gid, founder, nonce, upto)
        if after == NOW:
            # This first answer only tells where to begin. Earlier events are skipped.
            cursor.delivered = cursor.freeze_index = upto
            self._beginning.discard(gid)
            self._on_begun()
        cursor.events += arrived
        cursor.arrived_s = self._turn.now_s
        cursor.barriers.awaited = cursor.barriers.asked
        self._arrived[gid] = cursor
        self._deliver_soon()

    # Handing out

    def _deliver_soon(self) -> None:
        """Deliver a slice now, and the rest in the next turns."""
        self._unblock()
        if self._arrived and not self._busy:
            self._busy = True
            self._turn.start_now(Job(self._deliver_all(), do_nothing))

    def _unblock(self) -> None:
        """Let the blocked cursors try again. `_deliver` blocks those that still have to wait."""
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
        pending = cursor.events
        handlers = self.handlers
        upto = cursor.request.after
        if pending and self._awaits_index(cursor):
            self._blocked[gid] = cursor
            return
        while pending:
            event = pending.popleft()
            if event[0] != events.ACTIVATED:
                yield from handlers[event[0]](gid, event)
                continue
            epoch, source, source_index, index = map(int, event[1:])
            if self._awaits_source(epoch, source, source_index):
                # The activation has to wait, so only the entries before it count as delivered.
                pending.appendleft(event)
                upto = index - 1
                break
            self._inherit_barriers(cursor, epoch, source)
        yield from self._delivery.flush()
        # The node may have stopped following the group during a yield.
        if self._cursors.get(gid) is not cursor:
            return
        self._note_delivered(cursor, upto)
        if pending:
            self._blocked[gid] = cursor
        else:
            self._ask(cursor)

    def _on_boundary(self, gid: int, event: Event) -> Iterable[None]:
        """Handle the event that separates two entries. A barrier may lie between them."""
        self._note_delivered(self._cursors[gid], int(event[1]))
        return ()

    def _note_delivered(self, cursor: _Cursor, index: int) -> None:
        if index > cursor.delivered:
            cursor.delivered = index
            self._unblock()
        if cursor.barriers.advance(cursor.delivered):
            self._on_passed()

    def _awaits_source(self, epoch: int, gid: int, index: int) -> bool:
        """Return whether the source of a move, group `gid`, may still have undelivered events.

        `index` is the index in the source's log that the activation names. It was read before the
        activation, so two groups never wait for each other.
        """
        source = self._cursors.get(gid)
        if source is not None and (epoch in source.frozen or source.delivered >= index):
            return False
        is_removed = gid in self._router.table.removed_groups
        if self._follows_all and is_removed and not (source and source.events):
            self.give_up(f"group {gid} has left before its last messages were fetched")
        # A node that follows only the groups of shard channels may never get the source's events.
        return self._follows_all

    def _inherit_barriers(self, target: _Cursor, epoch: int, gid: int) -> None:
        """Let the target of a move pass the barriers that its source had passed at the freeze.

        Otherwise a message of the target could be sent before an earlier one of the source.
        """
        passed = self._cursors[gid].frozen.pop(epoch, 0) if gid in self._cursors else 0
        if passed > target.barriers.passed:
            target.barriers.passed = passed
            self._on_passed()

    def _on_frozen(self, gid: int, event: Event) -> Iterable[None]:
        """Handle the freeze of a move, after which this group has no events for these buckets."""
        epoch, start, end = map(int, event[1:])
        cursor = self._cursors[gid]
        cursor.freeze_index = cursor.request.after
        if self._follows_all:
            cursor.frozen[epoch] = cursor.barriers.passed
            self._frozen_epoch = max(self._frozen_epoch, epoch)
        if cursor.has_shard_channels and self._subscriptions.tables[Scope.SHARD]:
            yield from self._delivery.end_shard_channels(range(start, end + 1))
