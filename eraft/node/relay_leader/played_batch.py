"""A batch that the leader executes on a write set, as one script of its group's queue.

The log gets the writes and the replies. A command whose writes have to be dropped ends the list:
the write set is of no use behind it.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

from eraft import limits
from eraft._impl import reply_codec, resp
from eraft.node.clients import leader_execution
from eraft.node.clients.authorization import check_permissions
from eraft.node.relay import relay_frames
from eraft.node.relay.relay_frames import SHA1_CHARS, Answer
from eraft.node.relay_leader import absent_keys
from eraft.node.relay_leader.callers import Callers
from eraft.node.relay_leader.checks import Checker
from eraft.node.relay_leader.logged_batch import LoggedBatch
from eraft.node.replica.proposals import Waiter
from eraft.node.replica.read_request import LoneRead, Read
from eraft.node.shards.script_calls import ScriptCalls, TooLong
from eraft.node.shards.script_queue import NO_WRITES, Outcome, Script, log_command
from eraft.scripting import Script as LuaScript
from eraft.shardkv import batches, idempotency, transactions
from eraft.shardkv.command_table.specs import CommandSpec, Kind
from eraft.shardkv.errors import REPLY_TOO_LARGE, Aborted, CommandError
from eraft.shardkv.permissions import Denied
from eraft.shardkv.types.keyspace import TurnOver
from eraft.shardkv.watching import Watched, has_absent_key
from eraft.shardkv.write_set import WriteSet

_KINDS: Final = (Kind.READ, Kind.WRITE, Kind.SCRIPT, Kind.KEYSPACE, Kind.PUBLISH)
_TOO_LARGE: Final = (
    b"the writes and the reply exceed %d bytes together" % limits.RELAY_REPLIES_BYTES
)


class _Later(Exception):
    """The command has not begun, and belongs to the next batch."""


class PlayedBatch(Script):
    """The admitted commands of a batch; `texts` are those of scripts that this node may lack."""

    def __init__(
        self, batch: LoggedBatch, commands: bytes, callers: Callers, texts: list[bytes]
    ) -> None:
        deadline_s = batch.turn.now_s + batch.turn.hold_s
        super().__init__(batch, self._judge, batch.bucket, deadline_s, None)
        self._batch = batch
        self._commands = list(transactions.split(commands))
        self._callers = callers
        self._caller = callers.of(None)
        self._scripts = batch.service.context.scripts
        self._texts = {LuaScript.sha1_of(text): text for text in texts}
        self.slack_bytes = limits.CACHED_ROW_BYTES  # the replies to a batch have to fit a frame

    @property
    def lacks_scripts(self) -> bool:
        """Whether the front has to send the texts of its scripts."""
        named = (it[2] for it in self._commands if it[0] == relay_frames.AS)
        return any(it not in self._texts for sha1s in named for it in self._uncached(sha1s))

    def _uncached(self, sha1s: bytes) -> list[bytes]:
        names = (sha1s[at : at + SHA1_CHARS] for at in range(0, len(sha1s), SHA1_CHARS))
        return [sha1 for sha1 in names if sha1 not in self._scripts.cache]

    def play(self, calls: ScriptCalls, data: WriteSet) -> Outcome:
        batch = self._batch
        if batches.known_answer(batch.shard.rows, batch.bucket, batch.id) is not None:
            return b"", batch.command(b""), False  # others would see effects that the log skips
        data.tag = batch.tag
        try:
            replies, writes, is_dropped = self._play_all(calls, data)
        finally:
            data.tag = b""
        kept = b"*%d\r\n%b" % (len(replies), b"".join(replies))
        # A later attempt is always logged, which shuts out the earlier ones.
        is_logged = bool(writes) or not batch.is_first
        return kept, batch.command(writes, kept) if is_logged else None, is_dropped

    def _play_all(self, total: ScriptCalls, data: WriteSet) -> tuple[list[bytes], bytes, bool]:
        """Return the replies, the writes, and whether the write set has further ones."""
        replies, writes, size_bytes = [], [], 0
        turn, budget = self._batch.turn, self._batch.turn.answer_budget
        epoch_of = self._batch.shard.state_machine.ownership.epoch_of
        calls, stop_bytes = total, data.work_bytes + limits.APPLY_WORK_BYTES
        for args in self._commands:
            try:
                reply, logged, is_dropped = self._play(args, calls, data, size_bytes)
            except (_Later, Aborted) as end:
                if calls is total and type(end) is TooLong:
                    raise
                data.restore_absences()
                is_dropped = True
                break
            finally:
                if calls is not total:
                    total.later_writes += calls.writes.count
                    total.work_bytes += calls.work_bytes
            budget.left_bytes -= limits.PART_WORK_BYTES
            replies.append(reply)
            writes.append(logged)
            size_bytes += len(reply) + len(logged)
            is_enough = size_bytes >= limits.RELAY_BATCH_BYTES or data.work_bytes >= stop_bytes
            if is_dropped or is_enough or self.is_long or turn.scripts_wait or budget.spent:
                break
            calls = ScriptCalls(data, self.bucket, epoch_of, self.judge)
        return replies, b"".join(writes), is_dropped

    def _play(
        self, args: list[bytes], calls: ScriptCalls, data: WriteSet, before_bytes: int
    ) -> tuple[bytes, bytes, bool]:
        """Return the reply to a command and its writes, both encoded, and whether it was aborted.

        Raises:
            Aborted: it may succeed as the first of a batch, or as a long script.
        """
        args, once = self._unwrap(args, data), None
        if args[0] == idempotency.ONCE:
            once, args = idempotency.Request(*args[1:4]), relay_frames.decode_command(args[-1])
            if (known := self._known_reply(once, data)) is not None:
                return known, b"", False
        if args[0] == transactions.EXEC and self._is_only_forgotten(args[2], calls, data):
            args = transactions.command(transactions.EXEC, args[1], args[3], None)
        calls.key = calls.tag = data.tag
        try:
            reply = leader_execution.run_request(self._caller, args, 0, calls)
            kept, logged = _encode(reply, calls.writes, once)
            if before_bytes + len(kept) + len(logged) > limits.RELAY_REPLIES_BYTES:
                raise Aborted(_TOO_LARGE if logged else REPLY_TOO_LARGE)
        except Aborted as end:
            if before_bytes or (type(end) is TooLong and not self.is_long):
                raise
            return *_encode(end.reply, NO_WRITES, once), True
        except CommandError as refusal:  # there is no such script, so its token stays new
            return reply_codec.encode(refusal.reply), b"", False
        shard = self._batch.shard
        if shard.refusal and (full := shard.refusal_of([transactions.EXEC, b"", b"", logged])):
            return reply_codec.encode(full), b"", True  # its token stays new
        return kept, logged, False

    def _is_only_forgotten(self, watched: bytes, calls: ScriptCalls, data: WriteSet) -> bool:
        """Return whether watched keys would count as changed, though they have not."""
        if not (has_absent_key(watched) and calls.changed(watched)):
            return False
        keys = Watched.decode(watched)
        return absent_keys.are_unchanged(self._batch.shard, data, self.bucket, keys)

    def _unwrap(self, args: list[bytes], data: WriteSet) -> list[bytes]:
        """Return the command in an `_AS`, once its user and its scripts are ready."""
        if args[0] != relay_frames.AS:
            self._caller = self._callers.of(None)
            return args
        _, user, sha1s, command = args
        for sha1 in self._uncached(sha1s):
            if sha1 not in self._texts or (self._batch.turn.scripts_wait and not self.is_long):
                raise _Later
            with suppress(CommandError):  # the command then lacks its script
                self._scripts.add(self._texts[sha1])
        self._caller, args = self._callers.of(user), relay_frames.decode_command(command)
        self._caller.session.database = self._batch.attempt[1]
        try:
            Checker(data.tag, _KINDS, data.work).check(args)
        except TurnOver:
            raise TooLong(leader_execution.TOO_MUCH_WORK) from None
        return args

    def _known_reply(self, once: idempotency.Request, data: WriteSet) -> bytes | None:
        """Return the encoded reply if the token is known; otherwise claim it for this entry."""
        if once.name in data.tokens:
            raise _Later
        state_machine = self._batch.shard.state_machine
        known = state_machine.tokens.find(once.name, state_machine.clock_ms)
        if known is not None:
            return reply_codec.encode(idempotency.answer(known, once.digest))
        data.tokens.add(once.name)
        return None

    def _judge(self, spec: CommandSpec, args: list[bytes]) -> Denied | None:
        return check_permissions(self._caller, b"lua", spec, args)

    def logged(self, reply: bytes) -> Waiter:
        return self._batch

    def settled(self, reply: bytes) -> Read:
        return _Unlogged(self._batch, reply)


def _encode(
    reply: Any, writes: resp.WriteBatch, once: idempotency.Request | None
) -> tuple[bytes, bytes]:
    if once is None:
        return reply_codec.encode(reply), writes.commands
    logged = log_command(writes, once.key, reply, once)
    return reply_codec.encode(reply), resp.encode([logged], 0, 1, 2)


class _Unlogged(LoneRead):
    """Answers a batch that has written nothing, if this node still leads the group."""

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
