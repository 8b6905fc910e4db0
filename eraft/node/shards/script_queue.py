"""Queue of scripts, which the leader runs while it makes the group's next entry.

A script runs on the rows that the entry finds, and the entry gets its writes. So all
earlier entries have to be applied: the next one waits for that as soon as there is a script.

Until then its writes are only in a write set, and its reply is known before anything is logged. So
a script can end without any effect. Transactions and requests with an idempotency token come here
too if they need that. One that is too much for a turn runs again: see `long_scripts.py`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, Final, Protocol, TypeAlias

from eraft import limits
from eraft._impl import apply, reply_codec, resp
from eraft.node.clients.cluster.shard_reads import SettledRead, ShardClient
from eraft.node.replica.proposals import Waiter
from eraft.node.replica.read_request import Read
from eraft.node.session.reply_queue import PendingReply
from eraft.node.shards.expensive_writes import ExpensiveWrites
from eraft.node.shards.script_calls import Judge, ScriptCalls, TooLong
from eraft.node.shards.shard_base import TICK, ShardBase, Unattended
from eraft.shardkv import idempotency, transactions
from eraft.shardkv.errors import Aborted, CommandError
from eraft.shardkv.idempotency import Request
from eraft.shardkv.write_set import WriteSet, new_write_set

Outcome: TypeAlias = "tuple[bytes, list[bytes] | None, bool]"
"""The encoded reply of a script, its command for the log, and whether its writes are dropped."""
NO_WRITES: Final = resp.WriteBatch(b"", 0)


class ScriptOrigin(Protocol):
    """The connection or the relayed batch that a script came from."""

    closed: bool

    def on_script_run(self) -> None:
        """Called when its script has run. Its next one may come into the same entry."""

    def route_held(self) -> None:
        """Route the command that is held again: this group cannot execute it."""

    def close_on_error(self, error: Exception) -> None:
        """End it because of an error in its script."""


class ScriptClient(ShardClient, ScriptOrigin, Protocol):
    """Such a connection."""

    def reserve(self, size_bytes: int) -> None:
        """Reserve room for the reply to a write that is admitted."""

    def open_held(self) -> PendingReply:
        """Return the pending reply of the command that is held."""


class Script:
    """Commands that wait for the write set of an entry."""

    def __init__(
        self,
        client: ScriptOrigin,
        judge: Judge,
        bucket: int,
        deadline_s: float,
        once: Request | None,
    ) -> None:
        self.client = client
        self.judge = judge
        self.bucket = bucket
        self.deadline_s = deadline_s
        """When it has waited for too long."""
        self.once = once
        """Its idempotency token, if it has one."""
        self.is_long = False
        """Whether it has proved too much for a turn."""
        self.rehearsed = False
        """Whether it has run once only to show how large it makes values."""
        self.slack_bytes = limits.CHEAP_WRITE_BYTES
        """By how much it may enlarge a value that admitted commands return."""

    def play(self, calls: ScriptCalls, data: WriteSet) -> Outcome:
        """Run it; TooLong if it has to run again as a long one."""
        raise NotImplementedError

    def unless_refused(self, expensive: ExpensiveWrites, outcome: Outcome) -> Outcome:
        """Return the outcome of `play`, or an error if the disks are too full for its writes."""
        return outcome

    def logged(self, reply: bytes) -> Waiter:
        """Return the waiter for its command in the log."""
        raise NotImplementedError

    def settled(self, reply: bytes) -> Read:
        """Return the read that answers it, as it has nothing for the log."""
        raise NotImplementedError


class ClientScript(Script):
    """A script that a client of this node wants to run."""

    client: ScriptClient
    run: Callable[[ScriptCalls], Any]
    """Returns its reply. Raises `Aborted`, or another CommandError if the script is unknown."""

    def play(self, calls: ScriptCalls, data: WriteSet) -> Outcome:
        command, is_dropped = None, True
        try:
            reply = self.run(calls)
            command, is_dropped = log_command(calls.writes, calls.key, reply, self.once), False
        except Aborted as end:  # it uses its token: a late copy must have no effect either
            if type(end) is TooLong and not self.is_long:
                raise
            reply, command = end.reply, log_command(NO_WRITES, calls.key, end.reply, self.once)
        except CommandError as refusal:  # the node lacks the script, so its token stays new
            reply = refusal.reply
        return self.encode(reply), command, is_dropped

    def unless_refused(self, expensive: ExpensiveWrites, outcome: Outcome) -> Outcome:
        command = outcome[1]
        if command and (refusal := expensive.refusal_of(command, of_script=True)):
            return self.encode(refusal), None, True  # its token stays new
        return outcome

    def encode(self, reply: Any) -> bytes:
        """Return a reply in the client's protocol."""
        client = self.client
        return resp.encode([reply], 0, 1, client.session.protocol)

    def logged(self, reply: bytes) -> Waiter:
        slot = self.client.open_held()
        self.client.reserve(len(reply))
        return slot if self.once else ScriptReply(slot, reply)

    def settled(self, reply: bytes) -> Read:
        return SettledRead(self.client, self.client.open_held(), reply)


