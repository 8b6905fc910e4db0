"""Barriers, which order the commands of a subscriber with the messages in the logs.

Messages come from the logs of several groups, so a command such as SUBSCRIBE has to take effect at
a definite index of each log. `clients/subscribe_commands.py` therefore opens a *barrier* for each
command of a subscriber. A barrier is a pending reply without bytes, which holds back the reply to
its command. Its index in a group's log is that of the last event when the group's leader heard of
the barrier.

- A message up to that index is sent before the reply, if it matches the subscriptions from before
  the command. A later message is sent after the reply, if it matches the new subscriptions. So a
  slow group makes nobody miss the messages of another group.
- The barrier is *passed* once the messages in front of it are delivered. The reply leaves when
  the other nodes also have the new subscriber counts.
- A connection may open further barriers meanwhile. All its other commands wait.
- A barrier that is not passed within limits.HOLD_LONGEST_S and its client's patience closes its
  connection.

Before `features.BARRIERS`, leaders tell no such indexes, and a barrier waits for no group.

`Groups` are the groups that a barrier waits for: a set of gids, or None for all. The *version* of
the counts rises whenever this node's number of subscribers changes (see `counts_exchange.py`).
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Generator
from itertools import takewhile

from eraft import features, limits
from eraft.node.events.counts_exchange import CountsExchange
from eraft.node.events.event_fetcher import EventFetcher
from eraft.node.events.subscriptions import NO_GROUPS, Barrier, Groups, Subscriptions
from eraft.node.routing.router import Router
from eraft.node.session.connected_client import ConnectedClient
from eraft.node.session.patience import postponed
from eraft.node.session.reply_queue import do_nothing
from eraft.node.turn import Job, Turn
from eraft.shardkv.pubsub import Scope

logger = logging.getLogger("eraft.node")


class Barriers:
    """The barriers of all connections of a node, until their replies may leave."""

    def __init__(
        self,
        turn: Turn,
        router: Router,
        subscriptions: Subscriptions,
        fetcher: EventFetcher,
        exchange: CountsExchange,
    ) -> None:
        self._turn = turn
        self._router = router
        self._subscriptions = subscriptions
        self._fetcher = fetcher
        self._exchange = exchange
        self._unpassed: dict[Groups, deque[Barrier]] = {}
        """The barriers that are not passed, by the groups that they wait for, oldest first. No
        queue is empty.
        """
        self._uncounted: deque[Barrier] = deque()
        """Passed barriers that wait until other nodes have the counts."""
        self._overdue = 0
        """The number of the last barrier that has closed its connection."""
        self._busy = False
        """Whether barriers are being advanced, which may take several turns."""

    def is_stuck(self, groups: Groups) -> bool:
        """Return whether one of these groups has let a barrier time out, and is still silent."""
        return self._fetcher.owes(self._overdue, groups)

    def subscribe(
        self, client: ConnectedClient, groups: Groups, scope: Scope, names: list[bytes]
    ) -> None:
        """Add subscriptions in these groups behind a new barrier; CommandError without room."""
        version = self._exchange.version
        barrier = self._open(client, groups)
        try:
            self._subscriptions.subscribe(barrier.subscriber, scope, names, barrier)
        finally:
            # The barrier is already open, and has to be passed even if the command has failed.
            self._enqueue(barrier, version)

    def unsubscribe(self, client: ConnectedClient, scope: Scope, names: list[bytes]) -> None:
        """Remove subscriptions behind a new barrier."""
        version = self._exchange.version
        barrier = self._open(client, NO_GROUPS)
        self._subscriptions.unsubscribe(barrier.subscriber, scope, names, barrier)
        self._enqueue(barrier, version)

    def await_messages(self, client: ConnectedClient, is_last: bool) -> None:
        """Put a subscriber's next reply behind a new barrier, which may end all subscriptions."""
        barrier = self._open(client, NO_GROUPS)
        barrier.is_last = is_last
        self._enqueue(barrier, self._exchange.version)

    def _open(self, client: ConnectedClient, new_groups: Groups) -> Barrier:
        subscriber = self._subscriptions.subscriber_of(client)
        subscriber.add_groups(new_groups)
        groups = subscriber.groups if self._router.protocol >= features.BARRIERS else NO_GROUPS
        deadline_s = self._turn.now_s + limits.HOLD_LONGEST_S
        return subscriber.open_barrier(self._fetcher.open_barrier(groups), groups, deadline_s)

    def _enqueue(self, barrier: Barrier, version: int) -> None:
        """Queue a barrier once its command has run. `version` is that of the counts before."""
        self._note_counts(barrier, version)
        queue = self._unpassed.get(barrier.groups)
        if queue is None:
            queue = self._unpassed[barrier.groups] = deque()
        queue.append(barrier)
        self.advance()

    def advance(self) -> None:
        """Release the replies that may leave: a slice of them now, the rest in the next turns."""
        if (self._unpassed or self._uncounted) and not self._busy:
            self._busy = True
            if self._advance_slice():
                self._turn.start(Job(self._advance_rest(), do_nothing))

    def tick(self) -> None:
        """Close the connections whose barriers are overdue."""
        self.advance()
        closed = 0
        for groups, queue in list(self._unpassed.items()):
            for barrier in self._find_overdue(queue, groups):
                self._remove(barrier)
                self._overdue = max(self._overdue, barrier.number)
                replies = barrier.subscriber.client.replies
                if not replies.closed:
                    closed += 1
                replies.abort("a group has not told its last message")
        if closed:
            logger.warning("disconnected %d subscribers: a group does not answer", closed)

    def _find_overdue(self, queue: deque[Barrier], groups: Groups) -> list[Barrier]:
        """Return the barriers of a queue that are past their deadline, including any patience."""
        # The groups have answered, so the queue waits only for this node's own work.
        if self._fetcher.has_passed(queue[0].number, groups):
            return []
        now_s = self._turn.now_s
        late = takewhile(lambda it: it.deadline_s <= now_s, queue)
        return [it for it in late if postponed(it.pending, it.deadline_s) <= now_s]

    def _advance_rest(self) -> Generator[None, None, None]:
        while self._advance_slice():
            yield

    def _advance_slice(self) -> bool:
        """Do the work of one turn; return whether there may be more."""
        left = limits.SUBSCRIBED_AT_ONCE
        while left > 0 and self._busy:
            count = self._advance_one()
            left -= count
            self._busy = count > 0
        return self._busy

    def _advance_one(self) -> int:
        """Advance one barrier; return the work as a number of names, or 0 if all have to wait."""
        if self._uncounted and self._exchange.has_told(self._uncounted[0].counts_version):
            barrier = self._uncounted.popleft()
            barrier.release()
            return 1
        for groups, queue in self._unpassed.items():
            barrier = queue[0]
            if barrier.is_next() and self._fetcher.has_passed(barrier.number, groups):
                self._remove(barrier)
                self._on_passed(barrier)
                return 1 + len(barrier.changed)
        return 0

    def _remove(self, barrier: Barrier) -> None:
        queue = self._unpassed[barrier.groups]
        queue.remove(barrier)
        if not queue:
            del self._unpassed[barrier.groups]

    def _on_passed(self, barrier: Barrier) -> None:
        """Complete a barrier's command, and release its reply once other nodes have the counts."""
        version = self._exchange.version
        self._subscriptions.on_passed(barrier)
        self._note_counts(barrier, version)
        if self._exchange.has_told(barrier.counts_version):
            barrier.release()
        else:
            self._uncounted.append(barrier)

    def _note_counts(self, barrier: Barrier, version: int) -> None:
        """Let a barrier wait for the changes of counts since `version`, if there are any."""
        if self._exchange.version != version:
            barrier.counts_version = self._exchange.version
