"""The execution of one request on a write set, and the command that the log gets for it.

Only the leader runs a script, or a transaction that might meet a limit half-way. The changes go
into a write set, which is dropped if the request does meet a limit. Otherwise the writes are logged
in one of three internal commands:

- usually in an `_EXEC`, like a transaction;
- in an `_ONCE` together with the reply, if the request has an idempotency token;
- in a `_TAKE`, if the only write is a pop that takes a ticket.

If none of the writes has changed anything, as when a worker polls empty queues, they are left out.

`clients/cluster/script_commands.py` and `relay_leader/write_set_batch.py` call `execute` while the
group's `ScriptQueue` makes the next entry.

The arguments of these commands are `_EXEC key watched commands` and `_ONCE key token digest reply
command`. The digest is a checksum of the request, which reveals a token that is used for two
requests. A request that is too much for one turn raises `TooLong`, and runs again as a *long*
script, over several turns.
"""

from __future__ import annotations

from typing import Any, Final

from eraft import features, limits
from eraft._impl import apply, reply_codec
from eraft.jobs import libraries
from eraft.metaserver.cluster_settings import Redeliver
from eraft.node.execution.caller import Caller
from eraft.node.execution.invocation import SCRIPTS, Invocation
from eraft.node.execution.transaction_calls import AdmittedCalls, run_transaction
from eraft.node.session.slow_commands import note_slow
from eraft.node.shards.script_calls import ScriptCalls, TooLong
from eraft.node.shards.script_queue import Outcome, QueuedRequest, Retry
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv import idempotency, transactions
from eraft.shardkv.command_table.specs import spec_of
from eraft.shardkv.errors import Aborted, CommandError
from eraft.shardkv.tickets import takes
from eraft.shardkv.transactions import EXEC, EXEC_VALUE
from eraft.shardkv.write_set import WriteSet

_ONCE: Final = idempotency.ONCE
_TOO_LARGE: Final = b"the writes and the reply to keep exceed %d bytes together"


