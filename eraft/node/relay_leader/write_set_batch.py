"""A relayed batch that the leader executes on a write set before it logs anything.

Replicas run no Lua, and cannot undo a part of a transaction. So if admission finds a script or an
unbounded transaction in a batch, `BatchServer` adds the whole batch to the group's `ScriptQueue`.
That calls `execute` as it makes the next entry, and the log gets only the writes and the replies.

An aborted command leaves changes in the write set that no other command may see. So the answer ends
there, and the front sends the remaining commands again.

A command may be wrapped as `_AS user sha1s [serial] command`. That names the user for whom it runs,
the scripts that it needs, and the serial number of the ticket that a script's pop takes.
"""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from eraft import limits
from eraft._impl import frames, reply_codec, resp
from eraft.errors import InvariantViolation
from eraft.node.admission.batch_checks import Checker
from eraft.node.execution import reading
from eraft.node.execution.caller import Caller
from eraft.node.execution.invocation import KEYS_AT, SCRIPTS
from eraft.node.execution.write_sets import WriteSetRequest
from eraft.node.relay import relay_frames
from eraft.node.relay.relay_frames import SHA1_CHARS, Answer
from eraft.node.relay_leader import absent_keys
from eraft.node.relay_leader.logged_batch import LoggedBatch
from eraft.node.replica.proposals import Waiter
from eraft.node.replica.read_request import LoneRead, Read
from eraft.node.scripts.script_broadcast import copy_of
from eraft.node.session.session import Session
from eraft.node.shards.script_calls import ScriptCalls, TooLong
from eraft.node.shards.script_queue import Outcome, QueuedRequest, Retry
from eraft.scripting import Script
from eraft.shardkv import batches, transactions
from eraft.shardkv.command_table.specs import Kind
from eraft.shardkv.errors import REPLY_TOO_LARGE, Aborted
from eraft.shardkv.tickets import takes
from eraft.shardkv.types.keyspace import TurnOver
from eraft.shardkv.watching import Watched, has_absent_key
from eraft.shardkv.write_set import WriteSet
from eraft.storage import overlay

_AS = relay_frames.AS
_EXEC = transactions.EXEC
_TAKE = takes.TAKE
_SERIAL_AT: Final = relay_frames.SERIAL_AT
_KINDS: Final = (Kind.READ, Kind.WRITE, Kind.SCRIPT, Kind.KEYSPACE, Kind.PUBLISH)
_PREFETCHED_BYTES: Final = 64 * limits.KIB  # rows are prefetched only for so much of a batch
_TOO_MUCH: Final = b"the transaction copies too much at once (%d bytes)"
_TOO_LARGE: Final = (
    b"the writes and the reply exceed %d bytes together" % limits.RELAY_REPLIES_BYTES
)


