"""The tickets of a group, and the execution of their log commands.

`ShardStateMachine` passes `_TICKETS`, `_EVICT` and `_TAKE` on to the table. `EntryExecutor` calls
`serve` after each command that has written an awaited key or a note. All replicas take the same
steps, so nothing here may depend on the node or on its clock. Long work yields between two tickets,
and goes on in the next turn.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from operator import attrgetter
from typing import Any, Final

from eraft import features, limits
from eraft._impl import reply_codec, resp
from eraft._impl import row_codec as codec
from eraft._shared import ticket_index
from eraft.errors import InvariantViolation
from eraft.shardkv import batches, fence, waits
from eraft.shardkv.command_table.specs import Kind, spec_of
from eraft.shardkv.errors import CommandError, error, limit_error
from eraft.shardkv.fiber import Steps
from eraft.shardkv.ownership import Ownership
from eraft.shardkv.tickets import calls, lines, notes, takes
from eraft.shardkv.tickets.dead_lists import Reason
from eraft.shardkv.tickets.messages import RETURN, Answer, Cause, Extent, Head, Message, split_cause
from eraft.shardkv.tickets.records import FrontSession, Records, State, Ticket, name_message
from eraft.shardkv.tickets.return_counts import ReturnCounts
from eraft.shardkv.tickets.returns import Popped, Return, put_back
from eraft.shardkv.types.keyspace import Data, View
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import BUCKETS

TICKET_WORK_BYTES: Final = 8 * limits.KIB
"""The work that each step in the life of a ticket counts towards the budget of a turn."""
KEY_WORK_BYTES: Final = 512
"""The work that such a step counts in addition, for each key that the ticket waits for."""
LATE: Final = error(b"a later message of this node was executed")
_TOO_MANY: Final = limit_error(
    b"blocked clients can wait for at most %d keys of one group together" % limits.WAITED_KEYS
)
_WAITING, _FILLED, _FLUSHED, _AGAIN, _LASTING, _UNNOTED, _NOTED = State
_RETURNABLE: Final = (_FILLED, _UNNOTED)
"""The states of tickets whose elements can return."""


class TicketTable:
    """The tickets of the buckets that a group serves. They follow from the rows.

    `execute` runs a command of a ticket, given its tag, and returns the reply. The compiled
    handlers in `eraft._core.kv.ticket_handlers` take the ordinary steps first, and leave the rest
    to this.
    """

    def __init__(
        self,
        rows: ReplicaRows,
        ownership: Ownership,
        data: Data,
        execute: Callable[[bytes, bytes], Steps],
    ) -> None:
        self.records = Records(rows)
        prefix = layout.prefix(rows.generation, layout.TICKETS)
        self.index = ticket_index.TicketIndex(rows, prefix, calls.read, self.records.put_row)
        self.of_fronts = self.index.of_fronts
        self.filled = self.index.filled
        self.returned = 0
        """How many elements were returned since the node last reset this number."""
        self.marks = notes.Marks(rows, data, self.index, self._run_in_turns)
        self.counts = ReturnCounts(data, self._run_in_turns)
        self._rows = rows
        self._ownership = ownership
        self._data = data
        self._execute = execute
        self._loaded = bytes(BUCKETS)
        """1 for each bucket whose tickets are in `index`: `served` as of the last `load`."""
        self._stop_bytes = 0
        """The value of `rows.work_bytes` at which the present work yields to the next turn."""
        self.load()

    def load(self) -> None:
        """Forget the tickets of buckets that are not served, and read those of new ones."""
        served = self._ownership.served
        found = dict[int, list[Ticket]]()
        for bucket in self.index.buckets():
            for ticket in () if served[bucket] else self.index.of_bucket(bucket):
                self.index.forget(ticket)
        for run_start, run_end in self._ownership.served_runs:
            # Only the part of a run from its first new bucket to its last one is read.
            first = self._loaded.find(0, run_start, run_end + 1)
            last = self._loaded.rfind(0, 0, run_end + 1)
            for ticket in self.records.scan(first, last) if first >= 0 else ():
                if not self._loaded[ticket.bucket]:
                    found.setdefault(ticket.bucket, []).append(ticket)
        self._loaded = bytes(served)
        for bucket, tickets in found.items():
            self.index.restore(bucket, tickets)

    def count(self) -> tuple[int, int]:
        """Return how many tickets wait, and how many others have an element or a reply to send.

        A LASTING ticket does not count: its BLMOVE has given the element to the destination. Nor
        does a task that has its note.
        """
        states = [it.state for tickets in self.of_fronts.values() for it in tickets.values()]
        stored = states.count(_LASTING) + states.count(_NOTED)
        return self.index.waiting, len(states) - self.index.waiting - stored

    def count_popping(self, bucket: int, key: bytes) -> int:
        """Return how many tickets pop from a stored key, which is in this bucket.

        Waiting tickets count too, because an element that returns may fill one of them.
        """
        tickets = self.index.of_bucket(bucket) if bucket in self.index.buckets() else []
        row_key = codec.data_key(self._rows.data_prefix, key)
        return sum(1 for it in tickets if row_key in it.call.sources)

    def find_ended(self, clock_ms: int) -> Iterator[tuple[Ticket, resp.ReplyError]]:
        """See `lines.find_ended`."""
        return lines.find_ended(self.index, self._rows, clock_ms)

    def popped(self, buckets: bytes) -> list[Popped]:
        """Return the pops that an eviction would undo now, the latest first.

        `buckets` has a 1 for each bucket whose tickets count.
        """
        own = (self.index.of_bucket(it) for it in self.index.buckets() if buckets[it])
        filled = [it for tickets in own for it in tickets if it.state in _RETURNABLE]
        return [*map(self._popped, sorted(filled, key=attrgetter("place"), reverse=True))]

    def check_invariants(self) -> None:
        """Raise InvariantViolation unless the tickets in memory are as their rows. For tests."""
        self.index.check_invariants()
        for bucket in self.index.buckets():
            if not self._ownership.served[bucket]:
                raise InvariantViolation(f"ticket table: bucket {bucket} is not served")
            for ticket in self.index.of_bucket(bucket):
                if not self.records.has_row_of(ticket):
                    raise InvariantViolation(
                        f"ticket table: ticket {ticket.serial} of node {ticket.node} in bucket"
                        f" {bucket} differs from its row"
                    )

    # Log commands

    def on_message(self, message: Message, issued: int | None = None) -> Steps:
        """Execute `_TICKETS` on a bucket that is served; return an `Answer`, or LATE.

        `issued` is None unless the compiled handler has begun the message. That handler has then
        written the session, and has issued this many of the new tickets. A repeat of the last
        message changes nothing, and only gets its answer again.
        """
        head = message.head
        front = head.bucket, head.node
        session = self.records.session(head.bucket, head.node)
        sequence = head.start, head.number
        last_sequence = session.start, session.number
        if sequence < last_sequence:
            return LATE
        if issued is not None:
            self._begin_work()
            yield from self._execute_lists(message._replace(new=message.new[issued:]))
        elif sequence > last_sequence:
            self._begin_work()
            is_same_start = head.start == session.start
            last_number = session.number if is_same_start else 0
            evictions = session.evictions if is_same_start else 0
            if head.number != last_number + 1 or head.evictions > evictions:
                # The front has skipped a number, or knows of evictions that this log lacks. So a
                # recovery has lost the end of the log, which counts as a further eviction.
                self.records.use()
                evictions = max(evictions, head.evictions) + RETURN
            # The tickets of an earlier start, or from before the recovery, are taken back.
            if (head.start, evictions) != (session.start, session.evictions):
                yield from self._take_back(self.of_fronts.get(front, {}).values())
            session = FrontSession(head.start, head.number, evictions, evictions)
            self.records.put_session(head.bucket, head.node, session)
            yield from self._execute_lists(message)
        tickets = self.of_fronts.get(front, {})
        kept = [it for it in message.leave if it in tickets]
        return Answer(session.evictions, kept, session.evictions_before)

    def _execute_lists(self, message: Message) -> Steps:
        """Execute the lists of a message: first `new`, then `done` and `leave`, then `back`."""
        rows = self._rows
        bucket = message.head.bucket
        node = message.head.node
        for serial, call in message.new:
            if rows.signalled:
                yield from self._serve()
            yield from self._issue(bucket, node, serial, self.index.read(call))
        if rows.signalled:
            yield from self._serve()
        tickets = self.of_fronts.get((bucket, node), {})
        left = [it for it in message.leave if it in tickets and tickets[it].state == _WAITING]
        for serial in (*message.done, *left):
            if serial in tickets:
                ticket = tickets[serial]
                if ticket.state is _UNNOTED:
                    yield from self.marks.on_ended_unnoted(ticket)
                yield from self._reset_counts(ticket)
                self.index.delete(ticket)
                if self._is_turn_over(len(ticket.call.conditions)):
                    yield
        if message.back:
            backs = map(split_cause, message.back)
            causes = {tickets[serial]: cause for serial, cause in backs if serial in tickets}
            yield from self._take_back(causes, causes=causes)

    def _reset_counts(self, ticket: Ticket) -> Steps:
        """Called when a ticket gets its receipt: the returns of equal elements count anew."""
        is_large = ticket.state is _FILLED and ticket.reply_bytes >= limits.COUNTED_JOB_BYTES
        is_counted = (is_large or ticket.state is _UNNOTED) and ticket.call.sources
        if is_counted and self._rows.max_returns and self.counts.exist(ticket):
            found = self._popped(ticket).to_return()
            if found is not None:
                yield from self.counts.reset(ticket, found)

    def take(self, owner: takes.Owner, tag: bytes, write: list[bytes]) -> Steps:
        """Execute `_TAKE` on a bucket that is served.

        The leader has already made the script's reply, so the pop has to get the same elements
        here. That is why it runs before the tickets of an earlier start return theirs, and why
        limits.ENTRY_TICKET_BYTES does not stop it.
        """
        bucket, node, start, serial = owner
        last_start = self.records.session(bucket, node).start
        if start < last_start:
            return LATE
        self._begin_work()
        call = self.index.read(takes.call_of(tag, write))
        expiry_ms = self._expiry_of_first(call.sources)
        if write[0] == takes.ZREM:
            reply = yield from self._remove_members(write)
        elif write[0] == takes.ZREMRANGEBYSCORE:
            reply = yield from self._run([b"ZRANGEBYSCORE", *write[1:], b"WITHSCORES"])
            yield from self._run(write)
        else:
            reply = yield from self._execute(tag, call.command)
        if start > last_start:
            yield from self._take_back(self.of_fronts.get((bucket, node), {}).values())
            self.records.use()
            self.records.put_session(bucket, node, FrontSession(start))
        if (ticket := self.index.issue(bucket, node, serial, call)) is not None:
            ticket.expiry_ms = expiry_ms
            self.index.settle(ticket, _FILLED, encode_reply(reply))
        return resp.OK

    def _remove_members(self, write: list[bytes]) -> Steps:
        """Execute a ZREM; return the removed members with their scores."""
        members = [*dict.fromkeys(write[2:])]
        scores = yield from self._run([b"ZMSCORE", write[1], *members])
        if type(scores) is resp.ReplyError:
            return scores
        yield from self._run(write)
        pairs = zip(members, scores, strict=True)
        return [[member, score] for member, score in pairs if score is not None]

    def evictable(self, head: Head, extent: Extent) -> list[Ticket]:
        """Return the tickets that an eviction would take back."""
        tickets = self.of_fronts.get((head.bucket, head.node), {}).values()
        if extent is Extent.WAITING:
            return [it for it in tickets if it.state == _WAITING]
        return [it for it in tickets if extent is Extent.ALL or it.state is not _LASTING]

    def evict(self, head: Head, extent: Extent) -> Steps:
        """Execute `_EVICT` on a bucket that is served."""
        session = self.records.session(head.bucket, head.node)
        evicted = self.evictable(head, extent)
        if evicted and (session.start, session.number) == (head.start, head.number):
            self._begin_work()
            # An eviction of only waiting tickets adds 1; see `messages.RETURN`.
            session = session._replace(evictions=session.evictions + (RETURN if extent else 1))
            self.records.put_session(head.bucket, head.node, session)
            yield from self._take_back(evicted, keeps_moves=extent is Extent.FILLED)
        return resp.OK

    def evict_all(self, bucket: int) -> Steps:
        """Take back the tickets of all fronts, as their database is about to be fenced."""
        tickets = self.index.of_bucket(bucket) if bucket in self.index.buckets() else []
        self._begin_work()
        for node in sorted({it.node for it in tickets}):
            session = self.records.session(bucket, node)
            session = session._replace(evictions=session.evictions + RETURN)
            self.records.put_session(bucket, node, session)
        yield from self._take_back(tickets)

    def refuse_pops(self, bucket: int, refusal: resp.ReplyError) -> Steps:
        """Fill the waiting tickets of a bucket with an error, except for those that only read."""
        self._begin_work()
        for ticket in self.index.of_bucket(bucket) if bucket in self.index.buckets() else ():
            if ticket.state is _WAITING and spec_of(ticket.call.args).kind is Kind.WRITE:
                self.index.leave_lines(ticket)
                self.index.settle(ticket, _FILLED, encode_reply(refusal))
                if self._is_turn_over(len(ticket.call.conditions)):
                    yield

    def on_flushed(self, only_bucket: int | None = None) -> None:
        """Called when all keys were deleted, or those of one bucket: no element comes back."""
        for bucket in self.index.buckets():
            for ticket in self.index.of_bucket(bucket) if only_bucket in (None, bucket) else ():
                if ticket.state in _RETURNABLE:
                    self.index.restate(ticket, _FLUSHED)

    def serve(self) -> Steps:
        """Take the notes of the last command, and fill the tickets of the signalled keys."""
        self._begin_work()
        return self._serve()

    def _serve(self) -> Steps:
        while self._rows.noted:
            yield from self._take_note(self._rows.noted.pop())
        for ticket in lines.ready(self._rows, self._data.clock_ms):
            self.index.leave_lines(ticket)
            yield from self._fill(ticket)

    def _take_note(self, matched: list[Ticket]) -> Steps:
        tickets = [it for it in matched if it.state is _UNNOTED]
        for ticket in tickets:
            yield from self.marks.on_note(ticket)
        # An exchange of Celery can put one delivery tag into several queues, and a note does not
        # say which it is for. So a note confirms a ticket only if no other one has its tag.
        if len(tickets) == 1:
            yield from self._reset_counts(tickets[0])
            self.index.restate(tickets[0], _NOTED)
        if self._is_turn_over(len(tickets)):
            yield

    # The life of a ticket

    def _issue(self, number: int, node: int, serial: int, call: calls.Call) -> Steps:
        """Make a ticket in the bucket `number`, and either fill it or let it wait."""
        if (ticket := self.index.issue(number, node, serial, call)) is None:
            return
        if number in self._ownership.fenced:
            self.index.settle(ticket, _FILLED, encode_reply(fence.LOADING))
        elif (resolved := self._resolve_ids(call)) is not None:
            self.index.settle(ticket, _AGAIN, resolved)
        elif self._runs_before_waiting(call.request):
            yield from self._fill(ticket, may_wait=True)
        elif self.has_to_wait(call):
            self._wait(ticket)
        else:
            yield from self._fill(ticket)
        if self._is_turn_over(len(call.conditions)):
            yield

    def _runs_before_waiting(self, request: waits.BlockingRequest | None) -> bool:
        """Return whether a command is executed even if it may have to wait afterwards.

        XREADGROUP has to record its consumer. With CLAIM, which sets `renewal_ms`, it can also get
        an entry merely because time has passed.
        """
        if request is None:
            return False
        notes_consumer = request.has_consumer and self._rows.protocol >= features.STREAMS_7_4
        return notes_consumer or request.renewal_ms > 0

    def _wait(self, ticket: Ticket) -> None:
        if self.index.keys + ticket.call.keys > limits.WAITED_KEYS:
            self.index.settle(ticket, _FILLED, reply_codec.encode(_TOO_MANY))
        else:
            self.index.wait(ticket)

    def _resolve_ids(self, call: calls.Call) -> bytes | None:
        """Return the call with explicit ids in place of `$`, or None if the call has no such ids.

        The front gets that call, and asks again with it. So a later ticket misses no entry.
        """
        if call.request is None or call.request.resolve_ids is None:
            return None
        clock_ms = self._data.clock_ms
        try:
            resolved = call.request.resolve_ids(View(self._rows, clock_ms, clock_ms))
        except CommandError:
            return None  # the command fails in the same way
        return calls.encode(call.tag, resolved.args)

    def has_to_wait(self, call: calls.Call) -> bool:
        """Return whether a new ticket is sure to get nothing now."""
        if call.request is None or call.request.renewal_ms:
            return False
        rows = self._rows
        clock_ms = self._data.clock_ms
        lacks = self._rows.key_index.lacks
        try:
            for row_key, condition in call.conditions:
                # Two shortcuts spare a read of the key. If a ticket already waits with the same
                # condition of XREADGROUP, the stream has nothing new for that consumer group. And a
                # pop gets nothing from a key that the key index lacks.
                is_awaited = condition.can_end and condition in rows.awaited.get(row_key, ())
                is_empty = is_awaited or (call.sources and lacks(row_key))
                if not is_empty and waits.holds(rows, clock_ms, row_key, condition):
                    return False
        except CommandError:
            return False
        return True

    def _fill(self, ticket: Ticket, *, may_wait: bool = False) -> Steps:
        """Execute the command of a ticket that is in no line.

        With `may_wait`, the ticket waits if the command finds nothing. Once the replies of this
        entry's tickets are too large, the command is not executed, and its front asks again.
        """
        call = ticket.call
        index = self.index
        if index.entry_index != self._data.version:
            index.entry_index = self._data.version
            index.entry_bytes = 0
        if index.entry_bytes >= limits.ENTRY_TICKET_BYTES:
            index.settle(ticket, _AGAIN, call.encoded)
        else:
            ticket.expiry_ms = self._expiry_of_first(call.sources)
            reply = yield from self._execute(call.tag, call.command)
            if may_wait and reply is resp.NO_ARRAY:
                self._wait(ticket)
                return
            encoded = encode_reply(reply)
            index.entry_bytes += 0 if type(reply) is resp.ReplyError else len(encoded)
            awaits_note = call.marks_key and self._rows.max_returns and name_message(ticket, reply)
            index.settle(ticket, _UNNOTED if awaits_note else _FILLED, encoded)
        if self._is_turn_over(len(call.conditions)):
            yield

    def _expiry_of_first(self, row_keys: tuple[bytes, ...]) -> int:
        """Return the expiry time of the first of these keys that exists, 0 for none."""
        index = self._rows.key_index
        for row_key in row_keys:
            if not index.lacks(row_key):
                if index.expiry_ms(row_key) == 0:
                    return 0
                if (head := self._data.head(row_key)) is not None:
                    expiry_ms, _ = head
                    return expiry_ms
        return 0

    def _take_back(
        self,
        tickets: Iterable[Ticket],
        *,
        causes: Mapping[Ticket, Cause | None] | None = None,
        keeps_moves: bool = False,
    ) -> Steps:
        """Delete tickets, and return their elements: those that were popped last come first.

        Only a return that has one of the `causes` is counted. With `keeps_moves`, a BLMOVE that
        cannot be undone keeps its ticket.
        """
        for ticket in sorted(tickets, key=attrgetter("place"), reverse=True):
            call = ticket.call
            found = self._popped(ticket).to_return()
            cause = causes[ticket] if causes and self._rows.max_returns else None
            is_undone = found is None or (yield from self._return(ticket, found, cause))
            # The ticket of a move that stays is kept, or its front would ask for the move again.
            if keeps_moves and not is_undone and call.is_move:
                self.index.restate(ticket, _LASTING)
            else:
                self.index.delete(ticket)
            if self._is_turn_over(len(call.conditions)):
                yield

    def _popped(self, ticket: Ticket) -> Popped:
        has_elements = ticket.state in _RETURNABLE and ticket.call.sources
        reply = self.index.reply(ticket) if has_elements else b""
        return Popped(ticket.call.tag, ticket.call.args, reply, ticket.expiry_ms)

    def _return(self, ticket: Ticket, found: Return, cause: Cause | None) -> Steps:
        count = None if cause is None else partial(self._count, ticket, cause)
        run = self._run_in_turns
        budget = self._data.budget
        was_waived = budget.is_waived
        # A member may need new labels for many ties, and a refusal would lose it.
        budget.is_waived = was_waived or self._rows.protocol >= features.ORDERED_TIES
        is_undone = yield from put_back(self._data, found, ticket.expiry_ms, run, count)
        budget.is_waived = was_waived
        if is_undone:
            self.returned += len(found.elements)
        return is_undone

    def _count(self, ticket: Ticket, cause: Cause, found: Return) -> Steps:
        """Count a return; return the elements that are not set aside."""
        max_returns = self._rows.max_returns
        if cause is Cause.UNREAD or ticket.state is not _UNNOTED:
            return (yield from self.counts.count(ticket, Reason.UNREAD, max_returns, found))
        if not self.marks.has_had_notes(ticket):
            max_returns = notes.TRIAL_RETURNS
        returning = yield from self.counts.count(ticket, Reason.UNNOTED, max_returns, found)
        if not returning:
            yield from self.marks.on_ended_unnoted(ticket)
        return returning

    def _run_in_turns(self, args: list[bytes]) -> Steps:
        reply = yield from self._run(args)
        if self._is_turn_over(len(args)):
            yield
        return reply

    def _run(self, args: list[bytes]) -> Steps:
        return self._execute(b"", calls.encode(b"", args))

    # Turns

    def _begin_work(self) -> None:
        self._stop_bytes = self._rows.work_bytes + limits.APPLY_WORK_BYTES

    def _is_turn_over(self, keys: int) -> bool:
        """Count a step on a ticket; return whether the caller has to yield."""
        self._rows.add_work(TICKET_WORK_BYTES + KEY_WORK_BYTES * keys)
        is_over = self._rows.work_bytes >= self._stop_bytes
        if is_over:
            self._begin_work()
        return is_over


def encode_reply(reply: Any) -> bytes:
    """Return a reply as a ticket has it, or an error if no frame could take that."""
    encoded = reply_codec.encode(reply)
    fits = len(encoded) <= limits.RELAY_REPLIES_BYTES
    return encoded if fits else reply_codec.encode(batches.REPLY_LOST)
