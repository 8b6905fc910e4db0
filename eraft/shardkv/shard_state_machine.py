"""The state machine of a data group: buckets and their keys."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from math import inf
from types import GeneratorType
from typing import Any

from eraft import limits
from eraft._impl import apply, hashing, pending_replies, reply_codec, resp
from eraft._impl import row_codec as codec
from eraft.shardkv import (
    batches,
    bucket_transfer,
    group_config,
    idempotency,
    ownership,
    pubsub,
    transactions,
)
from eraft.shardkv.bucket_transfer import Import, Moves
from eraft.shardkv.command_table.specs import ALL_COMMANDS, spec_of
from eraft.shardkv.errors import REPLY_TOO_LARGE, parse_int
from eraft.shardkv.fiber import Steps, YieldTurn, in_slices
from eraft.shardkv.handlers import READS, WRITES
from eraft.shardkv.ownership import Ownership, Run, State
from eraft.shardkv.read_view import ReadView
from eraft.shardkv.reply_encoder import ReplyEncoder
from eraft.shardkv.row_checks import DATA_KEY_BYTES
from eraft.shardkv.sweeping import Sweeper
from eraft.shardkv.tickets import messages, records
from eraft.shardkv.tickets.ticket_table import NO_REPLY, TicketTable
from eraft.shardkv.types import measuring, pages
from eraft.shardkv.types.keyspace import ClockBehind, Data, EntryUnfinished, Reply, TurnOver
from eraft.shardkv.watching import Watched, changed
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import BUCKETS

__all__ = [
    "ClockBehind",
    "EntryUnfinished",
    "NotOwned",
    "ShardStateMachine",
    "State",
    "TurnOver",
]

_BUCKET_HIGH = layout.PREFIX_BYTES
_BUCKET_LOW = layout.PREFIX_BYTES + 1
_UNKNOWN = resp.ReplyError(b"ERR unknown command in the log")
_MALFORMED = resp.ReplyError(b"ERR malformed _EXPIRE")

_KEYED: dict[bytes, tuple[Callable[..., Any], int]] = {
    **{name: (it, ALL_COMMANDS[name].first_key) for name, it in (READS | WRITES).items()},
    b"_PUT": (bucket_transfer.put, 1),
    b"_DROP": (bucket_transfer.drop, 1),
    **dict.fromkeys(pubsub.LOGGED, (pubsub.publish, 1)),
}
"""Commands that are executed only where the bucket of their first key is served, with its index.

That is 0 for movable keys. Reads are in the log if they ride, or belong to a transaction."""


@dataclass(frozen=True, slots=True)
class NotOwned:
    """The reply to a command that was not executed, because its bucket is not served here.

    The host routes the command again, or replaces the reply by a redirection.
    """

    bucket: int
    args: list[bytes]


@dataclass(slots=True)
class _Entry:
    """The entry that is being executed, and how far the state machine has come."""

    index: int
    payload: bytes
    served: bytearray
    """1 for each bucket whose commands are executed."""
    offset: int = apply.COMMANDS_OFFSET
    left_bytes: int = limits.ENTRY_REPLY_BYTES
    """Space left for values in replies. Admission keeps them far below it, by the sizes that the
    values have then. This protects the node's memory if they grow before the entry is applied."""
    too_large: resp.ReplyError = batches.REPLY_LOST
    """The reply in place of a value for which there is no space."""
    cached_bytes: int = limits.TOKEN_REPLIES_BYTES
    """Space left for values in replies that are kept with their tokens. Only entries of release
    fe358ae keep such replies from here, and all replicas have to make the same rows of those."""
    tag: bytes = b""
    """`View.tag`, for compiled code."""
    begun: tuple[int, list[Any] | None, Any] | None = None
    """How much of a transaction or batch compiled code has executed; the rest follows at once."""
    steps: Steps | None = None
    """The command before `offset`, while it is not done."""
    serves: bool = False
    """Whether tickets are served after each command: not within a transaction."""

    def enter(self, commands: bytes) -> tuple[_Entry, list[Any] | None]:
        """Return the rest of the commands in an argument, and the replies to those before."""
        (offset, replies, begun), self.begun = self.begun or (0, None, None), None
        return _Entry(self.index, commands, self.served, offset, begun=begun), replies


