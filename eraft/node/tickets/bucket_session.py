"""The tickets of this node's clients in one bucket, as their front keeps them.

- One message is under way at a time, and is repeated until it is answered.
- Only the answer to `leave` lets a command time out: the ticket may have been filled.
- An element is sent only within the lease: later the leader may have returned it. With `redeliver`
  as `never` it also waits until its ticket is deleted.
- The grace of a reply decides between `done` and `back`.
- A rise in the count of evictions means that any ticket may be gone. Each is told to leave, and is
  asked for again unless it turns out to be filled.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import count
from math import inf
from typing import Any, Protocol

from eraft import limits
from eraft._impl import reply_codec, resp
from eraft.node.relay.leader_route import LeaderRoute
from eraft.node.relay.linger import Linger, Lingering
from eraft.node.replica.proposals import CLUSTER_DOWN, OUTCOME_UNKNOWN
from eraft.node.routing.router import Router
from eraft.node.session.reply_queue import do_nothing
from eraft.node.tickets import ticket_frames
from eraft.node.tickets.graces import Graces, Recipient
from eraft.node.tickets.ticket_frames import Head, Notice, Outcome, TicketChannel
from eraft.node.turn import Turn
from eraft.shardkv.errors import parse_int
from eraft.shardkv.tickets import calls
from eraft.shardkv.tickets.messages import RETURN

MESSAGE_KEYS = 2048  # of the new tickets in a message, which the leader checks: takes 10 ms
MESSAGE_SERIALS = 4096  # in each of its other lists
_SMALLEST_CALL_KEYS = 8  # that a ticket counts, for its own work
_ANSWER, _OUTCOMES, _FILLED = Notice.ANSWER, Notice.OUTCOMES, Outcome.FILLED

Receipt = Callable[[bool], None]
"""Called once: with True when the kernel has a reply, or with False if it never will."""


class Claimant(Recipient, Protocol):
    """A blocked command, whose class lies above. Each of the `on_` calls ends its ticket."""

    keys: int
    is_move: bool
    follows_leader: bool
    """Whether it may wait at another node. Otherwise it is redirected there."""
    is_prompt: bool
    """Whether its client is expected to ask again at once; see `linger.PROMPT_S`."""

    @property
    def patience_s(self) -> float:
        """How much longer than usual it waits for a leader."""

    def takes_reply(self) -> bool:
        """Return whether it may get a reply now. Otherwise it has cancelled its ticket."""

    def unblock(self, reply: resp.Reply) -> bool:
        """Let it leave, and answer it with this reply unless its ticket is filled."""

    def on_filled(self, reply: Any, receipt: Receipt) -> None:
        """Called with its reply."""

    def on_left(self) -> None:
        """Called when it has left without anything."""

    def on_gone(self, args: list[bytes] | None = None) -> None:
        """Called when it has to ask again, perhaps with another command."""

    def on_failed(self, error: resp.ReplyError) -> None:
        """Called when no leader can tell its outcome. What it may have popped is returned."""


class SessionHost(Protocol):
    """The node, as its sessions see it; see `Front`."""

    turn: Turn
    router: Router
    channel: TicketChannel
    graces: Graces
    confirms_first: Callable[[], bool]

    def start_number(self) -> int: ...
    def activate(self, session: BucketSession) -> None: ...


class Claim:
    """A ticket that its claimant waits for."""

    def __init__(
        self, session: BucketSession, claimant: Claimant, serial: int, call: bytes, asked_s: float
    ) -> None:
        self.session, self.claimant, self.serial = session, claimant, serial
        self.call, self.asked_s = call, asked_s
        self.is_leaving = False
        self.is_doubted = False
        """Whether its claimant asks again once it has left: it may not have waited until then."""

    @property
    def can_cancel(self) -> bool:
        """Whether `cancel` would succeed."""
        return self.serial not in self.session.confirming

    def leave(self) -> None:
        """Let it wait no longer."""
        self.session.leave(self)

    def cancel(self) -> bool:
        """Give it up. Return False if that is too late: then its claimant is still called."""
        return self.session.cancel(self)


class _Flight:
    """The message that is under way."""

    def __init__(self, evictions: int, now_s: float) -> None:
        self.evictions = evictions
        """How many the front knew of when it made the message."""
        self.new: list[tuple[int, bytes]] = []
        self.done: list[int]
        self.back: list[int]
        self.leave: list[int]
        self.began_s = self.alive_s = now_s
        """`alive_s` is also the last time at which a long command was known to delay it."""
        self.leader = 0
        """The node that has got it last."""
        self.resend_s = 0.0


class _Next:
    """The lists of the next message."""

    def __init__(self) -> None:
        self.new: dict[int, Claim] = {}
        self.done: list[int] = []
        self.back: list[int] = []
        self.leave: list[int] = []
        self.is_due = False
        """Whether it leaves even if they are empty."""

    def __bool__(self) -> bool:
        return bool(self.new or self.done or self.back or self.leave or self.is_due)


class BucketSession(Lingering):
    """A front's tickets in one bucket.

    It lives until the node stops, because the numbers of its messages must rise.
    """

    def __init__(self, host: SessionHost, bucket: int, linger: Linger) -> None:
        self._host, self._graces = host, host.graces
        self._linger = linger
        linger.senders.append(self)
        self._turn, self._router, self._channel = host.turn, host.router, host.channel
        self.is_ticking = False
        """Whether its host has it among the sessions that get ticks."""
        self.bucket = bucket
        self.delayed_s = -inf
        """When a long command was last known to delay its message."""
        self._route = LeaderRoute(host.turn, host.router, bucket)
        self._serials = count(1)
        self._claims: dict[int, Claim] = {}
        """By serial number, oldest first."""
        self._unleased: dict[int, Any] = {}
        """The replies that wait for the lease."""
        self.confirming: dict[int, tuple[Claimant, Any, int]] = {}
        """The replies that wait for the answer to their `done`, with the count of evictions."""
        self._unconfirmed = 0
        """How many replies have a grace."""
        self._next = _Next()
        self._flight: _Flight | None = None
        self._start = 0
        """That of this node, 0 until it is durable."""
        self._number = self._evictions = 0
        self._sent_s = self.answered_s = -inf
        """When the last message was first sent, and when the lease began."""
        self._local_leadership: object = None
        """The group and the term in which this node serves the bucket, None if it does not. It
        also changes with each fence, as that evicts even the leader's own tickets."""
        self._leadership_changed_s = -inf

    @property
    def waiting(self) -> int:
        """How many claims are known to be in the log."""
        new = self._flight.new if self._flight else ()
        return len(self._claims) - len(self._next.new) - sum([it in self._claims for it, _ in new])

    @property
    def has_tickets(self) -> bool:
        """Whether the bucket has tickets that it must not take back."""
        return bool(self._claims or self._unconfirmed)

    @property
    def is_sending(self) -> bool:
        """Whether a message is under way, or will be."""
        return self._flight is not None or bool(self._next)

    @property
    def is_stuck(self) -> bool:
        """Whether its message has had no answer for as long as clients wait."""
        flight = self._flight
        return flight is not None and self._turn.now_s - flight.alive_s >= limits.HOLD_LONGEST_S

    @property
    def needs_ticks(self) -> bool:
        """Whether it has to repeat a message, or to send heartbeats."""
        return self.is_sending or (self.has_tickets and self._local_leadership is None)

    # From claimants

    def ask(self, claimant: Claimant, call: bytes) -> Claim:
        """Ask for a ticket."""
        claim = self._add_claim(claimant, next(self._serials), call)
        self._next.new[claim.serial] = claim
        self.want_message()  # also if it is cancelled: the first one ends the last start's tickets
        return claim

    def adopt(self, claimant: Claimant, serial: int) -> Claim:
        """Claim the ticket that a script has filled. The answer to `leave` tells if it is gone."""
        claim = self._add_claim(claimant, serial, b"")
        self.leave(claim)
        return claim

    def _add_claim(self, claimant: Claimant, serial: int, call: bytes) -> Claim:
        if not (self._claims or self._unconfirmed or self.is_sending):
            self._route.forget()
            self._local_leadership = self._find_local_leadership()
        claim = self._claims[serial] = Claim(self, claimant, serial, call, self._turn.now_s)
        return claim

    def leave(self, claim: Claim) -> None:
        """See `Claim`."""
        if not claim.is_leaving and claim.serial in self._claims:
            claim.is_leaving = True
            if claim.serial not in self._next.new:
                self._next.leave.append(claim.serial)
                self._wake()

    def cancel(self, claim: Claim) -> bool:
        """See `Claim`."""
        if self._claims.pop(claim.serial, None) is not None:
            self._unleased.pop(claim.serial, None)
            if self._next.new.pop(claim.serial, None) is None:
                self._next.back.append(claim.serial)
            self._wake()
        return claim.can_cancel

    # From graces

    def has_led_since(self, time_s: float) -> bool:
        """Return whether this node has served the bucket without a break since then."""
        return self._local_leadership is not None and self._leadership_changed_s < time_s

    def report(self, serial: int, is_done: bool) -> None:
        """End the ticket of a reply with `done`, or else with `back`."""
        self._unconfirmed -= 1
        (self._next.done if is_done else self._next.back).append(serial)
        self._wake()

    # Sending

    def count_waiting(self) -> float:
        return len(self._next.new)

    def send(self, may_begin: bool) -> None:
        """Begin the next message if it may, or repeat the present one if that is due."""
        now_s = self._turn.now_s
        if self._flight is None:
            if not (may_begin and self._next):
                return
            self._flight = self._take()
            self._sent_s = now_s
        flight, leader = self._flight, self._route.find()
        if not leader or (leader == flight.leader and now_s < flight.resend_s):
            return
        self._start = self._start or self._host.start_number()
        if not self._start:
            return
        head = self.bucket, self._router.node_id, self._start, self._number, flight.evictions
        args = ticket_frames.command(head, flight.new, flight.done, flight.back, flight.leave)
        flight.leader, flight.resend_s = leader, now_s + limits.RELAY_SILENT_S
        self._channel.send(leader, head, args)

    def _take(self) -> _Flight:
        flight, lists = _Flight(self._evictions, self._turn.now_s), self._next
        flight.done, lists.done = _split(lists.done)
        flight.back, lists.back = _split(lists.back)
        flight.leave, lists.leave = _split(lists.leave)
        keys = size_bytes = 0
        for claim in lists.new.values():
            if keys >= MESSAGE_KEYS or size_bytes >= limits.PEER_BULK_BYTES // 2:
                break
            keys += max(claim.claimant.keys, _SMALLEST_CALL_KEYS)
            size_bytes += len(claim.call)
            flight.new.append((claim.serial, claim.call))
            if claim.is_leaving:
                flight.leave.append(claim.serial)
        for serial, _ in flight.new:
            del lists.new[serial]
        lists.is_due, self._number = False, self._number + 1
        return flight

    def want_message(self) -> None:
        self._next.is_due = True
        self._wake()

    def _wake(self) -> None:
        if not self.is_ticking:
            self._host.activate(self)
        self._linger.touch()

    def tick(self) -> None:
        """Repeat the message, or send a heartbeat; end the claims that cannot wait for it."""
        flight, now_s = self._flight, self._turn.now_s
        if flight is not None:
            if flight.leader and now_s >= flight.resend_s:
                self._route.redirect(0)
            if self.is_stuck:
                self._fail(self._find_late(flight), CLUSTER_DOWN)
        elif self.has_tickets and now_s - self._sent_s >= limits.TICKET_HEARTBEAT_S:
            self.want_message()
        self.route_again()

    def _find_late(self, flight: _Flight) -> list[Claim]:
        """Return the claims that want to leave, and have waited too long for the leader."""
        now_s = self._turn.now_s
        return [
            it
            for it in self._claims.values()
            if it.is_leaving
            and now_s - max(it.asked_s, flight.alive_s) - it.claimant.patience_s
            >= limits.HOLD_LONGEST_S
        ]

    def route_again(self, reconnected: int = 0) -> None:
        """Called when another node may lead, or with a node to which frames may have been lost."""
        self._route.forget()
        if self._flight is not None:
            if self._flight.leader == reconnected:
                self._flight.leader = 0
            self._wake()

    def on_ownership_changed(self) -> None:
        """Called when this node may have begun or ceased to serve the bucket."""
        before, self._local_leadership = self._local_leadership, self._find_local_leadership()
        if self._local_leadership == before:
            return
        self._leadership_changed_s = self._turn.now_s
        self.route_again()
        if self.has_tickets:
            self.want_message()  # its answer tells of evictions by other leaders
        if self._local_leadership is None:
            self._revalidate([it for it in self._claims.values() if not it.claimant.follows_leader])

    def _find_local_leadership(self) -> object:
        shard = self._router.leader_here(self.bucket)
        if shard is None:
            return None
        return shard.gid, shard.raft.term, shard.ownership.fencings

    def _revalidate(self, claims: list[Claim]) -> None:
        for claim in claims:
            claim.is_doubted, claim.is_leaving = True, False  # an earlier answer is outdated
            self.leave(claim)

    def _fail(self, claims: list[Claim], error: resp.ReplyError) -> None:
        for claim in claims:
            self.cancel(claim)
            claim.claimant.on_failed(error)

    # From the leader

    def on_notice(self, node_id: int, notice: Notice, head: Head, content: Any) -> None:
        """Called with a notice for this start; ProtocolError if a reply or a call is malformed."""
        flight, (_, _, _, number, evictions) = self._flight, head
        if notice is _OUTCOMES:
            self._on_outcomes(node_id, evictions, content)
        elif flight is None or number != self._number:
            pass
        elif notice is _ANSWER:
            self._on_answer(flight, evictions, content)
        elif notice is Notice.BUSY:
            flight.alive_s = self.delayed_s = self._turn.now_s
        elif notice is Notice.REFUSED:
            new = {*self._next.new, *dict(flight.new)}
            refused = [it for it in self._claims.values() if it.is_leaving or it.serial in new]
            # Its repeats must not execute what was refused: a read of a group cannot be undone.
            flight.new = []
            self._fail(refused, resp.ReplyError(content))
        elif node_id == flight.leader:
            flight.leader = 0
            self._route.redirect(parse_int(content) or 0)

    def _on_answer(self, flight: _Flight, evictions: int, numbers: Sequence[int]) -> None:
        self._flight, self.answered_s = None, max(self.answered_s, flight.began_s)
        self._note_evictions(evictions)
        evictions_before = numbers[0]
        kept = set(numbers[1:]) if flight.leave else ()
        for serial in flight.leave:
            if serial not in kept and (claim := self._claims.pop(serial, None)) is not None:
                self._unleased.pop(serial, None)
                (claim.claimant.on_gone if claim.is_doubted else claim.claimant.on_left)()
        for serial in flight.done if self.confirming else ():
            if serial in self.confirming:
                claimant, reply, evictions_then = self.confirming.pop(serial)
                if evictions_before // RETURN == evictions_then // RETURN:
                    self._fill(claimant, reply, do_nothing)
                elif claimant.is_move:  # `done` has deleted its ticket, undone or not
                    claimant.on_failed(OUTCOME_UNKNOWN)
                else:
                    claimant.on_gone()
        unleased, self._unleased = self._unleased, {}
        for serial, reply in unleased.items():
            if serial in self._claims:
                self._deliver(self._claims[serial], reply, self._host.confirms_first())
        if self._next:
            self._wake()

    def _note_evictions(self, evictions: int) -> None:
        if evictions > self._evictions:
            self._evictions = evictions
            self._unleased.clear()
            self._revalidate(
                [it for it in self._claims.values() if it.serial not in self._next.new]
            )

    def _on_outcomes(
        self, node_id: int, evictions: int, outcomes: list[tuple[int, Outcome, bytes]]
    ) -> None:
        if evictions < self._evictions:
            return
        self._note_evictions(evictions)
        router = self._router
        if node_id == router.node_id and (shard := router.leader_here(self.bucket)):
            self.answered_s = max(self.answered_s, shard.confirmed_s)
        confirms_first = self._host.confirms_first()
        for serial, outcome, body in outcomes:
            if (claim := self._claims.get(serial)) is None:
                pass
            elif outcome is _FILLED:
                self._deliver(claim, reply_codec.decode(body), confirms_first)
            elif outcome is Outcome.ENDED:
                claim.claimant.unblock(resp.ReplyError(body))
            else:
                calls.check(body, self.bucket)
                self.cancel(claim)
                claim.claimant.on_gone(calls.split(body)[1])

    def _deliver(self, claim: Claim, reply: Any, confirms_first: bool) -> None:
        claimant, serial = claim.claimant, claim.serial
        if not claimant.takes_reply():
            return
        if self._turn.now_s - self.answered_s >= limits.TICKET_LEASE_S and claimant.takes_elements:
            self._unleased[serial] = reply
            self.want_message()
        elif confirms_first and claimant.takes_elements:
            del self._claims[serial]
            self.confirming[serial] = claimant, reply, self._evictions
            self._next.done.append(serial)
            self._wake()
        else:
            del self._claims[serial]
            self._unconfirmed += 1
            grace = self._graces.begin(self, serial, claimant, reply)
            self._fill(claimant, reply, grace.on_receipt)

    def _fill(self, claimant: Claimant, reply: Any, receipt: Receipt) -> None:
        if claimant.is_prompt:
            self._linger.on_answered(1)
        claimant.on_filled(reply, receipt)


def _split(serials: list[int]) -> tuple[list[int], list[int]]:
    """Return the serial numbers for one message, and the rest."""
    return serials[:MESSAGE_SERIALS], serials[MESSAGE_SERIALS:]
