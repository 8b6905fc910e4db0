"""The loop over the commands of an entry: compiled handlers, declared functions, and tickets.

A replica's `Applying` calls `execute_fast_path`, or `begin` and then `execute` in each turn until
the entry is done. `ShardStateMachine` extends the loop with the internal commands.

The loop also bounds the size of replies, but never drops the reply to a write. All replicas weigh
each reply alike, and subtract it from the room of the entry. Once that room is used up, a relayed
batch ends, and its front sends the rest again. An entry goes on, but refuses the writes that would
return values.

A command's *declared function* is its definition in Python. `Steps` is a generator that yields
between two turns, and returns the reply. `rows.signalled` has the written keys for which tickets
wait, and `rows.noted` the tickets whose note has come. Both are served between two commands.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from dataclasses import dataclass
from functools import partial
from types import GeneratorType
from typing import Any

from eraft import features, limits
from eraft._impl import apply, reply_codec, resp
from eraft._impl import row_codec as codec
from eraft._shared import ticket_index
from eraft.errors import InvariantViolation
from eraft.shardkv import batches, fence, pubsub
from eraft.shardkv.command_table.specs import ALL_COMMANDS, spec_of
from eraft.shardkv.fiber import Steps, YieldTurn, in_slices
from eraft.shardkv.handlers import READS, WRITES
from eraft.shardkv.moves import bucket_transfer
from eraft.shardkv.ownership import Ownership
from eraft.shardkv.tickets.ticket_table import TicketTable
from eraft.shardkv.transactions import EXEC_VALUE
from eraft.shardkv.types.keyspace import Data, TurnOver
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows

_BUCKET_HIGH = layout.PREFIX_BYTES
_BUCKET_LOW = layout.PREFIX_BYTES + 1
UNKNOWN = resp.ReplyError(b"ERR unknown command in the log")
NO_ROOM = resp.ReplyError(b"TRYAGAIN The command was not executed, other replies are too large")
WEIGHED = frozenset((*WRITES, EXEC_VALUE))
"""The commands whose large replies take the room of an entry. Logs depend on it."""

_KEYED: dict[bytes, tuple[Callable[..., Any], int]] = {
    **{name: (it, ALL_COMMANDS[name].first_key) for name, it in (READS | WRITES).items()},
    b"_PUT": (bucket_transfer.put, 1),
    b"_DROP": (bucket_transfer.drop, 1),
    **dict.fromkeys(pubsub.LOGGED, (pubsub.publish, 1)),
}
"""The commands that are executed only where the bucket of their first key is served.