class WriteSetBatch(QueuedRequest):
    """The admitted commands of a batch; `texts` are those of scripts that this node may lack."""

    def __init__(self, batch: LoggedBatch, commands: list[list[bytes]], texts: list[bytes]) -> None:
        context = batch.context
        now_s = batch.turn.now_s
        super().__init__(batch, batch.bucket, now_s + batch.turn.hold_s)
        self._batch = batch
        self._commands = commands
        session = Session(0, "relay:0", "relay:0", now_s, database=batch.database, standalone=True)
        self._named = {it[2] for it in self._commands if it[0] == _AS}
        """The distinct `sha1s` of the commands: the joined SHA1s of scripts that the front has."""
        share = partial(_share_script, batch, bytearray().join(self._named))
        self._caller = Caller(context.server, context.monitors, session, batch.front, share)
        self._user: bytes | None = None
        """The name of the user for whom `_caller` acts at present."""
        self._scripts = context.server.scripts
        self._cache = context.server.scripts.cache
        self._texts = {Script.sha1_of(text): text for text in texts}

    @property
    def lacks_scripts(self) -> bool:
        """Whether the front has to send the texts of its scripts."""
        return any(it not in self._texts for sha1s in self._named for it in self._uncached(sha1s))

    def _uncached(self, sha1s: bytes) -> list[bytes]:
        if sha1s in self._cache:  # most commands have one script
            return []
        names = [sha1s[at : at + SHA1_CHARS] for at in range(0, len(sha1s), SHA1_CHARS)]
        return [sha1 for sha1 in names if sha1 not in self._cache]

    def row_keys(self) -> list[bytes]:
        commands = []
        left_bytes = _PREFETCHED_BYTES
        for args in self._commands:
            is_wrapped = args[0] == _AS
            commands.append(relay_frames.decode_command(args[-1]) if is_wrapped else args)
            if (left_bytes := left_bytes - sum(map(len, args))) < 0:
                break
        try:
            return reading.row_keys(self._batch.shard, commands, self._batch.tag)
        except InvariantViolation:  # the command in an `_AS` is checked only before it runs
            return []

    def execute(self, calls: ScriptCalls, data: WriteSet) -> Outcome:
        batch = self._batch
        if batches.known_answer(batch.shard.rows, batch.bucket, batch.id) is not None:
            # The log skips a repeat. If it ran, later scripts would see writes that never happen.
            return Outcome(b"", batch.command(b""))
        data.tag = batch.tag
        try:
            replies, writes, is_dropped = self._execute_all(calls, data)
        finally:
            data.tag = b""
        kept = b"*%d\r\n%b" % (len(replies), b"".join(replies))
        # A later attempt is logged even without writes, so that no earlier one can take effect.
        is_logged = bool(writes) or not batch.is_first
        return Outcome(kept, batch.command(writes, kept) if is_logged else None, is_dropped)

    def _execute_all(self, calls: ScriptCalls, data: WriteSet) -> tuple[list[bytes], bytes, bool]:
        """Run commands until a limit of size or work is reached.

        Return their replies, their writes, and whether the write set also has changes that are not
        to be logged.
        """
        replies: list[bytes] = []
        writes: list[bytes] = []
        self.used_bytes = 0
        self.earlier_writes = 0
        self.earlier_work_bytes = 0
        shard = self._batch.shard
        turn = self._batch.turn
        budget = self._batch.turn.answer_budget
        rows = data.rows
        request = WriteSetRequest(self._caller, self._commands[0])
        stop_bytes = overlay.work_of(rows) + limits.APPLY_WORK_BYTES
        self._user = None
        for args in self._commands:
            try:
                self._prepare(request, args, calls, data)
                outcome = request.execute(shard, self, calls, data)
                if self.earlier_writes and data.cleared:
                    raise Retry  # a flush begins its own batch, so an archive can be cut before it
            except (Retry, Aborted) as end:
                # The queue may run the first command again as a long one. In all other cases the
                # answer ends here, and the front sends this command again.
                if not replies and type(end) is TooLong:
                    raise
                data.restore_absences()
                is_dropped = True
                break
            budget.left_bytes -= limits.PART_WORK_BYTES
            reply = outcome.reply
            is_dropped = outcome.drops_writes
            # The script's pop has filled a ticket, which the front has to know.
            if outcome.command is not None and outcome.command[0] == _TAKE:
                reply = relay_frames.with_ticket(reply)
            replies.append(reply)
            writes.append(_in_batch(outcome.command, self._batch.tag, bool(rows.signalled)))
            self.used_bytes += len(reply) + len(writes[-1])
            is_large = self.used_bytes >= limits.RELAY_BATCH_BYTES
            is_enough = is_large or overlay.work_of(rows) >= stop_bytes
            # `scripts_wait` says that scripts have used up their CPU time of this turn.
            if is_dropped or is_enough or self.is_long or turn.scripts_wait or budget.spent:
                break
            # Later commands must see the effect of the tickets that this one has woken. `serve`
            # returns False if that is too much work.
            if len(replies) == len(self._commands) or (rows.signalled and not data.serve()):
                break
            self.earlier_writes += calls.writes.count
            self.earlier_work_bytes += calls.work_bytes
            calls.begin(self.bucket)
        return replies, b"".join(writes), is_dropped

    def _prepare(
        self, request: WriteSetRequest, args: list[bytes], calls: ScriptCalls, data: WriteSet
    ) -> None:
        """Set `request` and `calls` up for the next command. Reusing them saves allocations."""
        request.take(self._unwrap(args, data), None)
        # Only the `_AS` of a script that may take a ticket has a serial number.
        if len(args) == _SERIAL_AT + 2 and args[0] == _AS:
            request.ticket = self._batch.front, self._batch.start, int(args[_SERIAL_AT])
        args = request.args
        tag = self._batch.tag
        calls.key = calls.tag = tag
        # The log proves that the watched keys are unchanged, so the transaction runs without them.
        if args[0] == _EXEC and self._is_only_forgotten(args[2], calls, data):
            request.args = transactions.command(_EXEC, args[1], args[3], None)

    def encode(self, reply: Any, command: list[bytes] | None) -> bytes:
        encoded = reply_codec.encode(reply)
        # The last two arguments of a logged command are its kept reply and its writes.
        command_bytes = len(command[-1]) + len(command[-2]) if command else 0
        if self.used_bytes + len(encoded) + command_bytes > limits.RELAY_REPLIES_BYTES:
            raise Aborted(_TOO_LARGE if command else REPLY_TOO_LARGE)
        return encoded

    def _is_only_forgotten(self, watched: bytes, calls: ScriptCalls, data: WriteSet) -> bool:
        """Return whether watched keys count as changed only because of a failover or a move.

        A new leader cannot tell from its rows whether an absent key has existed since the WATCH.
        `absent_keys.py` asks the log instead.
        """
        if not (has_absent_key(watched) and calls.changed(watched)):
            return False
        keys = Watched.decode(watched)
        return absent_keys.are_unchanged(self._batch.shard, data, self.bucket, keys)

    def _unwrap(self, args: list[bytes], data: WriteSet) -> list[bytes]:
        """Return the command in an `_AS`, after loading its scripts and switching to its user."""
        if args[0] != _AS:
            return args
        user = args[1]
        sha1s = args[2]
        command = args[-1]
        for sha1 in self._uncached(sha1s):
            # Compiling a script counts towards the turn's CPU time for scripts.
            if sha1 not in self._texts or (self._batch.turn.scripts_wait and not self.is_long):
                raise Retry
            self._scripts.try_add(self._texts[sha1])
        if user != self._user:
            accounts = self._batch.context.server.authenticator.accounts
            self._user = user
            self._caller.session.account = accounts.get(user)
        args = relay_frames.decode_command(command)
        try:
            if args[0] not in SCRIPTS or len(args) < KEYS_AT:  # a script's calls are checked later
                Checker(data.tag, _KINDS, data.work).check(args)
        except TurnOver:
            raise TooLong(_TOO_MUCH % limits.TRANSACTION_WORK_BYTES) from None
        return args

    def logged(self, reply: bytes) -> Waiter:
        """Return the waiter for a batch that goes into the log."""
        return self._batch

    def settled(self, reply: bytes) -> Read:
        """Return the read that answers a batch which needs no entry."""
        return _Unlogged(self._batch, reply)