class ScriptQueue:
    """The scripts of one group that wait for its next entry."""

    def __init__(self, shard: ShardBase, expensive: ExpensiveWrites) -> None:
        self._shard = shard
        self._expensive = expensive
        self.waiting: deque[Script] = deque()
        self.running = False
        """Whether scripts run for the next entry: their clients' next commands come behind it."""
        self.long: Script | None = None
        """The long script that has the next entry for itself."""

    def add(self, script: Script) -> None:
        """Queue a script; its connection resumes once it has run, or is routed again."""
        self.waiting.append(script)
        self._shard.turn.touch(self._shard)

    @property
    def ready(self) -> bool:
        """Whether the next entry may have scripts."""
        shard = self._shard
        is_applied = shard.applied == shard.entries.last_index
        return bool(self.waiting) and is_applied and self.long is None

    def take(self, batch: resp.WriteBatch, index: int, clock_ms: int) -> None:
        """Run scripts for the entry at `index`, and put their writes into `batch`.

        They see each other's writes, and run before all other commands of the entry. If a long
        script is next, `batch` stays empty, and the caller has to run `long`.
        """
        shard, turn = self._shard, self._shard.turn
        budget = turn.answer_budget
        data = new_write_set(shard.rows, index, clock_ms)
        names = data.tokens
        later: deque[Script] = deque()
        usable = True
        self.running = True
        while self.waiting:
            script = self.waiting.popleft()
            if script.client.closed:
                continue
            once = script.once
            known = once is not None and once.name in names
            has_room = not (batch.full or shard.batch_overfull or budget.spent or turn.scripts_wait)
            if known or not usable or not has_room or (script.is_long and batch.count):
                later.append(script)
            elif not shard.state_machine.ownership.served[script.bucket]:
                script.client.route_held()
            elif once is not None and self._answer_again(script, once):
                continue
            elif script.is_long:
                self.long, usable = script, False
            else:
                if once is not None:
                    names.add(once.name)
                usable = self._run(script, data, batch, index)
        self.waiting, self.running = later, False
        if later:
            turn.touch(shard)

    def _run(self, script: Script, data: WriteSet, batch: resp.WriteBatch, index: int) -> bool:
        """Run a script; return False if the write set has writes of it that are not logged."""
        epoch_of = self._shard.state_machine.ownership.epoch_of
        calls = ScriptCalls(data, script.bucket, epoch_of, script.judge)
        try:
            outcome = script.play(calls, data)
        except TooLong:
            self.run_again(script, data)
            script.is_long = True
            return False
        except Exception as error:
            script.client.close_on_error(error)
            return False  # a command may have left a part of its changes
        return self.conclude(script, calls, outcome, data, batch, index)

    def run_again(self, script: Script, data: WriteSet) -> None:
        """Drop a run of a script with its write set. The next one comes behind the write batch."""
        data.restore_absences()
        script.is_long = False
        self.waiting.appendleft(script)

    def conclude(
        self,
        script: Script,
        calls: ScriptCalls,
        outcome: Outcome,
        data: WriteSet,
        batch: resp.WriteBatch,
        index: int,
    ) -> bool:
        """Put the writes of a script that has run into `batch`; return as `_run` does."""
        shard, client = self._shard, script.client
        if shard.refusal is not None:
            outcome = script.unless_refused(self._expensive, outcome)
        reply, command, is_dropped = outcome
        writes = calls.writes.count + calls.later_writes
        work_bytes = calls.work_bytes + writes * limits.COMMAND_WORK_BYTES
        shard.turn.answer_budget.left_bytes -= limits.SCRIPT_WORK_BYTES + work_bytes + len(reply)
        if data.large and writes and (not is_dropped or (command and not script.once)):
            if self._overtakes_replies(script, data, index):
                self.run_again(script, data)
                return False
            for row_key in data.large:
                self._expensive.expect(row_key, data.size_of(row_key), index)
        if command is not None:
            batch.add(command)
            batch.enqueue(script.logged(reply))
        else:
            if data.expired_ms > shard.clock_ms and not batch.count:
                batch.add(TICK)  # so that the key is expired on all replicas, and for later leaders
                batch.enqueue(Unattended(1, shard.turn.now_s))
            # It may have seen the writes of others in this entry.
            self._settle(script, reply, index if batch.count else 0)
        client.on_script_run()
        return not (is_dropped and writes)

    def _overtakes_replies(self, script: Script, data: WriteSet, index: int) -> bool:
        """Return whether a script has to run again for the next entry, behind the present batch.

        It would make a value much larger than admission has expected for the replies in the write
        batch. From now on admission expects that size.
        """
        if script.rehearsed or not self._shard.batch.count:
            return False
        for row_key in data.large:
            size_bytes = data.size_of(row_key)
            if size_bytes > self._expensive.size_of_row(row_key) + script.slack_bytes:
                self._expensive.expect(row_key, size_bytes, index + 1)
                script.rehearsed = True
        return script.rehearsed

    def _answer_again(self, script: Script, once: Request) -> bool:
        """Answer with the cached reply if the script's token is known; return whether it is."""
        state_machine = self._shard.state_machine
        known = state_machine.tokens.find(once.name, state_machine.clock_ms)
        if known is None:
            return False
        assert isinstance(script, ClientScript), "a batch has no token of its own"
        reply = script.encode(idempotency.answer(known, once.digest))
        self._shard.turn.answer_budget.left_bytes -= len(reply)
        self._settle(script, reply, 0)
        script.client.on_write_taken()
        return True

    def _settle(self, script: Script, reply: bytes, index: int) -> None:
        """Answer without an entry, once the one at `index` is applied and this node still leads."""
        read = script.settled(reply)
        read.barrier = index
        self._shard.read(read)

    def route_again(self) -> None:
        """Have all scripts routed again, as this node does not lead the group any longer."""
        waiting, self.waiting = self.waiting, deque()
        for script in waiting:
            script.client.route_held()

    def expire(self, now_s: float) -> None:
        """Have scripts refused that have waited for too long."""
        while self.waiting and self.waiting[0].deadline_s <= now_s:
            self.waiting.popleft().client.route_held()