Each has its function, and the index of that key among its arguments. The index is 0 if it depends
on the other arguments. Reads are in the log if they ride, or belong to a transaction."""


@dataclass(frozen=True, slots=True)
class NotOwned:
    """The reply to a command that was not executed, because its bucket is not served here.

    The host routes the command again, or replaces the reply by a redirection.
    """

    bucket: int
    args: list[bytes]


class Entry:
    """The commands of an entry, or those within a command, and how far they are executed."""

    __slots__ = (
        *("begun", "cached_bytes", "index", "is_serving", "left_bytes", "offset", "payload"),
        *("name", "room_bytes", "served", "steps", "tag", "tickets", "too_large", "weighed"),
        *("epoch_of", "is_outermost", "weighs_all"),
    )

    def __init__(self, index: int, payload: bytes, served: bytearray, offset: int) -> None:
        self.index = index
        self.payload = payload
        self.served = served
        """1 for each bucket whose commands are executed."""
        self.offset = offset
        """Where the next command is in the payload."""
        self.is_outermost = False
        """Whether these are the commands of the log entry itself, not those within a command."""
        self.name = b""
        """The name of the last command that Python has begun."""
        self.room_bytes = self.left_bytes = limits.ENTRY_REPLY_BYTES
        """`room_bytes` is the weight that further replies may have. It is equal on all replicas,
        because it decides which commands are executed. `left_bytes` is the space for the values in
        replies. Only a replica that answers counts it, so it decides only what clients get."""
        self.weighed: Container[bytes] = ()
        """The names of the commands whose large replies reduce `room_bytes`."""
        self.weighs_all = False
        """Whether every reply reduces `room_bytes`. That is so in a relayed batch, whose replies
        have to fit one frame."""
        self.too_large: bytes = batches.REPLY_LOST
        """Within a command, the reply in place of a value beyond `left_bytes`. Only the writes of
        scripts, whose replies nobody reads, and the requests of older leaders get so far."""
        self.cached_bytes = limits.TOKEN_REPLIES_BYTES
        """Space left for values in replies that are kept with their tokens. Only entries of release
        fe358ae keep such replies from here, and all replicas have to make the same rows of them."""
        self.tag = b""
        """`View.tag`, for compiled code."""
        self.begun: tuple[int, list[Any] | None, Any] | None = None
        """How much of a transaction, a batch or `_TICKETS` compiled code has executed: see `Begun`
        in `eraft._pure.kv.apply`. Python takes it over in the same turn, and sets it to None. If it
        stayed, the next `_EXEC` would not compare its watched keys."""
        self.steps: Steps | None = None
        """The command before `offset`, or the serving of tickets behind it, while not done. The
        rows are `torn` exactly while the outermost entry has steps."""
        self.is_serving = False
        """Whether `steps` serve tickets, and so end without a reply."""
        self.tickets: ticket_index.TicketIndex | None = None
        """The tickets that are served after each command; None within a transaction."""
        self.epoch_of: Callable[[int], int] | None = None
        """`Ownership.epoch_of`, with which compiled code validates watched keys."""

    def enter(self, commands: bytes) -> tuple[Entry, list[Any] | None]:
        """Return the rest of the commands in an argument, and the replies to those before."""
        offset, replies, begun = self.begun or (0, None, None)
        self.begun = None
        inner = Entry(self.index, commands, self.served, offset)
        inner.begun = begun
        inner.epoch_of = self.epoch_of
        return inner, replies


class EntryExecutor:
    """The part of `ShardStateMachine` that runs for each command.

    The subclass fills `_others` with the commands that are not executed by their first key.
    """

    def __init__(self, rows: ReplicaRows, ownership: Ownership) -> None:
        self.rows = rows
        _, _, self.clock_ms = rows.applied()
        """The largest timestamp applied; the host saves it with the applied index."""
        self.not_owned: NotOwned | None = None
        """The last `NotOwned` reply of the last applied entry, None if it had none."""
        self.failed_at: list[int] = []
        """After an exception: the offset behind the command that has raised it, in the commands
        that contain it, and then the same for each command around it."""
        self._ownership = ownership
        self._open = ownership.open
        self._data = Data(rows)
        self.tickets = TicketTable(rows, ownership, self._data, self._execute_call)
        """The blocked commands."""
        self._entry = self._new_entry(0, b"")
        """The commands that are being executed. Between two calls, this is the outermost entry."""
        self._answers = False
        """Whether somebody waits for the replies to the present entry."""
        self._others: dict[bytes, Callable[[list[bytes]], Any]] = {}

    def _new_entry(self, index: int, payload: bytes) -> Entry:
        entry = Entry(index, payload, self._open, apply.COMMANDS_OFFSET)
        entry.tickets = self.tickets.index
        entry.is_outermost = True
        entry.weighed = WEIGHED
        entry.epoch_of = self._ownership.epoch_of
        return entry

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
    ) -> tuple[int, int, int, int]:
        """Execute entries as long as their commands have compiled handlers.

        `entries` are those from `index` on, as `EntryLog.slice` returns them. Return the index
        after the last one that is done, the size of those that are, the digest behind them, and the
        clock. If the next one has begun, `execute` goes on with it, and the rows are `partial`.
        """
        entry = self._entry
        # Compiled code needs an unused `Entry` to fill in. An unused one has the index 0.
        if entry.index:
            entry = self._entry = self._new_entry(0, b"")
        self.not_owned = None
        index, size_bytes, digest, self.clock_ms, expiry_ms = apply.apply_entries(
            self.rows, entry, index, entries, self.clock_ms, replies, work_bytes
        )
        if expiry_ms:
            self._data.expiries.expect(expiry_ms)
        # Compiled code has stopped within this entry, so Python takes it over.
        if entry.index == index:
            self._data.begin(index, self.clock_ms)
            self.rows.partial = True
            is_between_commands = not entry.begun or self._execute_next(replies)
            if is_between_commands and (self.rows.signalled or self.rows.noted):
                self._serve()
            self.rows.torn = entry.steps is not None
        return index, size_bytes, digest, self.clock_ms

    def begin(self, index: int, payload: bytes) -> None:
        """Begin the entry at `index`; call `execute` until the entry is done."""
        if self._entry.steps is not None:  # the rows would keep half of a command
            raise InvariantViolation(f"entries: {index} begins within entry {self._entry.index}")
        self.clock_ms = max(self.clock_ms, apply.timestamp(payload))
        self._data.begin(index, self.clock_ms)
        self.not_owned = None
        self._entry = self._new_entry(index, payload)

    def execute(self, replies: list[Any] | None, work_bytes: int) -> bool:
        """Execute commands of the entry that has begun; return whether all are done.

        This returns after `work_bytes` of work or a wait for the disk, however much of the entry is
        left. If it stops within a command or a transaction, the rows are `torn`. Each reply is a
        `resp` value or a `NotOwned`.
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

    def check_invariants(self) -> None:
        """Raise InvariantViolation if a command has left something to the next one. For tests."""
        entry = self._entry
        rows = self.rows
        if not entry.is_outermost or entry.begun is not None:
            raise self._broken("the turn has ended in the middle of a step")
        if rows.torn != (entry.steps is not None):
            raise self._broken(f"`torn` is {rows.torn}, but the steps are {entry.steps}")
        if rows.torn:
            if not rows.partial:
                raise self._broken("it counts as applied, but a command is not done")
            return
        if entry.is_serving or rows.signalled or rows.noted:
            raise self._broken("tickets are left to be served")
        if self._data.tag or self._data.budget.is_waived:
            raise self._broken("a batch has left its tag, or a transaction its unlimited budget")
        if rows.importing and not rows.partial:
            raise self._broken("the next entry would count as imported")
        self.tickets.check_invariants()

    def _broken(self, what: str) -> InvariantViolation:
        return InvariantViolation(f"entries: in or after entry {self._entry.index}: {what}")

    def _advance(self, replies: list[Any] | None, work_bytes: int) -> bool:
        """Execute commands of the entry, or of the transaction in it that is under way."""
        rows = self.rows
        entry = self._entry
        end = len(entry.payload)
        stop_bytes = rows.work_bytes + work_bytes
        if entry.steps is not None and not self._resume(entry.steps, replies):
            return False
        if (rows.signalled or rows.noted) and not self._serve():
            return False
        while entry.offset < end:
            start = entry.offset
            expiry_ms = apply.apply_fast_path(rows, entry, self.clock_ms, replies, work_bytes)
            if expiry_ms:
                self._data.expiries.expect(expiry_ms)
            # Python executes the next command, unless compiled code has stopped to have tickets
            # served.
            if not ((rows.signalled or rows.noted) and entry.tickets) or entry.begun:
                if entry.offset == end:
                    break
                # Compiled code may have read a large row in vain. The next turn could do the same.
                if rows.work_bytes >= stop_bytes and entry.offset > start and not entry.begun:
                    break
                if not self._execute_next(replies):
                    return False
            if (rows.signalled or rows.noted) and not self._serve():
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
        entry = self._entry
        self._answers = replies is not None
        is_full = entry.room_bytes <= 0 and self.rows.protocol >= features.WEIGHED_REPLIES
        # A relayed batch ends here, and its front sends the rest again.
        if is_full and entry.weighs_all:
            entry.offset = len(entry.payload)
            return True
        args, entry.offset = apply.read_command(entry.payload, entry.offset)
        entry.name = args[0]
        try:
            reply = NO_ROOM if is_full and returns_values(args) else self._execute(args)
        except Exception:
            self.failed_at.append(entry.offset)
            raise
        if type(reply) is GeneratorType:
            return self._resume(reply, replies)
        self._add_reply(reply, replies)
        return True

    def _serve(self) -> bool:
        """Between two commands, take notes and serve signalled keys; False if that goes on."""
        entry = self._entry
        if entry.tickets is None or entry.begun:
            return True
        entry.is_serving = True
        return self._resume(self.tickets.serve(), None)

    def _resume(self, steps: Steps, replies: list[Any] | None) -> bool:
        """Do the next step of a command; return whether that was the last one."""
        entry = self._entry
        self._answers = replies is not None
        try:
            next(steps)
        except StopIteration as end:
            if not entry.is_serving:
                self._add_reply(end.value, replies)
            entry.steps = None
            entry.is_serving = False
            return True
        except Exception:
            self.failed_at.append(entry.offset)
            raise
        entry.steps = steps
        return False

    def _add_reply(self, reply: Any, replies: list[Any] | None) -> None:
        """Charge a reply to both kinds of room of the entry, and append it to `replies`."""
        elements_bytes = self._data.replied_bytes
        self._data.replied_bytes = 0
        entry = self._entry
        if entry.weighs_all or entry.name in entry.weighed:
            size_bytes = reply_codec.weight(reply)
            if entry.weighs_all or size_bytes > limits.LARGE_REPLY_BYTES:
                entry.room_bytes -= size_bytes
        if replies is not None:
            if type(reply) is bytes or elements_bytes:
                entry.left_bytes -= len(reply) if type(reply) is bytes else elements_bytes
                if entry.left_bytes < 0 and not entry.is_outermost:
                    reply = entry.too_large
                elif entry.left_bytes < 0 and entry.name in READS:  # followers skip riding reads
                    reply = NO_ROOM
            replies.append(reply)
        self.rows.add_work(limits.COMMAND_WORK_BYTES)

    def _execute(self, args: list[bytes]) -> Any:
        keyed = _KEYED.get(args[0])
        if keyed is None:
            other = self._others.get(args[0])
            return UNKNOWN if other is None else other(args)
        function, key_index = keyed
        data = self._data
        row_key = codec.data_key(
            data.prefix, args[key_index] if key_index else spec_of(args).key_of(args)
        )
        bucket = row_key[_BUCKET_HIGH] << 8 | row_key[_BUCKET_LOW]
        is_open = self._entry.served[bucket]  # spares nearly every command a call
        # A fence stops the commands on keys, but not published messages.
        if not is_open and not (args[0] in pubsub.LOGGED and self._is_fenced(bucket)):
            return self._reject_unowned(bucket, args)
        if not self._answers and args[0] in READS:
            return None
        return execute_in_turns(function, data, args, row_key)

    def _is_fenced(self, bucket: int) -> bool:
        """Return whether a bucket is behind a fence that stops the present commands.

        The commands within `_REPLAY` and `_CHUNK` have a `served` of their own, and pass a fence.
        """
        return bucket in self._ownership.fenced and self._entry.served is self._open

    def _reject_unowned(self, bucket: int, args: list[bytes]) -> NotOwned | resp.ReplyError | None:
        """Return the reply to a command whose bucket is not open, otherwise None."""
        served = self._entry.served
        if served[bucket]:
            return None
        if self._is_fenced(bucket):
            return fence.LOADING
        rejected = NotOwned(bucket, args)
        if served is self._open:  # no client waits for the commands of a `_CHUNK`
            self.not_owned = rejected
        return rejected

    def _execute_within(self, inner: Entry, replies: list[Any] | None) -> Steps:
        """Execute the commands in an argument; return the space that is left for replies."""
        outer = self._entry
        inner.tag = self._data.tag
        while True:
            self._entry = inner
            done = self._advance(replies, limits.APPLY_WORK_BYTES)
            self._entry = outer
            if done:
                return inner.left_bytes
            yield

    def _execute_call(self, tag: bytes, command: bytes) -> Steps:
        """Execute the command of a ticket; return its reply."""
        replies: list[Any] = []
        data = self._data
        outer_tag, data.tag = data.tag, tag
        try:
            inner = Entry(self._entry.index, command, self._entry.served, 0)
            yield from self._execute_within(inner, replies)
        except Exception:
            # A ticket's command is not in the entry, so an operator cannot skip it. Drop its
            # offset, so that `failed_at` names the entry's command that has led to it.
            self.failed_at.clear()
            raise
        data.tag = outer_tag
        return replies[0]


def returns_values(args: list[bytes]) -> bool:
    """Return whether a command is a write whose reply can be large. Logs depend on it."""
    if args[0] not in WRITES:
        return args[0] == EXEC_VALUE
    spec = ALL_COMMANDS[args[0]]
    returns_string = spec.group == "string" and "access" in spec.key_uses[0]
    return spec.elements is not None or (returns_string and spec.copies_value(args))


def execute_in_turns(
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