class WriteSetRequest:
    """An admitted script, `_EXEC` or single command.

    The caller passes an idempotency token either as `once`, or in an `_ONCE` around the command.
    """

    def __init__(
        self, caller: Caller, args: list[bytes], once: idempotency.Token | None = None
    ) -> None:
        self.caller = caller
        self.invocation: Invocation | None = None
        """The script that was last looked up, perhaps for an earlier request of the batch."""
        self._turn = caller.context.turn
        self._router = caller.context.router
        self._is_timed = not caller.front  # a front times the commands of its clients by itself
        self._began_s = self._turn.now_s
        self._scripts_s = 0.0
        """The CPU time of the request's scripts in its last run. The turn's clock does not show
        that time, because it stands still during a turn."""
        self.take(args, once)

    def take(self, args: list[bytes], once: idempotency.Token | None) -> None:
        """Reuse this object for another request. `invocation` stays, as batches repeat scripts."""
        if args[0] == _ONCE:
            once = idempotency.Token(*args[1:4])
            args = next(transactions.split(args[-1]))
        # An EXEC_VALUE is a transaction that replicas may refuse before it has any effect. A write
        # set can drop the effect of any transaction, so there the two forms are the same.
        elif args[0] == EXEC_VALUE:
            args = [EXEC, *args[1:]]
        self.args = args
        self.once = once
        self.ticket: tuple[int, int, int] | None = None
        """The node, the start and the serial number of a script's ticket, if it may take one."""

    def note_if_slow(self) -> None:
        """Add the request to the SLOWLOG if it has taken long. Called after its last run."""
        duration_s = max(self._turn.now_s - self._began_s, self._scripts_s)
        if duration_s >= self._turn.slow_s:
            note_slow(self._turn, duration_s, self.args, self.caller.session)

    def run(self, calls: ScriptCalls) -> Any:
        """Return the reply; Aborted at a limit, or CommandError if the script cannot begin."""
        left_s = calls.left_s
        reply = self._run(calls)
        self._scripts_s = left_s - calls.left_s
        if calls.bucket < 0 and not calls.writes.count:  # a dry run that needs no group
            self.note_if_slow()
        return reply

    def _run(self, calls: ScriptCalls) -> Any:
        caller = self.caller
        args = self.args
        calls.caller = caller
        calls.protocol = self._router.protocol
        if self.invocation is not None and self.invocation.take(args):
            return self.invocation.run(calls)
        if args[0] == EXEC:
            return run_transaction(caller, args[3], args[2], calls)
        if args[0] in SCRIPTS:
            self.invocation = Invocation(caller, SCRIPTS[args[0]], args)
            return self.invocation.run(calls)
        return AdmittedCalls(caller, calls)(args)

    def execute(
        self, shard: ShardReplica, script: QueuedRequest, calls: ScriptCalls, data: WriteSet
    ) -> Outcome:
        """Run the request, unless its token is known. `script` is its item in the group's queue.

        Raises:
            Retry: an earlier request of this entry has the same token.
            Aborted: the request has met a limit, but `script` may run it again with more room.
        """
        once = self.once
        fast = data.fast
        if self._is_timed:
            script.timed = self
        if once is not None:
            if once.name in data.tokens:
                raise Retry
            known = shard.state_machine.tokens.find(once.name, shard.clock_ms)
            if known is not None:
                return Outcome(script.encode(idempotency.answer(known, once.digest), None))
            data.tokens.add(once.name)
        try:
            changes = fast.count_changes()
            reply = self.run(calls)
            # The writes are kept or dropped together. Even a removal that has found nothing
            # matters: it shows a group with a full disk that the other writes are a worker's.
            has_effect = calls.has_events or fast.count_changes() != changes
            writes = calls.writes.commands if has_effect else b""
            if calls.origin and writes:
                writes = transactions.with_origin(writes, calls.origin)
            command = self._command(writes, calls.key, reply)
            is_dropped = False
            encoded = script.encode(reply, command)
            pop = self._pop(calls, reply) if self.ticket is not None and once is None else None
        except Aborted as end:  # a token is logged with the error, so a repetition fails too
            # Earlier requests of the batch have taken some of the room, or the request has not run
            # as a long script yet. So it may still succeed in another run.
            if script.used_bytes or (type(end) is TooLong and not script.is_long):
                raise
            self._note_stop(calls, end.reason)
            command = self._command(b"", calls.key, end.reply)
            is_dropped = True
            pop = None
            encoded = script.encode(end.reply, command)
        except CommandError as unknown:  # nothing has run, so the token stays unused
            return Outcome(script.encode(unknown.reply, None))
        may_refuse = shard.may_refuse(calls.bucket)
        if command and may_refuse and (refusal := self._refusal(shard, calls, command)):
            # Nothing is logged, so the token stays unused.
            return Outcome(script.encode(refusal, None), drops_writes=True)
        if pop is not None:
            return self._with_ticket(shard, calls, pop, encoded)
        return Outcome(encoded, command, is_dropped)

    def _note_stop(self, calls: ScriptCalls, reason: bytes) -> None:
        """Record an aborted script or transaction by its first key, for the node's reports."""
        args = self.args
        key = calls.key.removeprefix(calls.tag)
        if args[0] == EXEC:  # compiled handlers leave no key
            key = key or args[1].removeprefix(calls.tag)
        elif self.invocation is None or not self.invocation.take(args):
            return
        elif self.invocation.keys:
            key = self.invocation.keys[0]
        self.caller.context.stopped_scripts.note(self.caller.session.database, key, reason)

    def _refusal(
        self, shard: ShardReplica, calls: ScriptCalls, command: list[bytes]
    ) -> bytes | None:
        """Return the error if the leader refuses the request, otherwise None.

        A transaction without scripts has the urgency of its commands as sent. Its logged writes may
        look less urgent, because they lack a worker's DEL of an absent key.
        """
        args = self.args
        is_known = args[0] == EXEC and all(it[0] not in SCRIPTS for it in transactions.parts(args))
        request = args if is_known else command
        if self.caller.session.standalone:
            return shard.refusal_of_relayed(calls.bucket, request)
        return shard.refusal_of(request)

    def _pop(self, calls: ScriptCalls, reply: Any) -> list[bytes] | None:
        """Return the only write of a script that has run, if that is a pop which takes a ticket."""
        if calls.writes.count != 1:
            return None
        write = apply.read_command(calls.writes.commands, 0)[0]
        elements = takes.popped(write, calls.write_reply, reply)
        # Unless `redeliver` is `all`, only a pop from the schedule of a job library takes a ticket.
        is_any = self.caller.context.redeliver is Redeliver.ALL
        if not elements or not (
            is_any or libraries.are_scheduled(write[1].removeprefix(calls.tag), elements)
        ):
            return None
        if write[0] != takes.ZREMRANGEBYSCORE:
            return write
        # Check that the script has removed the member that it returns. It might return the members
        # that are left instead.
        read = [b"ZSCORE", write[1], elements[0]]
        is_known = calls.protocol >= features.SCHEDULE_TICKETS
        return write if is_known and calls.execute(spec_of(read), read) is None else None

    def _with_ticket(
        self, shard: ShardReplica, calls: ScriptCalls, pop: list[bytes], reply: bytes
    ) -> Outcome:
        """Return the outcome of a script that has popped, with a `_TAKE` for the log."""
        assert self.ticket is not None, "only a request with a ticket looks for a pop"
        owner = takes.Owner(calls.bucket, *self.ticket)
        session = shard.state_machine.tickets.records.session(owner.bucket, owner.node)
        # If the front has restarted, the `_TAKE` has effects that the write set does not show. With
        # a newer start, it also returns the elements of the front's last start. With an older
        # start, it pops nothing. So no further script may use this write set.
        return Outcome(reply, takes.command(owner, pop), owner.start != session.start)

    def _command(self, writes: bytes, key: bytes, reply: Any) -> list[bytes] | None:
        """Return the `_EXEC` or `_ONCE` for the log, if any; Aborted if no entry has room."""
        once = self.once
        if once is None:
            return [EXEC, key, b"", writes] if writes else None
        cached = reply_codec.encode(reply)
        limit_bytes = limits.TOKEN_REPLIES_BYTES
        if len(cached) > limit_bytes:
            raise Aborted(b"the reply exceeds %d bytes, the limit with a token" % limit_bytes)
        command = once.command([EXEC, once.key, b"", writes], cached)
        if sum(map(len, command)) > limits.ENTRY_COMMAND_BYTES:
            raise Aborted(_TOO_LARGE % limits.ENTRY_COMMAND_BYTES)
        return command