def _share_script(batch: LoggedBatch, known: bytearray, script: Script) -> None:
    """Send the front a script that it lacks, so that it can give the text to the next leader."""
    if script.sha1 not in known and batch.front != batch.context.server.router.node_id:
        known += script.sha1
        batch.context.relays.channel.send(batch.front, frames.SCRIPTS, copy_of(script.source))


def _in_batch(command: list[bytes] | None, tag: bytes, wakes_ticket: bool) -> bytes:
    """Encode the log command of one request as a part of `_BATCH`.

    A batch is atomic, so the `_EXEC` around the writes is left out. It stays if they wake a ticket,
    because replicas serve tickets between the commands of a batch.
    """
    if command is None:
        return b""
    if command[0] == _EXEC:
        if not wakes_ticket:
            return command[-1]
        command = transactions.command(_EXEC, tag, command[-1], None)
    return resp.encode_command(command)


class _Unlogged(LoneRead):
    """The read that answers a batch without writes, once a majority has confirmed the leader."""

    def __init__(self, batch: LoggedBatch, replies: bytes) -> None:
        super().__init__(batch.turn)
        self._batch = batch
        self._replies = replies

    def serve(self, _: object) -> bool:
        self._batch.answer(Answer.UNLOGGED, self._replies)
        return True

    def reroute(self) -> None:
        self._batch.answer(Answer.AGAIN)

    expire = reroute

    def close_on_error(self, error: Exception) -> None:
        self._batch.close_on_error(error)
