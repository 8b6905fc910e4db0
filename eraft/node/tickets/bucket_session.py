"""A front's session with one bucket: the tickets of its clients, and its messages about them.

Tickets are rows of the bucket's group, so a front changes them by messages to the leader. A message
asks for `new` tickets, and reports others as `done` (delete it), `back` (return its element) or
`leave` (stop waiting). Blocked commands come through `Front`, `Linger` calls `send`, and the
leader's notices arrive at `on_notice`. `_deliver` gives a client its reply, and `report` confirms
it.

- One message is under way at a time, and is repeated until it is answered.
- Only the answer to `leave` lets a command time out: the ticket may have been filled.
- An answered message gives the front a lease. An element goes to its client only within the lease,
  because later the leader may have evicted the front and returned the element.
- With `redeliver` as `never`, an element also waits until its ticket is deleted.
- The grace of a reply decides between `done` and `back`, and whether the return counts.
- A rise in the count of evictions means that any ticket may be gone. Each is told to leave, and is
  asked for again unless it turns out to be filled.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import count
from math import inf
from typing import Any, Protocol

from eraft import features, limits
from eraft._impl import reply_codec, resp
from eraft.errors import InvariantViolation
from eraft.node.relay.leader_route import LeaderRoute
from eraft.node.relay.linger import Linger, Lingering
from eraft.node.replica.proposals import CLUSTER_DOWN, OUTCOME_UNKNOWN
from eraft.node.routing.router import Router
from eraft.node.session.reply_queue import do_nothing
from eraft.node.tickets import ticket_frames
from eraft.node.tickets.graces import Graces, Recipient, Verdict
from eraft.node.tickets.ticket_frames import HeadFields, Notice, Outcome, TicketChannel
from eraft.node.turn import Turn
from eraft.shardkv.errors import parse_int
from eraft.shardkv.tickets import calls
from eraft.shardkv.tickets.messages import FIRST_RESERVED, RETURN, Cause, split_cause
from eraft.shardkv.tickets.ticket_table import TicketTable

MESSAGE_KEYS = 2048  # max keys of a message's new tickets; the leader checks so many in 10 ms
MESSAGE_SERIALS = 4096  # max tickets that a message takes from each of `done`, `back` and `leave`
_SMALLEST_CALL_KEYS = 8  # a ticket counts as at least so many keys, for its fixed cost
_ANSWER = Notice.ANSWER
_OUTCOMES = Notice.OUTCOMES
_FILLED = Outcome.FILLED
_HELD = Outcome.HELD
_UNHELD = Outcome.UNHELD
_DONE = Verdict.DONE
_CAUSES = {Verdict.UNREAD: Cause.UNREAD, Verdict.UNNOTED: Cause.UNNOTED}

Receipt = Callable[[bool], None]
"""Called once: with True when the kernel has a reply, or with False if it never will."""


class Claimant(Recipient, Protocol):
    """A command that waits for a ticket, such as `Blocked`. Each `on_` call ends its claim."""

    keys: int
    """How many keys the command waits for."""
    is_move: bool
    """Whether the command pushes its element to another key, as BLMOVE does."""
    follows_leader: bool
    """Whether the command may wait while another node leads. Otherwise it is redirected there."""
    is_prompt: bool
    """Whether its client is expected to ask again at once; see `linger.PROMPT_S`."""

    @property
    def patience_s(self) -> float:
        """How much longer than usual the command waits for a leader."""

    def takes_reply(self) -> bool:
        """Return whether the client may get a reply now. If not, this call cancels the claim."""

    def unblock(self, reply: resp.Reply) -> bool:
        """End the wait with this reply; return False if it is too late for that."""

    def on_filled(self, reply: Any, receipt: Receipt) -> None:
        """Send the reply to the client, and call `receipt` with the result."""

    def on_left(self) -> None:
        """Called when the ticket has left, and has popped nothing."""

    def on_gone(self, args: list[bytes] | None = None) -> None:
        """Called when the command has to ask for a new ticket, with `args` if these are given."""

    def on_failed(self, error: resp.ReplyError) -> None:
        """Called when no leader can tell the outcome. An element that was popped will return."""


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
    """A front's record of a ticket, until the reply is delivered. `call` is the encoded command."""

    def __init__(
        self, session: BucketSession, claimant: Claimant, serial: int, call: bytes, asked_s: float
    ) -> None:
        self.session = session
        self.claimant = claimant
        self.serial = serial
        self.call = call
        self.asked_s = asked_s
        self.is_leaving = False
        self.is_doubted = False
        """Whether the ticket may have been evicted. It is then leaving, and once it has left, its
        claimant asks again."""
        self.outcome = _FILLED
        """How the leader has sent its reply, once that has come."""
        self.reply_bytes = 0

    @property
    def can_cancel(self) -> bool:
        """Whether `cancel` would succeed."""
        return self.serial not in self.session.confirming

    def leave(self) -> None:
        """Ask the leader to end the wait. If the ticket is filled first, its reply still comes."""
        self.session.leave(self)

    def cancel(self) -> bool:
        """Give the ticket back. Return False if that is too late: the claimant is still called."""
        return self.session.cancel(self)


