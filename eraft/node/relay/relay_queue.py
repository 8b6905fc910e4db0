"""A relay queue: the writes, or the reads, that this node's clients send to one database.

In standalone mode a client may use any node, and a failover must neither lose nor repeat its
writes. So the queue sends them to the leader in numbered batches, by the rules below. The parsers
and `clients/standalone/` add commands, `Linger` calls `send`, and `Relays` brings answers and
ticks.

- One batch is under way at a time. So commands keep their order, and a late copy of an earlier
  batch is known by its lower number.
- A batch is sent again, with its number, until a list of replies answers it. The group executes a
  number once, so a leader's death only delays the replies.
- The list may be shorter than the batch. The other commands were not executed, and are carried
  over. Those of one connection keep their order, but may pass the slow scripts of others.
- Once a command has timed out or is withdrawn, the batch is repeated without any commands. If an
  earlier attempt was executed, the leader answers with its replies. Otherwise the empty batch uses
  up the number, so that none can be. This also ends a long script or read whose client has gone.
- Only the answer to a first attempt proves that a batch of writes had no effect.
- The reply to a long read comes in pieces, each on request. The client gets none before the last
  one is here, so another attempt can still begin anew.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from math import inf
from operator import attrgetter
from typing import Any, Final, Protocol

from eraft import limits
from eraft._impl import frames, reply_codec, resp
from eraft._shared import pending_replies
from eraft.errors import InvariantViolation, ProtocolError
from eraft.node.peers.channel import Channel
from eraft.node.relay import carryover, relay_frames, repeated_pushes
from eraft.node.relay.carryover import Run, Sender
from eraft.node.relay.leader_route import LeaderRoute
from eraft.node.relay.linger import Linger, Lingering
from eraft.node.relay.relay_frames import LONG_READS, WRITES, Answer, AttemptId
from eraft.node.replica.proposals import CLUSTER_DOWN, NEVER, NOT_APPLIED, OUTCOME_UNKNOWN
from eraft.node.session.large_reply import LargeReply
from eraft.node.session.patience import postponed
from eraft.node.session.reply_queue import PendingReply, ReplyQueue, session_of
from eraft.node.shards.overtaking import Overtaking
from eraft.node.turn import Turn
from eraft.shardkv.errors import parse_int

RELAY_SLOW_COMMAND_BYTES = 4 * limits.KIB  # a slow-path command fills a batch by this much more
RELAY_BYTES_PER_S = 8 * limits.MIB  # the assumed speed: a large batch is repeated later
_DONE: Final = Answer.DONE


class Front(Protocol):
    """The node, as its queues see it; see `Relays`."""

    turn: Turn
    channel: Channel
    is_stalled: Callable[[ReplyQueue], bool]
    on_batch_drained: Callable[[], None]
    on_written: Callable[[int, bytes, int, list[Any], float], None] | None

    def send(
        self, leader: int, attempt: AttemptId, commands: bytes, scripts: list[bytes]
    ) -> None: ...
    def start_of(self, kind: int) -> int: ...
    def gets_pieces(self) -> bool: ...
    def for_long_reads(self, database: int) -> RelayQueue: ...
    def on_slow(
        self, waiters: list[Sender], commands: bytes, count: int, duration_s: float
    ) -> None: ...


class PendingScripts(PendingReply):
    """A pending reply with the texts of its command's scripts, in case the leader lacks them."""

    __slots__ = ("texts",)
    texts: list[bytes]


class NeedsOutcome:
    """A waiter that never gets "outcome unknown": a pop without a ticket would lose its element."""


