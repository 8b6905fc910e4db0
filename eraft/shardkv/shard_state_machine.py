"""The state machine of a data group: buckets and their keys.

Each `ShardReplica` has one, which applies its committed entries and answers its reads.
`EntryExecutor` has the loop over the commands of an entry, and executes those of clients. This file
adds the internal commands, which wrap other commands or change the state of the group.

Most of them are described in the module that defines their name. `entry_executor.py` explains the
room for replies, and what `Steps` are.
"""

from __future__ import annotations

import sys
from contextlib import closing
from functools import partial
from math import inf
from typing import Any

from eraft import databases, features, limits
from eraft._impl import apply, hashing, reply_codec, resp
from eraft._impl import row_codec as codec
from eraft._shared import pending_replies
from eraft.shardkv import (
    batches,
    eviction,
    fence,
    group_config,
    idempotency,
    logged_commands,
    ownership,
    replay,
    transactions,
)
from eraft.shardkv.changed_keys import EVERYTHING, note_change
from eraft.shardkv.command_table.bounded import REPLY_PER_BYTE
from eraft.shardkv.commands import hash_expiry
from eraft.shardkv.entry_executor import (
    UNKNOWN,
    Entry,
    EntryExecutor,
    NotOwned,
    execute_in_turns,
)
from eraft.shardkv.errors import REPLY_TOO_LARGE, Aborted, CommandError, is_limit_error, parse_int
from eraft.shardkv.fiber import Steps, YieldTurn, in_slices
from eraft.shardkv.moves import bucket_transfer
from eraft.shardkv.moves.bucket_transfer import Import, Moves
from eraft.shardkv.moves.sweeping import Sweeper
from eraft.shardkv.ownership import Ownership, Run, State
from eraft.shardkv.read_view import ReadView
from eraft.shardkv.reply_encoder import ReplyEncoder
from eraft.shardkv.row_checks import DATA_KEY_BYTES
from eraft.shardkv.tickets import messages, records, takes
from eraft.shardkv.types import expiry_index, measuring, pages
from eraft.shardkv.types.keyspace import ClockBehind, Data, EntryUnfinished, Reply, TurnOver
from eraft.shardkv.types.value_types import QUEUE_TYPES
from eraft.shardkv.watching import Watched, changed
from eraft.storage import rows as layout
from eraft.storage.longest_trees import LongestTrees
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

_MALFORMED = resp.ReplyError(b"ERR malformed _EXPIRE")