class _Flight:
    """The message that is under way."""

    def __init__(self, evictions: int, now_s: float) -> None:
        self.evictions = evictions
        """The count of evictions that the front knew when it made the message."""
        self.new: list[tuple[int, bytes]] = []
        self.done: list[int]
        self.back: list[int]
        self.leave: list[int]
        self.began_s = self.alive_s = now_s
        """Timeouts count from `alive_s`, which advances whenever the leader says it is busy."""
        self.leader = 0
        """The node to which the message was last sent; 0 if it has to be sent again."""
        self.resend_s = 0.0


class _Next:
    """The lists of the next message."""

    def __init__(self) -> None:
        self.new: dict[int, Claim] = {}
        """By serial number: the claims whose tickets no message has asked for."""
        self.done: list[int] = []
        self.back: list[int] = []
        self.leave: list[int] = []
        self.is_due = False
        """Whether the message is sent even if all lists are empty."""

    def __bool__(self) -> bool:
        return bool(self.new or self.done or self.back or self.leave or self.is_due)


class BucketSession(Lingering):
    """A front's tickets in one bucket.

    It lives until the node stops, because the numbers of its messages must rise.

    Each ticket is in exactly one stage: it has a claim, or its reply has a grace, or a message
    reports it as `done` or `back`. A ticket in no stage would keep its element for ever, and one in
    two stages could be both delivered and returned.
    """

    def __init__(self, host: SessionHost, bucket: int, linger: Linger) -> None:
        self._host = host
        self._graces = host.graces
        self._linger = linger
        linger.senders.append(self)
        self._turn = host.turn
        self._router = host.router
        self._channel = host.channel
        self.is_ticking = False
        """Whether `Front` gives this session ticks. It does at least while it `needs_ticks`."""
        self.bucket = bucket
        self.delayed_s = -inf
        """When a long command was last known to delay its message."""
        self._route = LeaderRoute(host.turn, host.router, bucket)
        self._serials = count(1)
        self._claims: dict[int, Claim] = {}
        """By serial number, oldest first."""
        self._unleased: dict[int, Any] = {}
        """By serial number: the replies that wait until the lease is renewed. Each has a claim."""
        self.confirming: dict[int, tuple[Claimant, Any, int]] = {}
        """By serial number: the claimant and the reply that wait for the answer to their `done`,
        with the count of evictions when that was reported."""
        self._unconfirmed = 0
        """How many replies have a grace."""
        self._next = _Next()
        self._flight: _Flight | None = None
        self._start = 0
        """This node's start number, 0 until it is durable."""
        self._number = 0
        """The number of the newest message. It stays while that message is repeated."""
        self._evictions = 0
        """The highest count of this front's evictions that a leader has told."""
        self._sent_s = -inf
        """When the newest message began."""
        self.answered_s = -inf
        """When the newest message or local entry began that the group has answered. The lease
        counts from then."""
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
        """Whether clients still need some tickets, so that the front must not be evicted."""
        return bool(self._claims or self._unconfirmed)

    @property
    def is_sending(self) -> bool:
        """Whether a message is under way, or will be."""
        return self._flight is not None or bool(self._next)

    @property
    def is_stuck(self) -> bool:
        """Whether the message has been unanswered for so long that commands may time out."""
        flight = self._flight
        return flight is not None and self._turn.now_s - flight.alive_s >= limits.HOLD_LONGEST_S

    @property
    def needs_ticks(self) -> bool:
        """Whether the session has a message to repeat, or owes another node heartbeats."""
        return self.is_sending or (self.has_tickets and self._local_leadership is None)

    # From claimants

    def ask(self, claimant: Claimant, call: bytes) -> Claim:
        """Ask for a ticket."""
        claim = self._add_claim(claimant, next(self._serials), call)
        self._next.new[claim.serial] = claim
        # Send even if the claim is cancelled: the first message ends the last start's tickets.
        self.want_message()
        return claim

    def adopt(self, claimant: Claimant, serial: int) -> Claim:
        """Claim a ticket that a script has filled.

        A filled ticket cannot leave, so the answer to `leave` tells whether it still exists.
        """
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
        """Report a ticket as `leave`. If it is not sent yet, `_take` does that when it is."""
        if not claim.is_leaving and claim.serial in self._claims:
            claim.is_leaving = True
            if claim.serial not in self._next.new:
                self._next.leave.append(claim.serial)
                self._wake()

    def cancel(self, claim: Claim) -> bool:
        """Forget a claim, and report its ticket as `back` if it was sent; see `Claim.cancel`."""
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

    def report(self, serial: int, verdict: Verdict) -> None:
        """End a grace: confirm its pop with `done`, or return the element with `back`."""
        self._unconfirmed -= 1
        if verdict is _DONE:
            self._next.done.append(serial)
        elif self._router.protocol >= features.COUNTED_RETURNS:
            # The bit of a cause makes the group count this return against the job.
            self._next.back.append(serial | _CAUSES.get(verdict, 0))
        else:
            self._next.back.append(serial)
        self._wake()

    # Sending

    def count_waiting(self) -> float:
        return len(self._next.new)

    def send(self, may_begin: bool) -> None:
        """Begin the next message if `may_begin`, or repeat the unanswered one if that is due."""
        now_s = self._turn.now_s
        if self._flight is None:
            if not (may_begin and self._next):
                return
            self._flight = self._take()
            self._sent_s = now_s
        flight = self._flight
        leader = self._route.find()
        if not leader or (leader == flight.leader and now_s < flight.resend_s):
            return
        self._start = self._start or self._host.start_number()
        if not self._start:
            return
        head = self.bucket, self._router.node_id, self._start, self._number, flight.evictions
        args = ticket_frames.command(head, flight.new, flight.done, flight.back, flight.leave)
        flight.leader = leader
        flight.resend_s = now_s + limits.RELAY_SILENT_S
        self._channel.send(leader, head, args)

    def _take(self) -> _Flight:
        """Return the next message. Tickets beyond its limits stay for the one after it."""
        flight = _Flight(self._evictions, self._turn.now_s)
        lists = self._next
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
        lists.is_due = False
        self._number = self._number + 1
        return flight

    def want_message(self) -> None:
        """Send a message soon, even an empty one."""
        self._next.is_due = True
        self._wake()

    def _wake(self) -> None:
        if not self.is_ticking:
            self._host.activate(self)
        self._linger.touch()

    def tick(self) -> None:
        """Repeat the message or send a heartbeat, and fail the claims that have waited too long."""
        flight = self._flight
        now_s = self._turn.now_s
        if flight is not None:
            if flight.leader and now_s >= flight.resend_s:
                # The leader is silent, so stop preferring the node that a redirect has named.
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
        """Look for the leader again. Repeat a message that went to the node `reconnected`."""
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
        """Let these tickets leave, so that each claimant gets its reply or asks again."""
        for claim in claims:
            claim.is_doubted = True
            claim.is_leaving = False  # it leaves anew, as the answer to an earlier `leave` is stale
            self.leave(claim)

    def _fail(self, claims: list[Claim], error: resp.ReplyError) -> None:
        for claim in claims:
            self.cancel(claim)
            claim.claimant.on_failed(error)

    # From the leader

    def on_notice(self, node_id: int, notice: Notice, head: HeadFields, content: Any) -> None:
        """Called with a notice for this start; ProtocolError if a reply or a call is malformed."""
        flight = self._flight
        _, _, _, number, evictions = head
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
            # Repeats of the message must lack the refused calls: `back` cannot undo an XREADGROUP.
            flight.new = []
            self._fail(refused, resp.ReplyError(content))
        # The notice is a REDIRECT.
        elif node_id == flight.leader:
            flight.leader = 0
            self._route.redirect(parse_int(content) or 0)

    def _on_answer(self, flight: _Flight, evictions: int, numbers: Sequence[int]) -> None:
        """Renew the lease, and settle the claims that have waited for this message.

        `numbers` has the count of evictions before the message, and then the serial numbers of the
        tickets that could not leave because they are filled.
        """
        self._flight = None
        self.answered_s = max(self.answered_s, flight.began_s)
        self._note_evictions(evictions)
        evictions_before = numbers[0]
        kept = set(numbers[1:]) if flight.leave else ()
        for serial in flight.leave:
            if serial not in kept and (claim := self._claims.pop(serial, None)) is not None:
                self._unleased.pop(serial, None)
                if claim.is_doubted:
                    claim.claimant.on_gone()
                else:
                    claim.claimant.on_left()
        for serial in flight.done if self.confirming else ():
            if serial in self.confirming:
                claimant, reply, evictions_then = self.confirming.pop(serial)
                # Deliver unless an eviction may have returned the element before `done` came.
                # Only an eviction of that kind adds RETURN to the count.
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
        """Pass outcomes on to their claimants, unless an eviction has overtaken the notice."""
        if evictions < self._evictions:
            return
        self._note_evictions(evictions)
        router = self._router
        if node_id == router.node_id and (shard := router.leader_here(self.bucket)):
            # Any answered entry of this node proves that it still led then, which renews the lease.
            self.answered_s = max(self.answered_s, shard.confirmed_s)
        confirms_first = self._host.confirms_first()
        for serial, outcome, body in outcomes:
            if (claim := self._claims.get(serial)) is None:
                pass
            elif outcome is _FILLED or outcome is _HELD or outcome is _UNHELD:
                claim.outcome = outcome
                claim.reply_bytes = len(body)
                self._deliver(claim, reply_codec.decode(body), confirms_first)
            elif outcome is Outcome.ENDED:
                claim.claimant.unblock(resp.ReplyError(body))
            else:
                # The outcome is AGAIN, and the body is the call with which to ask again.
                calls.check(body, self.bucket)
                self.cancel(claim)
                _, args = calls.split(body)
                claim.claimant.on_gone(args)

    def _deliver(self, claim: Claim, reply: Any, confirms_first: bool) -> None:
        """Send a reply and begin its grace, unless it has to wait for the lease or for `done`."""
        claimant = claim.claimant
        serial = claim.serial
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
            grace = self._graces.begin(self, serial, claimant, reply, claim.reply_bytes)
            if claim.outcome is _HELD:
                grace.is_held = True
            # A group that looks for Celery's notes would have answered HELD or UNHELD.
            elif claim.outcome is _FILLED:
                self._graces.expect_legacy_note(grace, claimant, reply)
            self._fill(claimant, reply, grace.on_receipt)

    def _fill(self, claimant: Claimant, reply: Any, receipt: Receipt) -> None:
        # The next message may linger for this client's next pop.
        if claimant.is_prompt:
            self._linger.on_answered(1)
        claimant.on_filled(reply, receipt)

    # Invariants

    def check_invariants(self) -> None:
        """Raise InvariantViolation unless each ticket is in one stage. For tests."""
        graced = self._graced()
        reported = self._reported()
        stages = [*self._claims, *graced, *reported]
        if len(set(stages)) != len(stages):
            raise self._broken(f"a ticket is in two stages: {sorted(stages)}")
        if len(graced) != self._unconfirmed:
            raise self._broken(f"{len(graced)} graces are open, but {self._unconfirmed} counted")
        if stray := {*self._next.new, *self._unleased} - self._claims.keys():
            raise self._broken(f"{stray} are to be asked for or delivered, but have no claims")
        if stray := self.confirming.keys() - reported:
            raise self._broken(f"the replies of {stray} wait for a `done` that is not sent")
        for claim in self._claims.values():
            if claim.is_doubted and not claim.is_leaving:
                raise self._broken(f"ticket {claim.serial} may be evicted, but does not leave")
        if self.needs_ticks and not self.is_ticking:
            raise self._broken("the session has to send, but gets no ticks")

    def check_against(self, table: TicketTable) -> None:
        """Raise InvariantViolation unless the group has this session's tickets. For tests.

        The two agree only while no message is under way, and the table is as the front knows it.
        """
        node_id = self._router.node_id
        if self._flight is not None or not self._start:
            return
        start, number, evictions, _ = table.records.session(self.bucket, node_id)
        if (start, number, evictions) != (self._start, self._number, self._evictions):
            return
        # A script's ticket is left out: it exists before its front hears of it.
        tickets = table.of_fronts.get((self.bucket, node_id), {})
        stored = {serial for serial in tickets if serial < FIRST_RESERVED}
        if unknown := stored - {*self._claims, *self._graced(), *self._reported()}:
            raise self._broken(f"the group keeps {unknown}, which the front has forgotten")
        for serial, claim in self._claims.items():
            is_expected = not (claim.is_doubted or serial in self._next.new)
            if is_expected and serial < FIRST_RESERVED and serial not in stored:
                raise self._broken(f"a client waits for ticket {serial}, which the group lacks")

    def _graced(self) -> list[int]:
        return [it.serial for it in self._graces if it.session is self]

    def _reported(self) -> list[int]:
        """Return the serial numbers in `done` and `back`, of the next message and the present."""
        numbers = self._next.done + self._next.back
        if self._flight is not None:
            numbers += self._flight.done + self._flight.back
        return [serial for serial, _ in map(split_cause, numbers)]

    def _broken(self, what: str) -> InvariantViolation:
        where = f"node {self._router.node_id}, bucket {self.bucket}"
        return InvariantViolation(f"tickets of a front: {where}: {what}")


def _split(serials: list[int]) -> tuple[list[int], list[int]]:
    """Return the serial numbers for one message, and the rest."""
    return serials[:MESSAGE_SERIALS], serials[MESSAGE_SERIALS:]