class ShardStateMachine:
    """Executes the commands of a data group.

    The payload of an entry is the leader's time and then commands. These are as clients sent them,
    except for the upper-case name, or internal ones that begin with `_`. All state is in the rows;
    the state machine keeps only what can be computed from them. It is bound to the rows of its
    replica.
    """

    def __init__(self, rows: ReplicaRows) -> None:
        self.rows = rows
        rows.load_keys(limits.KEYS_LOADED)  # of an empty or a small group these are all
        group_config.load(rows)
        self.ownership = Ownership(rows)
        """The buckets that are served."""
        self.sweeper = Sweeper(rows, self.ownership)
        """Deletes the expiry index entries of buckets that have moved to another group."""
        self.clock_ms = rows.applied()[2]
        """The largest timestamp applied; the host saves it with the applied index."""
        self.not_owned: NotOwned | None = None
        """The last `NotOwned` reply of the last applied entry, None if it had none."""
        self._data = Data(rows)
        self.tokens = idempotency.Tokens(rows)
        """Requests that take effect once."""
        self.garbage = pages.Garbage(rows, self.ownership.served)
        """The pages of deleted collections."""
        self.unmeasured = self._data.unmeasured
        """The collections whose largest element may have gone."""
        self.read_budget_bytes = 0
        """The memory for reads, if that is more than the logged budget: they need no disk."""
        self._long_reads: set[ReadView] = set()
        self.tickets = TicketTable(rows, self.ownership, self._data, self._execute_call)
        """The blocked commands."""
        self._moves = Moves(rows, self.ownership, self.tokens)
        self._entry = _Entry(0, b"", self.ownership.served, serves=True)
        self._answers = False
        """Whether somebody waits for the replies to the present entry."""
        self.failed_at: list[int] = []
        """After an exception: the offset behind the command that has raised it, in the commands
        that contain it, and then the same for each command around it."""
        self._others: dict[bytes, Callable[[list[bytes]], resp.Reply]] = {
            b"FLUSHALL": self._flush,
            b"FLUSHDB": self._flush_database,
            batches.BATCH: self._batch,
            batches.COPY: self._copy_batch,
            messages.TICKETS: self._on_tickets,
            messages.EVICT: self._evict,
            records.COPY: self._copy_ticket,
            transactions.EXEC: self._exec,
            idempotency.ONCE: self._once,
            idempotency.COPY: self._copy_token,
            idempotency.FORGET: self._forget,
            b"_EXPIRE": self._expire,
            pages.SWEEP: self.garbage.sweep,
            measuring.MEASURE: self._measure,
            pages.COPY: self._copy_page,
            group_config.CONFIG: partial(group_config.execute, rows),
            b"_OWN": self._own,
            b"_TICK": self._tick,
            b"_CHUNK": self._chunk,
            **dict.fromkeys(bucket_transfer.COMMANDS, self._move),
            **dict.fromkeys(transactions.KEYLESS, self._answer),
        }

    @property
    def imports(self) -> dict[int, Import]:
        """Progress of the copies of buckets from other groups, by the epoch of the move."""
        return self._moves.imports

    @property
    def index(self) -> int:
        """The index of the entry that has begun last."""
        return self._entry.index

    def flushed(self, epoch: int) -> int:
        """Return the index of the last FLUSHALL while buckets were exported, 0 without one."""
        return self._moves.flushed(epoch)

    def apply(
        self,
        rows: ReplicaRows,
        index: int,
        term: int,
        payload: bytes,
        replies: list[Any] | None,
    ) -> None:
        """Execute the commands of one entry; see `StateMachine.apply`."""
        self.begin(index, payload)
        while not self.execute(replies, limits.APPLY_WORK_BYTES):
            pass

    def execute_fast_path(
        self, index: int, entries: bytes, replies: list[Any] | None, work_bytes: int
    ) -> tuple[int, int, int]:
        """Execute entries as long as their commands have compiled handlers.

        `entries` are those from `index` on, as `EntryLog.slice` returns them. Return the index
        after the last one that is done, the size of those that are, and the clock. If the next one
        has begun, `execute` goes on with it, and the rows are `partial`.
        """
        entry = self._entry
        if entry.index:
            entry = self._entry = _Entry(0, b"", self.ownership.served, serves=True)
        self.not_owned = None
        index, size_bytes, self.clock_ms, expiry_ms = apply.apply_entries(
            self.rows, entry, index, entries, self.clock_ms, replies, work_bytes
        )
        if expiry_ms:
            self._data.expiries.expect(expiry_ms)
        if entry.index == index:
            self._data.begin(index, self.clock_ms)
            self.rows.partial = True
            if (not entry.begun or self._execute_next(replies)) and self.rows.signalled:
                self._serve()
            self.rows.torn = entry.steps is not None
        return index, size_bytes, self.clock_ms

    def begin(self, index: int, payload: bytes) -> None:
        """Begin the entry at `index`; call `execute` until the entry is done."""
        self.clock_ms = max(self.clock_ms, apply.timestamp(payload))
        self._data.begin(index, self.clock_ms)
        self.not_owned = None
        self._entry = _Entry(index, payload, self.ownership.served, serves=True)

    def execute(self, replies: list[Any] | None, work_bytes: int) -> bool:
        """Execute commands of the entry that has begun; return whether all are done.

        This returns after `work_bytes` of work or a wait for the disk, however much of the entry is
        left. Each reply is a `resp` value or a `NotOwned`. If that is within a command or a
        transaction, the rows are `torn`.
        """
        done = self._advance(replies, work_bytes)
        self.rows.torn = self._entry.steps is not None
        if done:
            self.rows.importing = False
        return done

    def close(self) -> None:
        """End the fiber of a command that is not done, as its rows are given up."""
        if self._entry.steps is not None:
            self._entry.steps.close()

    def _advance(self, replies: list[Any] | None, work_bytes: int) -> bool:
        """Execute commands of the entry, or of the transaction in it that is under way."""
        rows, entry = self.rows, self._entry
        end = len(entry.payload)
        stop_bytes = rows.work_bytes + work_bytes
        if entry.steps is not None and not self._resume(entry.steps, replies):
            return False
        if rows.signalled and not self._serve():
            return False
        while entry.offset < end:
            start = entry.offset
            expiry_ms = apply.apply_fast_path(rows, entry, self.clock_ms, replies, work_bytes)
            if expiry_ms:
                self._data.expiries.expect(expiry_ms)
            if not (rows.signalled and entry.serves) or entry.begun:
                if entry.offset == end:
                    break
                # Compiled code may have read a large row in vain. The next turn could do the same.
                if rows.work_bytes >= stop_bytes and entry.offset > start and not entry.begun:
                    break
                if not self._execute_next(replies):
                    return False
            if rows.signalled and not self._serve():
                return False
            work_bytes = stop_bytes - rows.work_bytes
            if work_bytes <= 0 or rows.store.read_times.waited:
                break
        if entry.offset < end:
            return False
        entry.payload = b""
        return True

    def _execute_next(self, replies: list[Any] | None) -> bool:
        """Execute the next command by its declared function; False if that takes another turn."""
        entry, self._answers = self._entry, replies is not None
        args, entry.offset = apply.read_command(entry.payload, entry.offset)
        try:
            reply = self._execute(args)
        except Exception:
            self.failed_at.append(entry.offset)
            raise
        if type(reply) is GeneratorType:
            return self._resume(reply, replies)
        self._add_reply(reply, replies)
        return True

    def _serve(self) -> bool:
        """Between two commands, fill the tickets of signalled keys; False if that goes on."""
        entry = self._entry
        return not entry.serves or bool(entry.begun) or self._resume(self.tickets.serve(), None)

    def _resume(self, steps: Steps, replies: list[Any] | None) -> bool:
        """Do the next step of a command; return whether that was the last one."""
        entry, self._answers = self._entry, replies is not None
        try:
            next(steps)
        except StopIteration as end:
            entry.steps = None
            if end.value is not NO_REPLY:
                self._add_reply(end.value, replies)
            return True
        except Exception:
            self.failed_at.append(entry.offset)
            raise
        entry.steps = steps
        return False

    def _add_reply(self, reply: Any, replies: list[Any] | None) -> None:
        elements_bytes, self._data.replied_bytes = self._data.replied_bytes, 0
        if replies is not None:
            entry = self._entry
            if type(reply) is bytes or elements_bytes:
                entry.left_bytes -= len(reply) if type(reply) is bytes else elements_bytes
                if entry.left_bytes < 0:
                    reply = entry.too_large
            replies.append(reply)
        self.rows.add_work(limits.COMMAND_WORK_BYTES)

    def read(
        self,
        args: list[bytes],
        clock_ms: int,
        now_ms: int,
        counts: pending_replies.Counts,
        tag: bytes = b"",
    ) -> Any:
        """Answer an admitted command of `Kind.READ` from the rows as they are.

        The caller has to know that the bucket of its keys is served.

        Args:
            args: The command as admission returned it.
            clock_ms: The time by the log's clock: `self.clock_ms`.
            now_ms: The present time; TTLs count from the later of the two.
            counts: Where to count which keys were there.
            tag: That of the database, if the command is relayed.

        Raises:
            ClockBehind: let the log's clock pass `now_ms`, then ask again.
            EntryUnfinished: ask again in the next turn.
            TurnOver: use `read_in_slices`.
        """
        view = ReadView(self.rows, clock_ms, now_ms, limits.READ_WORK_BYTES)
        view.tag = tag
        reply = view.answer(args, self._epoch_for(args), counts)
        if isinstance(reply, Watched):
            reply.epoch = self.ownership.epoch_of(hashing.bucket_of(args[1]))
        return reply

    def read_in_slices(
        self,
        args: list[bytes],
        now_ms: int,
        counts: pending_replies.Counts,
        encoder: ReplyEncoder | None = None,
        tag: bytes = b"",
    ) -> Steps:
        """Answer a read from the rows as they are at the first step; may raise ClockBehind."""
        epoch = self._epoch_for(args)
        with self.rows.frozen() as rows:
            rows.budget_bytes = max(rows.budget_bytes, self.read_budget_bytes)
            view = ReadView(rows, self.clock_ms, now_ms, inf)
            view.tag, view.encoder = tag, encoder

            def read(yield_turn: YieldTurn) -> Any:
                view.limit_work(limits.READ_WORK_BYTES, partial(_share, view, reads, yield_turn))
                return view.answer(args, epoch, counts)

            reads = self._long_reads
            reads.add(view)
            try:
                return (yield from in_slices(read))
            finally:
                reads.remove(view)

    def _epoch_for(self, args: list[bytes]) -> int:
        """Return the epoch with which a read-only transaction compares its watched keys."""
        is_transaction = args[0] == transactions.READ
        return self.ownership.epoch_of(hashing.bucket_of(args[1])) if is_transaction else 0

    def due(self, now_ms: int, limit: int) -> list[list[bytes]]:
        """Return up to `limit` commands that expire due keys, for the leader to propose.

        Keys of buckets that are not served stay as they are.
        """
        return self._data.expiries.due(now_ms, limit, self.ownership.served)

    def _execute(self, args: list[bytes]) -> Any:
        keyed = _KEYED.get(args[0])
        if keyed is None:
            other = self._others.get(args[0])
            return _UNKNOWN if other is None else other(args)
        function, key_index = keyed
        data = self._data
        row_key = codec.data_key(
            data.prefix, args[key_index] if key_index else spec_of(args).key_of(args)
        )
        bucket = row_key[_BUCKET_HIGH] << 8 | row_key[_BUCKET_LOW]
        served = self._entry.served
        if not served[bucket]:
            rejected = NotOwned(bucket, args)
            if served is self.ownership.served:
                self.not_owned = rejected
            return rejected
        if not self._answers and args[0] in READS:
            return None
        return _execute_in_turns(function, data, args, row_key)

    def _measure(self, args: list[bytes]) -> Any:
        if len(args) != 2 or not self._entry.served[hashing.bucket_of(args[1])]:
            return resp.OK
        row_key = codec.data_key(self._data.prefix, args[1])
        return _execute_in_turns(_measure, self._data, args, row_key)

    def _exec(self, args: list[bytes]) -> Steps:
        """`_EXEC`: execute the commands of a transaction, unless a watched key has changed."""
        entry, bucket = self._entry, hashing.bucket_of(args[1])
        if not entry.served[bucket]:
            self.not_owned = NotOwned(bucket, args)
            return self.not_owned
        if changed(self._data, args[2], self.ownership.epoch_of(bucket)):
            return resp.NO_ARRAY
        inner, replies = entry.enter(args[3])
        inner.left_bytes, inner.too_large = entry.left_bytes, entry.too_large
        if replies is None and self._answers:
            replies = []
        entry.left_bytes = yield from self._execute_within(inner, replies)
        return replies

    def _execute_within(self, inner: _Entry, replies: list[Any] | None) -> Steps:
        """Execute the commands in an argument; return the space that is left for replies."""
        outer, inner.tag = self._entry, self._data.tag
        while True:
            self._entry = inner
            done = self._advance(replies, limits.APPLY_WORK_BYTES)
            self._entry = outer
            if done:
                return inner.left_bytes
            yield

    def _once(self, args: list[bytes]) -> Steps:
        """`_ONCE`: execute a request, unless its token is known; see `tokens`."""
        _, key, token, digest, given, command = args
        entry, bucket, clock_ms = self._entry, hashing.bucket_of(key), self.clock_ms
        if not entry.served[bucket]:
            self.not_owned = NotOwned(bucket, args)
            return self.not_owned
        name = idempotency.name_of(bucket, token)
        known = self.tokens.find(name, clock_ms)
        if known is not None:
            return idempotency.answer(known, digest)
        replies: list[Any] = []
        inner = _Entry(entry.index, command, entry.served, 0, entry.cached_bytes, REPLY_TOO_LARGE)
        entry.cached_bytes = yield from self._execute_within(inner, replies)
        reply = reply_codec.decode(given) if given else replies[0]
        kept = given or reply_codec.encode(reply)
        if len(kept) > limits.TOKEN_REPLIES_BYTES:
            reply = REPLY_TOO_LARGE
            kept = reply_codec.encode(reply)
        self.tokens.keep(name, digest, kept, clock_ms)
        return reply

    def _batch(self, args: list[bytes]) -> Steps:
        """`_BATCH`: execute relayed commands unless that was done before; return their replies."""
        _, tag, batch_id, given, commands = args
        entry, bucket = self._entry, hashing.bucket_of(tag)
        inner, replies = entry.enter(commands)
        replies = replies or []
        if not entry.served[bucket]:
            self.not_owned = NotOwned(bucket, args)
            return self.not_owned
        known = batches.known_answer(self.rows, bucket, batch_id)
        if known is not None:
            return known
        self._data.tag, inner.serves = tag, True
        yield from self._execute_within(inner, None if given else replies)
        self._data.tag = b""
        kept = given or batches.encode_replies(replies)
        batches.keep(self.rows, bucket, batch_id, kept)
        return kept

    def _on_tickets(self, args: list[bytes]) -> Any:
        message = messages.Message.read(args)
        return self.tickets.on_message(message) if self._entry.served[message.head.bucket] else None

    def _evict(self, args: list[bytes]) -> Any:
        head = messages.Head.decode(args[1])
        is_served = self._entry.served[head.bucket]
        return self.tickets.evict(head, messages.Extent(int(args[2]))) if is_served else None

    def _execute_call(self, tag: bytes, command: bytes) -> Steps:
        """Execute the command of a ticket; return its reply."""
        replies: list[Any] = []
        data = self._data
        outer_tag, data.tag = data.tag, tag
        try:
            inner = _Entry(self._entry.index, command, self._entry.served, 0)
            yield from self._execute_within(inner, replies)
        except Exception:
            self.failed_at.clear()  # no entry has it: an operator skips the command before it
            raise
        data.tag = outer_tag
        return replies[0]

    def _copy_ticket(self, args: list[bytes]) -> Reply:
        return self.tickets.records.put_copy(args, self._entry.served)

    def _copy_batch(self, args: list[bytes]) -> Reply:
        _, name, row = args
        if self._entry.served[batches.bucket_of(name)]:
            batches.put(self.rows, name, row)
        return resp.OK

    def _copy_token(self, args: list[bytes]) -> Reply:
        _, name, row = args
        if self._entry.served[idempotency.bucket_of(name)]:
            self.tokens.put(name, row, self.clock_ms)
        return resp.OK

    def _copy_page(self, args: list[bytes]) -> Reply:
        return pages.put_copy(self.rows, args, self._entry.served)

    def _forget(self, args: list[bytes]) -> Reply:
        self.tokens.forget(self.clock_ms)
        return resp.OK

    def _answer(self, args: list[bytes]) -> Any:
        """Execute a command without keys in a transaction."""
        return transactions.KEYLESS[args[0]](args, self.clock_ms)

    def _flush(self, args: list[bytes]) -> Reply:
        """FLUSHALL: delete every key of the buckets that are served, unless some are frozen."""
        rows, states = self.rows, self.ownership.states
        generation = rows.generation
        if State.FROZEN in states:
            return bucket_transfer.FROZEN
        if State.IMPORTING in states:
            for first, last in self.ownership.served_runs:
                rows.delete_range(*layout.bucket_range(generation, layout.DATA, first, last))
                pages.drop(rows, first, last)
        else:
            rows.delete_range(*layout.kind_range(generation, layout.DATA))
            rows.delete_range(*layout.kind_range(generation, layout.EXPIRY))
            pages.drop(rows, 0, BUCKETS - 1)
        self._moves.on_flushed(self._entry.index)
        self.tickets.on_flushed()
        return resp.OK

    def _flush_database(self, args: list[bytes]) -> Reply:
        """FLUSHDB, which only a batch has: delete every key of its database."""
        if not self._data.tag:
            return _UNKNOWN
        bucket = hashing.bucket_of(self._data.tag)
        self._data.clear(bucket)
        self._moves.on_flushed(self._entry.index, bucket, bucket)
        self.tickets.on_flushed(bucket)
        return resp.OK

    def _expire(self, args: list[bytes]) -> Reply:
        """`_EXPIRE bucket row_key expiry`: delete a due index entry, and its key if due.

        `row_key` is the key of the DATA row from the bucket on.
        """
        expiry_ms = parse_int(args[3]) if len(args) == 4 else None
        if expiry_ms is None or expiry_ms < 0 or len(args[2]) < DATA_KEY_BYTES - 1:
            return _MALFORMED
        if expiry_ms > self.clock_ms or not self._entry.served[args[2][0] << 8 | args[2][1]]:
            return 0
        rows, row_key = self.rows, self._data.prefix + args[2]
        rows.delete(layout.expiry_key(rows.generation, expiry_ms, row_key))
        row = rows.get(row_key)
        row_expiry_ms = 0 if row is None else codec.decode_row(row)[1]
        if row_expiry_ms > self.clock_ms:
            self._data.expiries.add(row_key, row_expiry_ms)
        if not row_expiry_ms or row_expiry_ms > self.clock_ms:
            return 0
        self._data.remove(row_key, row_expiry_ms)
        self._data.notify(b"expired", row_key)
        return 1

    def _move(self, args: list[bytes]) -> Reply:
        """Execute a command that begins or ends a move of buckets, or freezes them."""
        version = self.ownership.version
        reply = self._moves.execute(args, self._entry.index, self.clock_ms)
        if self.ownership.version != version:
            self._data.expiries.next_key = b""  # keys of buckets that are served now may be due
            self.rows.has_garbage = self.rows.has_pages
            self.tickets.load()
        return reply

    def _own(self, args: list[bytes]) -> Reply:
        reply = ownership.own(self.ownership, args)
        self.tickets.load()
        return reply

    def _chunk(self, args: list[bytes]) -> Reply:
        """`_CHUNK`: the other commands of this entry are rows of buckets that are imported."""
        entry = self._entry
        entry.served, self.rows.importing = bytearray(BUCKETS), True
        run = self._moves.chunk(args, len(entry.payload))
        if not isinstance(run, Run):
            return run
        entry.served[run.start : run.end + 1] = b"\1" * (run.end + 1 - run.start)
        return resp.OK

    def _tick(self, args: list[bytes]) -> Reply:
        """`_TICK`: do nothing; the entry's time is what matters."""
        return resp.OK


def _measure(data: Data, _args: list[bytes], row_key: bytes) -> Reply:
    data.measure(row_key)
    return resp.OK


def _share(view: ReadView, reads: set[ReadView], yield_turn: YieldTurn) -> None:
    """End a slice of a long read. The reads that are under way share one memory budget."""
    yield_turn()
    view.budget.taken_bytes = sum(it.gathered_bytes for it in reads if it is not view)


def _execute_in_turns(
    function: Callable[..., Any], data: Data, args: list[bytes], row_key: bytes
) -> Any:
    """Return the reply to a command, or its `Steps` if it is too much work for one turn."""
    data.limit_work(limits.APPLY_WORK_BYTES)
    try:
        return function(data, args, row_key)
    except TurnOver:
        return in_slices(partial(_execute_long, function, data, args, row_key))


def _execute_long(
    function: Callable[..., Any],
    data: Data,
    args: list[bytes],
    row_key: bytes,
    yield_turn: YieldTurn,
) -> Any:
    """Execute a command in a fiber. Its thread must not keep the state machine alive."""
    yield_turn()  # the first attempt has done the work of a turn
    data.limit_work(limits.APPLY_WORK_BYTES, yield_turn)
    return function(data, args, row_key)
