"""The leader's delivery of filled tickets to their fronts.

Any client's push can fill a ticket, so the front does not know when to ask, and the leader tells
it. A frame can be lost, and a new leader does not know what the last one has sent. So each outcome
is sent again until its ticket is gone. `TicketServer` calls `on_filled` after entries, and `tick`.
"""

from __future__ import annotations

from collections.abc import Iterable

from eraft import limits
from eraft.errors import InvariantViolation
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.tickets.ticket_frames import OUTCOME, Notice, Outcome, TicketChannel
from eraft.shardkv.tickets.records import State, Ticket

RESEND_S = 1.0
"""The pause before an outcome is sent again. Each further pause is twice as long, because a client
that reads slowly keeps its ticket for a long time."""
RESEND_LONGEST_S = 8.0
RESENT_BYTES = 4 * limits.MIB  # a tick repeats no further replies once it has sent so much
_AGAIN = State.AGAIN
_UNNOTED = State.UNNOTED
_NOTED = State.NOTED
_FILLED = Outcome.FILLED
_HELD = Outcome.HELD
_UNHELD = Outcome.UNHELD
_OUTCOMES = Notice.OUTCOMES
_OUTCOME_BYTES = OUTCOME.size  # in a frame, without its data


class _Parcel:
    """The outcomes that leave next for one front and bucket."""

    def __init__(self) -> None:
        self.outcomes: list[tuple[int, Outcome, bytes]] = []
        self.size_bytes = 0


class Deliveries:
    """The filled tickets of a group, while its replica here is `serving`."""

    def __init__(self, shard: ShardReplica, channel: TicketChannel) -> None:
        self._shard = shard
        self._channel = channel
        self._table = shard.state_machine.tickets
        self._index = self._table.index
        self._due: dict[Ticket, tuple[float, float]] = {}
        """For each ticket: when it is sent next, and the pause after that. Once `tick` has
        searched the tickets, each one that does not wait is here, or in the index's `filled`."""
        self._parcels: dict[tuple[int, int], _Parcel] = {}
        """By bucket and front. This is empty between two calls."""
        self._ownership = -1
        """The version of the group's ownership at which `tick` last searched all tickets."""

    def on_filled(self) -> None:
        """Send the tickets that entries have filled."""
        if not self._shard.rows.torn:  # a half-applied eviction may yet take these tickets back
            filled = dict.fromkeys(self._index.filled)
            self._index.filled.clear()
            self._send_filled(filled, limits.COUNT_LIMIT)

    def tick(self) -> None:
        """Send the tickets that are due again, and those filled under earlier leaders.

        Also tell fronts of the tickets that wait for a consumer group which no longer exists.
        """
        shard = self._shard
        table = self._table
        now_s = self._shard.turn.now_s
        if shard.rows.torn:
            return
        if self._ownership != shard.ownership.version:
            self._ownership = shard.ownership.version
            for tickets in table.of_fronts.values():
                for ticket in tickets.values():
                    if ticket.state != State.WAITING:
                        self._due.setdefault(ticket, (now_s, RESEND_S))
        self._due = {ticket: it for ticket, it in self._due.items() if self._index.holds(ticket)}
        again = [ticket for ticket, (due_s, _) in self._due.items() if due_s <= now_s]
        self._send_filled(again, RESENT_BYTES)
        for ticket, error in table.find_ended(shard.clock_ms):
            self._add(ticket, Outcome.ENDED, bytes(error))
        self._flush()

    def check_invariants(self) -> None:
        """Raise InvariantViolation unless each outcome will be sent. For tests."""
        shard = self._shard
        if self._parcels:
            raise InvariantViolation(f"deliveries: group {shard.gid} has left outcomes unsent")
        if self._ownership != shard.ownership.version:
            return
        for tickets in self._index.of_fronts.values():
            for ticket in tickets.values():
                is_known = ticket in self._due or ticket in self._index.filled
                if ticket.state is not State.WAITING and not is_known:
                    raise InvariantViolation(
                        f"deliveries: group {shard.gid} will never send ticket {ticket.serial} to"
                        f" node {ticket.node}"
                    )

    def _send_filled(self, tickets: Iterable[Ticket], left_bytes: int) -> None:
        index = self._index
        now_s = self._shard.turn.now_s
        first = now_s + RESEND_S, min(2 * RESEND_S, RESEND_LONGEST_S)
        for ticket in tickets:
            if left_bytes > 0 and index.holds(ticket):
                # If the ticket was sent before, its next pause is doubled.
                if (due := self._due.setdefault(ticket, first)) is not first:
                    # A noted task has nearly always arrived, and its ticket stays while it runs.
                    longest_s = limits.TICKET_NOTE_S if ticket.state is _NOTED else RESEND_LONGEST_S
                    _, pause_s = due
                    self._due[ticket] = now_s + pause_s, min(2 * pause_s, longest_s)
                reply = index.reply(ticket)
                left_bytes -= len(reply)
                self._add(ticket, self._outcome_of(ticket), reply)
        self._flush()

    def _outcome_of(self, ticket: Ticket) -> Outcome:
        if ticket.state is _UNNOTED:
            return _HELD if self._table.marks.is_held(ticket) else _UNHELD
        if ticket.state is _NOTED:
            return _UNHELD
        return Outcome.AGAIN if ticket.state is _AGAIN else _FILLED

    def _add(self, ticket: Ticket, outcome: Outcome, data: bytes) -> None:
        """Add an outcome to the next frame for its front."""
        front = ticket.bucket, ticket.node
        parcel = self._parcels.get(front)
        if parcel is None or parcel.size_bytes + len(data) > limits.PEER_BULK_BYTES // 2:
            if parcel is not None:
                self._send(front, parcel)
            parcel = self._parcels[front] = _Parcel()
        parcel.outcomes.append((ticket.serial, outcome, data))
        parcel.size_bytes += _OUTCOME_BYTES + len(data)

    def _flush(self) -> None:
        parcels, self._parcels = self._parcels, {}
        for front, parcel in parcels.items():
            self._send(front, parcel)

    def _send(self, front: tuple[int, int], parcel: _Parcel) -> None:
        bucket, node = front
        start, number, evictions, _ = self._table.records.session(bucket, node)
        self._channel.notify(_OUTCOMES, (bucket, node, start, number, evictions), parcel.outcomes)
