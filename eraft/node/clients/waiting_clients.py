"""Connections and commands that wait: for a leader, for space in a write batch, or for a turn.

A connection that cannot go on puts itself into one of the queues here. `Node` works them off: in
each turn as far as the budget allows, and whenever routing may have changed.

A client is light if it has little unparsed input. Light clients are resumed first, so that long
pipelines do not delay them. A client is starved if it waits for a full batch, and has no other
command under way. Starved clients get the next free space.
"""

from __future__ import annotations

from collections import deque
from itertools import islice
from typing import Protocol

from eraft.node.clients.shard_reads import ShardClient
from eraft.node.clients.write_batches import WriteBatches
from eraft.node.routing.redirects import Redirects
from eraft.node.routing.router import Router
from eraft.node.turn import Resumable, Turn

# `route_again` resumes at most this many of the connections that wait for a leader. It runs at each
# tick, and at each announcement of a leader.
HELD_RESUMED = 512


class WaitingWrites(Protocol):
    """Writes that a group has not executed, and that wait for a route."""

    def retry(self, router: Router, batches: WriteBatches, now_s: float, /) -> bool:
        """Route them again; return False while some are held."""


class WaitingReads(Protocol):
    """Reads that a replica has not served, and that wait for a route."""

    client: ShardClient

    def retry(self, router: Router, batches: WriteBatches, turn: Turn) -> bool:
        """Route them again; return False while they are held."""


class WaitingClients:
    """The connections and commands that wait, by the event that resumes them."""

    def __init__(
        self, turn: Turn, router: Router, batches: WriteBatches, redirects: Redirects
    ) -> None:
        self._turn = turn
        self._router = router
        self._batches = batches
        self._redirects = redirects
        self._held: dict[Resumable, None] = {}
        """Connections to resume when routing may have changed."""
        self.resuming: dict[Resumable, None] = {}
        """Connections to resume as soon as there is a turn."""
        self.first: dict[Resumable, None] = {}
        """The connections to resume first, as they have sent little."""
        self.next_turn: dict[Resumable, bool] = {}
        """Connections to resume in the next turn, and whether they have sent little."""
        self._for_batch: dict[Resumable, bool] = {}
        """Connections that wait for space in a write batch, and whether they have sent little."""
        self._starved: dict[Resumable, float] = {}
        """The starved clients in `_for_batch`, each with the start of its wait, the oldest
        first."""
        self.unroutable: list[WaitingReads] = []
        """Reads that are routed again once a tick."""
        self.rerouted: deque[WaitingReads] = deque()
        """Reads to route now, in this turn or the next ones."""
        self.rejected: list[WaitingWrites] = []
        """Writes that their groups have rejected, in the order of the groups' logs."""

    @property
    def held(self) -> int:
        """How many clients wait until routing may have changed."""
        return len(self._held)

    def hold(self, client: Resumable) -> None:
        """Resume the client when routing may have changed."""
        self._held[client] = None

    def resume_later(self, client: Resumable, light: bool = False) -> None:
        """Resume the client before the turn is over; first, if it has sent little."""
        (self.first if light else self.resuming)[client] = None

    def for_next_turn(self, client: Resumable, light: bool = False) -> None:
        """Resume the client in the next turn, after others and once its replies have left."""
        self.next_turn[client] = light

    def end_turn(self) -> None:
        """End the turn: clients that waited for the next one are resumed in it."""
        for client, light in self.next_turn.items():
            self.resume_later(client, light)
        self.next_turn.clear()

    def wait_for_batch(self, client: Resumable, light: bool, is_starved: bool = False) -> None:
        """Resume the client once a full write batch has been proposed."""
        self._for_batch[client] = light
        if is_starved:
            self._starved.setdefault(client, self._turn.now_s)
        else:
            self._starved.pop(client, None)

    def has_starved(self, from_s: float, until_s: float) -> bool:
        """Return whether a client is still starved whose wait began between these two times.

        If so, a command that came in this period is not in any batch yet.
        """
        return next((it <= until_s for it in self._starved.values() if it >= from_s), False)

    def on_batch_drained(self) -> None:
        """Called when a write batch that was full has space again. Starved clients come first."""
        waiters, self._for_batch = self._for_batch, {}
        starved = {it: waiters[it] for it in self._starved if it in waiters}
        for client, light in (starved | waiters).items():
            self.resume_later(client, light)

    def on_rejected(self, rejected: WaitingWrites) -> None:
        """Send rejected writes to the groups that serve them now, as soon as possible."""
        self.rejected.append(rejected)
        self._turn.wake()

    def readmit(self) -> None:
        """Send rejected writes to the groups that serve them now.

        This has to happen before any client learns of the new owners. Otherwise the client's next
        write would overtake its rejected ones.
        """
        if self.rejected:
            waiting, self.rejected = self.rejected, []
            now_s = self._turn.now_s
            self.rejected += [
                it for it in waiting if not it.retry(self._router, self._batches, now_s)
            ]

    def forget(self, client: Resumable) -> None:
        """Forget a client that is gone."""
        self._held.pop(client, None)
        self.resuming.pop(client, None)
        self.first.pop(client, None)
        self._for_batch.pop(client, None)
        self._starved.pop(client, None)
        self.next_turn.pop(client, None)

    def resume(self) -> bool:
        """Resume connections and reads that have their turn; False if the budget is spent."""
        rerouted = self.rerouted
        budget = self._turn.answer_budget
        if budget.spent:
            return False
        first, self.first = self.first, {}
        resuming, self.resuming = self.resuming, {}
        self.first = self._resume_each(first) | self.first
        self.resuming = self._resume_each(resuming) | self.resuming
        while rerouted and not budget.spent:
            item = rerouted.popleft()
            if not self._retry(item):
                self.unroutable.append(item)
        return True

    def route_soon(self) -> None:
        """Resume all held connections and reads in the next turn, as buckets have new owners."""
        self._redirects.clear()
        self.resuming |= self._held
        self._held.clear()
        self.rerouted += self.unroutable
        self.unroutable.clear()

    def route_again(self) -> None:
        """Resume held connections and reads, as routing may have changed.

        Only the HELD_RESUMED connections that have waited longest are resumed, because most
        connections will have to wait again.
        """
        # The parsers answer from a cache of MOVED replies, which may be outdated now.
        self._redirects.check(self._turn.now_s)
        self.readmit()
        if self._held:
            held = dict.fromkeys(islice(self._held, HELD_RESUMED))
            for client in held:
                del self._held[client]
            self.resuming = self._resume_each(held) | self.resuming
        self.rerouted += self.unroutable
        self.unroutable.clear()

    def _retry(self, item: WaitingReads) -> bool:
        try:
            return item.retry(self._router, self._batches, self._turn)
        except Exception as error:
            item.client.close_on_error(error)
            return True

    def _resume_each(self, clients: dict[Resumable, None]) -> dict[Resumable, None]:
        """Resume clients until the budget is spent, but one at least; return the others."""
        left = iter(clients)
        for client in left:
            try:
                client.resume()
            except Exception as error:
                client.close_on_error(error)
            if self._starved and client not in self._for_batch:
                self._starved.pop(client, None)
            if self._turn.answer_budget.spent:
                break
        return dict.fromkeys(left)