class _Flight:
    """The batch that is under way.

    Replies go to waiters by their position. So `count` is the sum of the waiters' counts, and each
    run has as many commands as its waiter expects replies.
    """

    def __init__(self, waiters: list[Sender], commands: bytes, count: int, now_s: float) -> None:
        self.waiters = waiters
        self.commands = commands
        self.count = count
        self.runs: list[Run] | None = None
        """The commands by waiter. None until `split` is called, or the carryover has given them."""
        self.began_s = self.alive_s = now_s
        """Timeouts count from `alive_s`, which advances whenever the leader says it is busy."""
        self.attempts = 0
        self.leader = 0
        """The node that got the newest attempt; 0 if another attempt is due."""
        self.resend_s = now_s
        """When the batch is sent again, unless the leader shows a sign of life before."""
        self.is_emptied = False
        """Whether further attempts carry no commands."""
        self.scripts: list[bytes] = []
        self.pieces: LargeReply | None = None
        """The pieces of the first reply that the newest attempt has brought."""
        self.wants_piece = False
        """Whether the request for the next piece is due. Then there are `pieces`."""

    def split(self) -> list[Run]:
        """Return the commands by waiter."""
        if self.runs is None:
            self.runs = list(carryover.runs_of(self.waiters, self.commands))
        return self.runs

    def drop_pieces(self) -> None:
        """Forget the pieces of an attempt that is given up."""
        if self.pieces is not None:
            self.pieces.close()
        self.pieces = None
        self.wants_piece = False

    def decode(self, data: bytes) -> list[Any]:
        """Return the replies in an answer; ProtocolError if they are not for these commands."""
        replies = reply_codec.decode(data)
        if type(replies) is not list or len(replies) > self.count:
            raise ProtocolError(f"relay: the answer does not fit {self.count} commands")
        return replies