def log_command(
    writes: resp.WriteBatch, key: bytes, reply: Any, once: Request | None
) -> list[bytes] | None:
    """Return the command to log for a script that has run, None if there is none.

    Raises:
        Aborted: that is too large for an entry.
    """
    if once is not None:
        cached = reply_codec.encode(reply)
        if len(cached) > limits.TOKEN_REPLIES_BYTES:
            limit_bytes = limits.TOKEN_REPLIES_BYTES
            raise Aborted(b"the reply exceeds %d bytes, the limit with a token" % limit_bytes)
        command = once.command(transactions.of_script(writes.commands, once.key), cached)
    elif writes.count > 1:
        command = transactions.of_script(writes.commands, key)
    else:
        return apply.read_command(writes.commands, 0)[0] if writes.count else None
    if sum([len(arg) for arg in command]) > limits.ENTRY_COMMAND_BYTES:
        limit_bytes = limits.ENTRY_COMMAND_BYTES
        raise Aborted(b"the writes and the reply to keep exceed %d bytes together" % limit_bytes)
    return command


class ScriptReply:
    """Answers a script with its encoded reply, once its writes are applied."""

    def __init__(self, slot: PendingReply, reply: bytes) -> None:
        self.count = 1
        self.deadline_s = slot.deadline_s
        self.queue = slot.queue
        self.slot = slot
        self._reply = reply

    def resolve(self, replies: list[Any], start: int) -> None:
        """Answer with the script's reply; the replies to its writes are ignored."""
        self.slot.fill(self._reply)

    def fail(self, error: resp.ReplyError) -> None:
        """Take an error in place of them."""
        self.slot.fail(error)