class ShardStateMachine(EntryExecutor):
    """Executes the commands of a data group.

    The payload of an entry is the leader's time and then commands. These are as clients sent them,
    except for the upper-case name, or internal ones that begin with `_`. All state is in the rows;
    the state machine keeps only what can be computed from them. It is bound to the rows of its
    replica.
    """

    def __init__(self, rows: ReplicaRows) -> None:
        rows.longest = LongestTrees(rows.data_prefix, QUEUE_TYPES)
        rows.load_keys(limits.KEYS_LOADED)  # of an empty or a small group these are all
        group_config.load(rows)
        self.ownership = Ownership(rows)
        """The buckets that are served."""
        self.ownership.fence(fence.fenced_buckets(rows))
        super().__init__(rows, self.ownership)
        self.sweeper = Sweeper(rows, self.ownership)
        """Deletes the expiry index entries of buckets that have moved to another group."""
        self.tokens = idempotency.Tokens(rows)
        """Requests that take effect once."""
        self.garbage = pages.Garbage(rows, self.ownership.served)
        """The pages of deleted collections."""
        self.unmeasured = self._data.unmeasured
        """The collections whose largest element may have gone."""
        self.read_budget_bytes = 0
        """The memory for reads, if that is more than the logged budget: they need no disk."""
        self.replayed: set[int] = set()
        """The buckets that have the checkpoint of an import, so that admission need read no row.
        `_REPLAY` adds its bucket at once, and the leader calls `find_replayed` for the rest."""
        self._long_reads: set[ReadView] = set()
        self._moves = Moves(rows, self.ownership, self.tokens)
        self._others = {
            b"FLUSHALL": self._flush,
            b"FLUSHDB": self._flush_database,
            batches.BATCH: self._batch,
            batches.COPY: self._copy_batch,
            messages.TICKETS: self._on_tickets,
            messages.EVICT: self._evict,
            takes.TAKE: self._take,
            records.COPY: self._copy_ticket,
            **dict.fromkeys(transactions.LOGGED, self._exec),
            idempotency.ONCE: self._once,
            replay.REPLAY: self._replay,
            idempotency.COPY: self._copy_token,
            idempotency.FORGET: self._forget,
            b"_EXPIRE": self._expire,
            expiry_index.EXPIRE_FIELDS: self._expire_fields,
            eviction.DISCARD: self._discard,
            pages.SWEEP: self.garbage.sweep,
            measuring.MEASURE: self._measure,
            pages.COPY: self._copy_page,
            group_config.CONFIG: partial(group_config.execute, rows),
            b"_OWN": self._own,
            b"_TICK": self._tick,
            b"_CHUNK": self._chunk,
            **dict.fromkeys(bucket_transfer.COMMANDS, self._move),
            **dict.fromkeys(transactions.KEYLESS, self._answer),
            transactions.ORIGIN: self._note_origin,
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
            view.tag = tag
            view.encoder = encoder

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

        Keys of buckets that are not served stay as they are, and so do those of a replay.
        """
        return self._data.expiries.due(now_ms, limit, self.ownership.served, self.is_replayed)

    def is_replayed(self, bucket: int) -> bool:
        """Return whether a restore or a live import decides which keys a bucket has."""
        return bucket in self.ownership.fenced or replay.is_under_way(self.rows, bucket)

    def find_replayed(self) -> None:
        """Bring `replayed` up to date with the rows."""
        # In the middle of an entry, a replayed FLUSHDB may have deleted a checkpoint for a moment.
        if not self.rows.partial:
            self.replayed.clear()
        served = (it for it in databases.BUCKET_OF if self.ownership.served[it])
        self.replayed.update(it for it in served if replay.is_under_way(self.rows, it))

    def _discard(self, args: list[bytes]) -> Reply:
        """`_DISCARD`: evict a key of a cache, except during a restore or a live import."""
        bucket = hashing.bucket_of(args[1]) if len(args) == 3 else -1
        if bucket < 0 or not self._entry.served[bucket] or self.is_replayed(bucket):
            return None
        return eviction.discard(self.rows, self._data, args[1], parse_int(args[2]))

    def _measure(self, args: list[bytes]) -> Any:
        """`_MEASURE key`: find the size of the largest element that a collection still has."""
        if len(args) != 2 or not self._entry.served[hashing.bucket_of(args[1])]:
            return resp.OK
        row_key = codec.data_key(self._data.prefix, args[1])
        return execute_in_turns(_measure, self._data, args, row_key)

    def _exec(self, args: list[bytes]) -> Steps:
        """`_EXEC` and `_EXEC_VALUE`: execute a transaction, unless a watched key has changed."""
        entry = self._entry
        bucket = hashing.bucket_of(args[1])
        if rejected := self._reject_unowned(bucket, args):
            return rejected
        # If compiled code has begun the transaction, its own writes would count as changes.
        if entry.begun is None and changed(self._data, args[2], self.ownership.epoch_of(bucket)):
            return resp.NO_ARRAY
        inner, replies = entry.enter(args[3])
        inner.left_bytes = entry.left_bytes
        inner.too_large = entry.too_large
        if entry.is_outermost:  # other clients' values must not take the room of its reply
            inner.left_bytes = max(inner.left_bytes, REPLY_PER_BYTE * len(args[3]))
        # If the first command of `_EXEC_VALUE` meets a limit, nothing has happened yet, and the
        # whole transaction is refused. An offset shows that compiled code is past that command.
        if args[0] == transactions.EXEC_VALUE and not inner.offset:
            value = yield from self._execute_first(inner)
            if is_limit_error(value):
                return Aborted(value).reply
            replies = [value]
        if replies is None and self._answers:
            replies = []
        budget = self._data.budget
        # The memory budget must not refuse a transaction halfway.
        budget.is_waived = self.rows.protocol >= features.WEIGHED_REPLIES
        left_bytes = yield from self._execute_within(inner, replies)
        entry.left_bytes = min(entry.left_bytes, left_bytes)
        budget.is_waived = False
        return replies

    def _execute_first(self, inner: Entry) -> Steps:
        """Execute the first command of a transaction as if it were alone; return its reply.

        All replicas make that reply, and the room that this one has left must not change it.
        """
        _, inner.offset = apply.read_command(inner.payload, 0)
        first = Entry(inner.index, inner.payload[: inner.offset], inner.served, 0)
        first.left_bytes = sys.maxsize
        replies: list[Any] = []
        left_bytes = yield from self._execute_within(first, replies)
        self._entry.left_bytes -= sys.maxsize - left_bytes
        return replies[0]

    def _once(self, args: list[bytes]) -> Steps:
        """`_ONCE`: execute a request, unless its token is known; see `tokens`."""
        _, key, token, digest, given, command = args
        entry = self._entry
        bucket = hashing.bucket_of(key)
        clock_ms = self.clock_ms
        if rejected := self._reject_unowned(bucket, args):
            return rejected
        name = idempotency.name_of(bucket, token)
        known = self.tokens.find(name, clock_ms)
        if known is not None:
            return idempotency.answer(known, digest)
        replies: list[Any] = []
        inner = Entry(entry.index, command, entry.served, 0)
        inner.left_bytes = entry.cached_bytes
        inner.too_large = REPLY_TOO_LARGE
        left_bytes = yield from self._execute_within(inner, replies)
        if self.rows.protocol < features.WEIGHED_REPLIES:
            entry.cached_bytes = left_bytes
        # A reply is `given` if the leader has already run the request, as it does with a script.
        reply = reply_codec.decode(given) if given else replies[0]
        kept = given or self._encode_for_token(reply)
        if len(kept) > limits.TOKEN_REPLIES_BYTES:
            reply = REPLY_TOO_LARGE
            kept = self._encode_for_token(reply)
        self.tokens.keep(name, digest, kept, clock_ms)
        return reply

    def _encode_for_token(self, reply: Any) -> bytes:
        has_codes = self.rows.protocol >= features.REFUSAL_CODES
        return reply_codec.encode(reply if has_codes else idempotency.with_general_codes(reply))

    def _replay(self, args: list[bytes]) -> Steps:
        """`_REPLAY`: execute another server's writes if the checkpoint is the expected one."""
        _, key, expected, checkpoint, commands = args
        data = self._data
        bucket = hashing.bucket_of(key)
        is_restore = key in fence.KEYS
        rejected = self._reject_unowned(bucket, args)
        if rejected and not (is_restore and rejected is fence.LOADING):
            return rejected
        if is_restore:
            return (yield from self._restore(bucket, args))
        row_key = codec.data_key(data.prefix, key)
        try:
            found = data.find_short(row_key)
        except CommandError as refusal:
            return refusal.reply
        # The checkpoint is the value of `key`, and a missing key counts as empty.
        present = found[2] if found else b""
        error = None
        if present == expected:
            self.replayed.add(bucket)
            if data.protocol >= features.REPLAY_ENDS_POPS:
                yield from self.tickets.refuse_pops(bucket, replay.UNDER_WAY)
            errors = yield from self._execute_replayed(
                key.removesuffix(replay.CHECKPOINT), commands
            )
            error = next(filter(None, errors), None)
            present = replay.failed_checkpoint(errors, data.protocol) if error else checkpoint
            if present:
                data.put(row_key, present)
            elif data.head(row_key):
                data.remove(row_key, 0)
        return [present, self._count_keys(bucket), error]

    def _restore(self, bucket: int, args: list[bytes]) -> Steps:
        """`_REPLAY` with the key of a fence. The reply also has the fence's position."""
        _, key, expected, checkpoint, commands = args
        found = fence.read(self.rows, bucket)
        error = None
        if found.checkpoint == expected:
            # This request raises the fence, whose position is that of this command in the log.
            if not found.is_up:
                if replay.is_under_way(self.rows, bucket):
                    return fence.IMPORTING
                number = logged_commands.number_before(self._entry.payload, self._entry.offset)
                found = found._replace(position=b"%d:%d" % (self._entry.index, number))
                yield from self.tickets.evict_all(bucket)
                self.ownership.fence(self.ownership.fenced | {bucket})
            errors = yield from self._execute_replayed(key.removesuffix(fence.NAME), commands)
            error = next(filter(None, errors), None)
            found = found._replace(checkpoint=replay.FAILED + checkpoint if error else checkpoint)
            fence.write(self.rows, bucket, found)
            self.ownership.fence(fence.fenced_buckets(self.rows))
        return [found.checkpoint, self._count_keys(bucket), error, found.position]

    def _count_keys(self, bucket: int) -> int:
        index = self.rows.key_index
        return index.sizes(bucket)[0] if index.cursor is None else replay.UNCOUNTED

    def _execute_replayed(self, tag: bytes, commands: bytes) -> Steps:
        """Execute the commands of `_REPLAY`; return the error of each, b"" for none."""
        errors = list[bytes]()
        for clock_ms, run in replay.by_clock(commands):
            replies = yield from self._execute_at(clock_ms, tag, run)
            errors += (bytes(it) if type(it) is resp.ReplyError else b"" for it in replies)
        return errors

    def _execute_at(self, clock_ms: int, tag: bytes, commands: bytes) -> Steps:
        """Execute replayed commands with this clock and this tag, and return their replies.

        Between two turns the log's own clock is put back, so that nothing else sees `clock_ms`.
        """
        data = self._data
        own_ms = self.clock_ms
        replies = list[Any]()
        inner = Entry(self._entry.index, commands, self.ownership.served, 0)
        inner.left_bytes = limits.RELAY_RESERVED_BYTES
        # The caller looks only for errors, so a value without room must not become one.
        inner.too_large = resp.OK
        with closing(self._execute_within(inner, replies)) as steps:
            is_done = False
            while not is_done:
                self.clock_ms = data.clock_ms = data.now_ms = clock_ms
                data.tag = tag
                try:
                    # The generator itself serves as the sentinel for its end.
                    is_done = next(steps, steps) is steps
                finally:
                    self.clock_ms = data.clock_ms = data.now_ms = own_ms
                    data.tag = b""
                if not is_done:
                    yield
        return replies

    def _batch(self, args: list[bytes]) -> Steps:
        """`_BATCH`: execute relayed commands unless that was done before; return their replies."""
        _, tag, batch_id, given, commands = args
        entry = self._entry
        bucket = hashing.bucket_of(tag)
        inner, replies = entry.enter(commands)
        replies = replies or []
        rejected = self._reject_unowned(bucket, args)
        # `given` has the replies if the leader has already executed the batch on a write set.
        # Behind a fence, a batch without them still runs, and each of its commands is refused.
        if rejected and (given or rejected is not fence.LOADING):
            return rejected
        known = batches.known_answer(self.rows, bucket, batch_id)
        if known is not None:
            return known
        self._data.tag = tag
        inner.tickets = self.tickets.index
        if not given:
            inner.weighs_all = True
            inner.room_bytes = limits.BATCH_REPLY_BYTES - reply_codec.weight(replies)
        yield from self._execute_within(inner, None if given else replies)
        self._data.tag = b""
        kept = given or batches.encode_replies(replies)
        batches.keep(self.rows, bucket, batch_id, kept)
        return kept

    def _on_tickets(self, args: list[bytes]) -> Any:
        """`_TICKETS`: execute a front's message, which compiled code may have begun."""
        entry = self._entry
        message = messages.Message.read(args)
        issued, _, _ = entry.begun or (None, None, None)
        entry.begun = None
        is_served = entry.served[message.head.bucket] or self._is_fenced(message.head.bucket)
        return self.tickets.on_message(message, issued) if is_served else None

    def _evict(self, args: list[bytes]) -> Any:
        """`_EVICT`: take back the tickets of a silent front."""
        head = messages.Head.decode(args[1])
        is_served = self._entry.served[head.bucket] or self._is_fenced(head.bucket)
        return self.tickets.evict(head, messages.Extent(int(args[2]))) if is_served else None

    def _take(self, args: list[bytes]) -> Any:
        """`_TAKE`: execute the pop of a script, and keep its element in a ticket."""
        owner = takes.Owner.decode(args[1])
        write = args[takes.WRITE_AT :]
        is_served = self._entry.served[owner.bucket]
        return self.tickets.take(owner, self._data.tag, write) if is_served else None

    # The next four commands copy rows from the source of a move.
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
        """`_FORGET`: delete all idempotency tokens, if all of them have expired."""
        self.tokens.forget(self.clock_ms)
        return resp.OK

    def _answer(self, args: list[bytes]) -> Any:
        """Execute a command without keys in a transaction."""
        return transactions.KEYLESS[args[0]](args, self.clock_ms)

    def _note_origin(self, args: list[bytes]) -> Reply:
        """`_ORIGIN number`: tell key tracking which client makes the following changes."""
        note_change(self.rows, int(args[1]))
        return resp.OK

    def _flush(self, args: list[bytes]) -> Reply:
        """FLUSHALL: delete every key of the buckets that are served, unless some are frozen."""
        rows = self.rows
        states = self.ownership.states
        generation = rows.generation
        if State.FROZEN in states:
            return bucket_transfer.FROZEN
        if self.ownership.fenced:
            return fence.LOADING
        # The rows of buckets that are still being imported have to stay.
        if State.IMPORTING in states:
            for first, last in self.ownership.served_runs:
                rows.delete_range(*layout.bucket_range(generation, layout.DATA, first, last))
                pages.drop(rows, first, last)
        else:
            rows.delete_range(*layout.kind_range(generation, layout.DATA))
            rows.delete_range(*layout.kind_range(generation, layout.EXPIRY))
            pages.drop(rows, 0, BUCKETS - 1)
        note_change(rows, EVERYTHING)
        self._moves.on_flushed(self._entry.index)
        self.tickets.on_flushed()
        return resp.OK

    def _flush_database(self, args: list[bytes]) -> Reply:
        """FLUSHDB, which only a batch has: delete every key of its database."""
        if not self._data.tag:
            return UNKNOWN
        bucket = hashing.bucket_of(self._data.tag)
        if self._is_fenced(bucket):
            return fence.LOADING
        self._data.clear(bucket)
        self._moves.on_flushed(self._entry.index, bucket, bucket)
        self.tickets.on_flushed(bucket)
        return resp.OK

    def _expire(self, args: list[bytes]) -> Reply:
        """`_EXPIRE bucket row_key expiry`: delete a due index entry, and its key if due.

        `row_key` is the key of the DATA row from the bucket on.
        """
        expiry_ms = parse_int(args[3]) if len(args) == 4 else None
        # DATA_KEY_BYTES includes the byte of the kind, which this argument lacks.
        if expiry_ms is None or expiry_ms < 0 or len(args[2]) < DATA_KEY_BYTES - 1:
            return _MALFORMED
        if expiry_ms > self.clock_ms or not self._entry.served[args[2][0] << 8 | args[2][1]]:
            return 0
        rows = self.rows
        row_key = self._data.prefix + args[2]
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

    def _expire_fields(self, args: list[bytes]) -> Any:
        """`_EXPIRE_FIELDS row_key expiry max_count`: delete the expired fields of a hash."""
        numbers = [parse_int(it) or 0 for it in args[2:]]
        if len(numbers) != 2 or min(numbers) < 1 or len(args[1]) < DATA_KEY_BYTES - 1:
            return _MALFORMED
        bucket = int.from_bytes(args[1][:2], "big")
        if numbers[0] > self.clock_ms or bucket >= BUCKETS or not self._entry.served[bucket]:
            return None
        row_key = self._data.prefix + args[1]
        return execute_in_turns(hash_expiry.remove_expired, self._data, args, row_key)

    def _move(self, args: list[bytes]) -> Reply:
        """Execute a command that begins or ends a move of buckets, or freezes them."""
        version = self.ownership.version
        reply = self._moves.execute(args, self._entry.index, self.clock_ms)
        if self.ownership.version != version:
            self._data.expiries.next_key = b""  # keys of buckets that are served now may be due
            # Such buckets may also have brought garbage.
            self.rows.has_garbage = self.rows.has_pages
            self.ownership.fence(fence.fenced_buckets(self.rows))
            self.tickets.load()
        return reply

    def _own(self, args: list[bytes]) -> Reply:
        """`_OWN`: take buckets that have never been owned; see `ownership.own`."""
        reply = ownership.own(self.ownership, args)
        self.tickets.load()
        return reply

    def _chunk(self, args: list[bytes]) -> Reply:
        """`_CHUNK`: the other commands of this entry are rows of buckets that are imported."""
        entry = self._entry
        # The rest of the entry may write only the buckets of this move, and none if it is rejected.
        entry.served = bytearray(BUCKETS)
        self.rows.importing = True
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