class RelayQueue(Lingering):
    """The next batch, which parsers fill, and the one that is under way.

    A waiter is in the flight, in the carryover or in the batch until it is answered. Taken in that
    order, the waiters of one connection have the order of its requests.
    """

    def __init__(
        self, front: Front, route: LeaderRoute, database: int, kind: int, linger: Linger
    ) -> None:
        self.mark = resp.RELAYED_WRITES + kind
        """`Queue.writing` of a connection that has unanswered commands here."""
        self.batch = resp.WriteBatch(b"", limits.RELAY_BATCH_BYTES, self.wake)
        self._front = front
        self._turn = front.turn
        self._route = route
        self._database = database
        self._kind = kind
        self._start = 0
        """The start number in the ids of its batches, 0 until `Front.start_of` has one."""
        self._number = 0
        """The number of the newest batch. It stays while that batch is repeated."""
        self._flight: _Flight | None = None
        self._linger = linger
        linger.senders.insert(0, self)  # before the tickets, so that a pop finds its push done
        self._delay_s = 0.0
        """How long the queued commands have waited for a fault. They time out so much sooner."""
        self._carryover: list[Run] = []
        """Commands that come before those of `batch`."""
        self._served: set[ReplyQueue] = set()
        """The connections that began a cut batch. They go last, so that all take turns."""
        self._overtakers: set[ReplyQueue] = set()
        """The connections whose commands have overtaken slow scripts in the last batch. If that
        batch is cut, their commands go behind the carryover. But they stay before the commands that
        have come since, or a stream of new commands could starve them."""
        self._overtaking = Overtaking(_script_of, attrgetter("waiter.queue"))
        self._dropped: set[Sender] = set()
        """Waiters whose commands go into no further batch."""

    @property
    def is_stuck(self) -> bool:
        """Whether the batch has been unanswered for so long that commands may time out."""
        flight = self._flight
        return flight is not None and self._turn.now_s - flight.alive_s >= limits.HOLD_LONGEST_S

    @property
    def busy_since_s(self) -> float:
        """When the batch under way began; now if one is about to, and inf if the queue is idle."""
        if self._flight is not None:
            return self._flight.began_s
        return self._turn.now_s if self.batch.count or self._carryover else inf

    @property
    def delayed_s(self) -> float:
        """When a long command was last known to delay the batch under way; -inf if none has."""
        flight = self._flight
        return flight.alive_s if flight is not None and flight.alive_s > flight.began_s else -inf

    def has_put_off(self, from_s: float, until_s: float) -> bool:
        """Return whether a command that came in this period is carried over, and unanswered."""
        runs = self._flight and self._flight.runs
        answer_s = self._turn.answer_s
        times_s = (it.waiter.deadline_s - answer_s for it in (*(runs or ()), *self._carryover))
        return any(from_s <= it <= until_s for it in times_s)

    def add(self, args: list[bytes], waiter: Sender) -> None:
        """Add a command. Only a short one may be added while the batch is full."""
        self.batch.add(args)
        self.batch.charge(RELAY_SLOW_COMMAND_BYTES)
        self.batch.enqueue(waiter)

    def withdraw(self, waiter: Sender) -> None:
        """Fail a waiter with NOT_APPLIED, unless its commands turn out to be executed."""
        self._dropped.add(waiter)
        if self._flight is not None and waiter in self._flight.waiters:
            self._flight.is_emptied = True

    def withdraw_tokens(self) -> None:
        """Withdraw the writes of connections that send idempotency tokens; see `thawing`."""
        waiters: list[Any] = [*self.batch.waiters, *[run.waiter for run in self._carryover]]
        for waiter in waiters + (self._flight.waiters if self._flight else []):
            if self._kind == WRITES and (session := session_of(waiter)) and session.sends_tokens:
                self.withdraw(waiter)

    def adopt(self, runs: list[Run], waited_s: float = 0.0) -> None:
        """Take over a connection's unanswered commands, which a fault has delayed by `waited_s`."""
        if self._kind == WRITES:  # under a new number, a write could be executed twice
            raise self._broken("only a queue of reads adopts commands")
        self._note_delay(waited_s)
        if self._flight is not None:  # they can time out only once that batch is stuck
            self._flight.alive_s = min(self._flight.alive_s, self._turn.now_s - self._delay_s)
        self._carryover += runs
        last = runs[-1].waiter
        if isinstance(last, PendingReply) and last.data is None:
            last.queue.mark_last(self.mark, last)
        self.wake()

    def await_abandoned(self, replies: ReplyQueue) -> None:
        """Add a waiter for commands that a connection put into the batch just before an exception.

        Replies go to waiters by their position, so later clients would otherwise get wrong ones.
        """
        abandoned = self.batch.count - sum([it.count for it in self.batch.waiters])
        if abandoned:
            self.batch.enqueue(PendingReply(replies, abandoned, 2, 0.0))

    # Sending

    def wake(self) -> None:
        """Let the next batch leave in this turn, if it can."""
        if self._flight is None and (self.batch.count or self._carryover):
            self._linger.touch()

    def count_waiting(self) -> float:
        return inf if self._carryover or self.batch.full else len(self.batch.waiters)

    def send(self, may_begin: bool) -> None:
        """Begin the next batch if `may_begin`, or repeat the unanswered one if that is due."""
        if self._flight is None and not (may_begin and (self.batch.count or self._carryover)):
            # The next waiter that joins the batch calls `wake` again.
            self.batch.rearm(0)
            return
        if self._flight is None:
            self._flight = self._take()
            self._number += 1
            if self._flight is not None:
                self._flight.alive_s -= self._delay_s
        self._delay_s = 0.0
        flight = self._flight
        if flight is not None:
            leader = self._route.find()
            if leader and (leader != flight.leader or self._turn.now_s >= flight.resend_s):
                self._send(flight, leader)
            elif flight.wants_piece:
                self._ask_for_piece(flight)

    def _take(self) -> _Flight | None:
        """Return the next batch, None if no command can leave."""
        now_s = self._turn.now_s
        count = self.batch.count
        if not (self._carryover or self._dropped):
            self._served.clear()
            waiters, commands = self._take_batch()
            return _Flight(waiters, commands, count, now_s) if count else None
        carryover.put_last(self._carryover, self._overtakers)
        self._overtakers.clear()
        self._spill()
        self._dropped.clear()
        carryover.put_last(self._carryover, self._served)
        self._served.clear()
        runs, left_bytes = carryover.next_batch(self._carryover, self._front.is_stalled)
        self.batch.charge(left_bytes)
        if not runs:
            return None
        runs, overtaken = self._overtaking.split(runs)
        if overtaken:
            self._carryover[:0] = overtaken
            self._overtakers.update([run.waiter.queue for run in runs])
        parts = [command for run in runs for command in run.commands]
        flight = _Flight([run.waiter for run in runs], b"".join(parts), len(parts), now_s)
        flight.runs = runs
        return flight

    def _take_batch(self) -> tuple[list[Any], bytes]:
        batch = self.batch
        if batch.full:
            self._front.on_batch_drained()
        commands = batch.commands
        batch.clear()
        return batch.take_waiters(), commands

    def _spill(self) -> None:
        """Move the parsers' batch to the carryover, and fail withdrawn and abandoned commands."""
        has_grown = self.batch.count > 0
        runs = [*self._carryover, *carryover.runs_of(*self._take_batch())]
        self._carryover = []
        ended = set()
        for run in runs:
            queue = run.waiter.queue
            if self._is_abandoned(run.waiter):
                ended.add(queue)
            if run.waiter in self._dropped or queue in ended:
                self._dropped.discard(run.waiter)
                run.waiter.fail(NOT_APPLIED)
                queue.count_stalled(0)  # the next batch counts what is left
            else:
                self._carryover.append(run)
        if self._kind == WRITES and (self._delay_s or (has_grown and self.is_stuck)):
            repeated_pushes.merge(self._carryover, self._is_optional)

    def _is_optional(self, waiter: Sender) -> bool:
        """Return whether a waiter's commands are dropped if its client is gone.

        That holds for reads and scripts, and `_spill` drops the client's later commands with them.
        Other writes still take effect.
        """
        return self._kind != WRITES or isinstance(waiter, PendingScripts)

    def _is_abandoned(self, waiter: Sender) -> bool:
        return self._is_optional(waiter) and bool(waiter.queue.closed)

    def _attempt(self, flight: _Flight) -> AttemptId:
        return self._kind, self._database, self._start, self._number, flight.attempts

    def _send(self, flight: _Flight, leader: int) -> None:
        front = self._front
        self._start = self._start or front.start_of(self._kind)
        if not self._start:
            return
        flight.attempts += 1
        attempt = self._attempt(flight)
        first = flight.waiters[0]
        commands = b"" if flight.is_emptied else flight.commands
        scripts = [] if flight.is_emptied else flight.scripts
        if self._kind >= LONG_READS:
            flight.drop_pieces()
            if commands and type(first) is PendingReply and front.gets_pieces():
                commands = relay_frames.PIECES[first.protocol] + commands
        size_bytes = len(commands) + (sum(map(len, scripts)) if scripts else 0)
        silent_s = limits.RELAY_SILENT_S + size_bytes / RELAY_BYTES_PER_S
        flight.leader = leader
        flight.resend_s = self._turn.now_s + silent_s
        front.send(leader, attempt, commands, scripts)

    def _ask_for_piece(self, flight: _Flight) -> None:
        assert flight.pieces is not None, "the first one comes unasked"
        flight.wants_piece = False
        if flight.leader:
            body = relay_frames.encode_next_piece(self._attempt(flight), flight.pieces.size_bytes)
            self._front.channel.send(flight.leader, frames.NEXT_PIECE, body)

    def route_again(self, reconnected: int = 0) -> None:
        """Look for the leader again. Repeat a batch that went to the node `reconnected`."""
        self._route.forget()
        if self._flight is None:
            self.wake()
            return
        if self._flight.leader == reconnected:
            self._flight.leader = 0
        self._linger.touch()

    def tick(self) -> None:
        """Answer the commands that have waited too long, and repeat an unanswered batch."""
        flight = self._flight
        now_s = self._turn.now_s
        if flight is not None:
            if flight.leader and now_s >= flight.resend_s:
                self._route.redirect(0)
            if self.is_stuck:
                self._expire(flight, now_s - limits.HOLD_LONGEST_S + self._turn.answer_s)
        self.route_again()

    def _expire(self, flight: _Flight, deadline_s: float) -> None:
        """Time out the commands whose deadline, with their patience, is `deadline_s` or earlier."""
        is_unknown = self._kind == WRITES and flight.attempts > 0
        for waiter in flight.waiters:
            if is_unknown and isinstance(waiter, NeedsOutcome):
                continue
            if _is_late(waiter, deadline_s) and waiter not in self._dropped:
                flight.is_emptied = True
                self._dropped.add(waiter)
                waiter.fail(OUTCOME_UNKNOWN if is_unknown else CLUSTER_DOWN)
        self._refuse_queued(CLUSTER_DOWN, deadline_s)

    def _refuse_queued(self, error: resp.ReplyError, deadline_s: float) -> None:
        """Refuse the commands that wait behind the batch under way, if late by `deadline_s`."""
        if not self._carryover and self.batch.deadline_s > deadline_s:
            return
        self._spill()
        for waiter, commands in self._carryover:
            self.batch.charge(carryover.size_of(commands))
            if _is_late(waiter, deadline_s) and not self._front.is_stalled(waiter.queue):
                self._dropped.add(waiter)
                waiter.fail(error)

    # Answers

    def on_answer(self, start: int, number: int, attempt: int, answer: Answer, data: bytes) -> None:
        """Called with a leader's answer; ProtocolError if it is malformed."""
        flight = self._flight
        if flight is None or number != self._number or start != self._start:
            return
        if answer is _DONE:
            self._finish(flight, flight.decode(data))
        elif attempt == flight.attempts:
            self._on_newest(flight, answer, data)

    def _on_newest(self, flight: _Flight, answer: Answer, data: bytes) -> None:
        """Handle an answer other than DONE, which speaks only for the newest attempt."""
        is_certain = flight.attempts == 1 or self._kind != WRITES  # no other attempt has written
        if answer is Answer.UNLOGGED and is_certain:
            self._finish(flight, flight.decode(data))
        elif answer is Answer.REFUSED and is_certain:
            self._finish(flight, [resp.ReplyError(data)] * flight.count)
        elif answer is Answer.TOO_LONG and self._kind != WRITES:
            self._finish(flight, [])
            self._pass_on(flight.waiters[0].queue)
        elif answer is Answer.WORKING or answer is Answer.BUSY:
            flight.resend_s = self._turn.now_s + limits.RELAY_SILENT_S
            if answer is Answer.BUSY:
                self._on_long(flight)
        elif answer is Answer.PIECE and self._kind >= LONG_READS:
            self._on_piece(flight, data)
        else:
            # The answer does not settle the batch, so another attempt is due.
            flight.leader = 0
            if answer is Answer.AGAIN:
                self._route.redirect(parse_int(data) or 0)
            elif answer is Answer.REFUSED:
                self._refuse_queued(resp.ReplyError(data), NEVER)
            elif answer is Answer.NO_SCRIPT and not flight.scripts:
                running = [it for it in flight.waiters if isinstance(it, PendingScripts)]
                flight.scripts = list({text: None for it in running for text in it.texts})
                self._linger.touch()

    def _on_long(self, flight: _Flight) -> None:
        """Restart the timeout of a batch whose leader is busy.

        Only the first command of a batch can be long. If its client has gone, an empty attempt ends
        it.
        """
        flight.alive_s = self._turn.now_s
        if not flight.is_emptied and self._is_abandoned(flight.waiters[0]):
            flight.is_emptied = True
            flight.leader = 0
            self._linger.touch()

    def _on_piece(self, flight: _Flight, data: bytes) -> None:
        """Collect a piece of the first command's reply. After the last one, answer the client."""
        offset, left_bytes, piece = relay_frames.decode_piece(data)
        replies = flight.waiters[0].queue
        if type(flight.waiters[0]) is not PendingReply:
            raise ProtocolError("relay: a piece of a reply that was not asked for")
        pieces = flight.pieces = flight.pieces or LargeReply(replies)
        if offset != pieces.size_bytes:  # it has come twice
            return
        pieces.add(piece)
        if left_bytes:
            silent_s = limits.RELAY_SILENT_S + len(piece) / RELAY_BYTES_PER_S
            flight.wants_piece = True
            flight.resend_s = self._turn.now_s + silent_s
            self._linger.touch()
            self._on_long(flight)
            return
        self._note_slow(flight, 1)
        self._time(flight, 1, 0)
        pending = carryover.take_first(flight.split())
        flight.pieces = None
        self._finish(flight, [])
        self._served.add(replies)
        pieces.send(self._turn, partial(replies.send_before, pending), pending.fill)

    def _note_slow(self, flight: _Flight, count: int) -> None:
        duration_s = self._turn.now_s - flight.began_s
        if duration_s >= self._turn.slow_s:
            self._front.on_slow(flight.waiters, flight.commands, count, duration_s)

    def _time(self, flight: _Flight, count: int, ridden: int) -> None:
        """Count the answered commands of a batch in the histograms; `ridden` of them are reads."""
        duration_s = self._turn.now_s - flight.began_s
        timings = self._turn.timings
        reads = ridden if self._kind == WRITES else count
        if reads:
            timings.front_reads.add(duration_s, reads)
        if count > reads:
            timings.front_writes.add(duration_s, count - reads)

    def _note_delay(self, delay_s: float) -> None:
        """Count a wait for a fault against the timeout of the queued commands.

        The delay is capped, so that their batch has the time for one attempt.
        """
        longest_s = limits.HOLD_LONGEST_S - limits.RELAY_SILENT_S
        self._delay_s = max(self._delay_s, min(delay_s, longest_s))

    def _finish(self, flight: _Flight, replies: list[Any]) -> None:
        """End a batch: answer the commands that have replies, and carry the others over."""
        self._flight = None
        flight.drop_pieces()
        self._linger.on_answered(len(flight.waiters))
        if flight.attempts > 1:
            self._note_delay(self._turn.now_s - flight.alive_s)
        if replies:
            self._note_slow(flight, len(replies))
        if self._kind == WRITES and self._front.on_written is not None:
            self._front.on_written(
                self._database, flight.commands, flight.count, replies, flight.began_s
            )
        # Resolving the waiters adds the riding reads of the batch to `counts.ridden`.
        counts = self._turn.counts
        ridden = counts.ridden
        if len(replies) == flight.count:
            pending_replies.resolve_all(flight.waiters, replies)
        else:
            self._carry_over(flight.split(), replies)
        self._time(flight, len(replies), counts.ridden - ridden)
        self.wake()

    def _carry_over(self, runs: list[Run], replies: list[Any]) -> None:
        """Answer the first commands of a batch that the leader has cut, and keep the others."""
        left = list(carryover.resolve_first(runs, replies))
        self._carryover[:0] = left
        if replies:
            self._served.add(runs[0].waiter.queue)
        if done := len(runs) - len(left):
            self._overtaking.on_cut(runs[done - 1], done, len(left))

    def _pass_on(self, replies: ReplyQueue) -> None:
        """Move the reads of one connection to the queue of long ones."""
        self._spill()
        own = [run for run in self._carryover if run.waiter.queue is replies]
        if own:
            self._carryover = [run for run in self._carryover if run.waiter.queue is not replies]
            self._front.for_long_reads(self._database).adopt(own)

    # Invariants

    def unanswered(self) -> list[PendingReply]:
        """Return the pending replies that this queue has yet to answer, in the order of sending."""
        waiters: list[Any] = [] if self._flight is None else [*self._flight.waiters]
        waiters += [run.waiter for run in self._carryover]
        waiters += self.batch.waiters
        return [
            it
            for it in waiters
            if isinstance(it, PendingReply) and it.data is None and it not in self._dropped
        ]

    def check_invariants(self) -> None:
        """Raise InvariantViolation unless each command has its waiter. For tests."""
        self._check_count("the next batch", self.batch.waiters, self.batch.count)
        for waiter, commands in self._carryover:
            self._check_count("a run of the carryover", [waiter], len(commands))
        flight = self._flight
        if flight is None:
            return
        self._check_count("the batch under way", flight.waiters, flight.count)
        if not flight.count:
            raise self._broken("the batch under way has no commands")
        if flight.runs is not None and [run.waiter for run in flight.runs] != flight.waiters:
            raise self._broken("the runs of the batch under way are not those of its waiters")
        if flight.attempts and not self._start:
            raise self._broken("a batch was sent without a start number")
        if flight.wants_piece and flight.pieces is None:
            raise self._broken("the next piece of a reply is wanted before the first one")

    def _check_count(self, what: str, waiters: list[Any], count: int) -> None:
        expected = sum([it.count for it in waiters])
        if expected != count:
            raise self._broken(f"{what} has {count} commands, but its waiters expect {expected}")

    def _broken(self, what: str) -> InvariantViolation:
        return InvariantViolation(f"relay: database {self._database}, kind {self._kind}: {what}")


def _script_of(run: Run) -> bytes:
    """Return the SHA1s in a run's `_AS`, or else its command's first argument; b"" without one."""
    if not isinstance(run.waiter, PendingScripts):
        return b""
    _, _, sha1s, *_, command = relay_frames.decode_command(run.commands[0])
    return sha1s or relay_frames.decode_command(command)[1]


def _is_late(waiter: Sender, deadline_s: float) -> bool:
    return postponed(waiter, waiter.deadline_s) <= deadline_s
