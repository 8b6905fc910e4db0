"""Queue of scripts, which the leader runs while it makes the group's next entry.

A script runs on the rows that the entry finds, and the entry gets its writes. So all
earlier entries have to be applied: the next one waits for that as soon as there is a script.

Until then its writes are only in a write set, and its reply is known before anything is logged. So
a script can end without any effect. Transactions and requests with an idempotency token come here
too if they need that. One that is too much for a turn runs again: see `long_scripts.py`.
"""

from __future__ import annotations

from collections import deque
from functools import partial
from operator import attrgetter
from typing import Any, Protocol

from eraft import limits
from eraft._impl import resp
from eraft.node.admission.expensive_writes import ExpensiveWrites
from eraft.node.replica.proposals import Waiter
from eraft.node.replica.read_request import Read
from eraft.node.shards.overtaking import Overtaking
from eraft.node.shards.script_calls import ScriptCalls, TooLong
from eraft.node.shards.shard_base import TICK, NoReply, ShardBase
from eraft.shardkv import idempotency
from eraft.shardkv.write_set import WriteSet, new_write_set

SCRIPT_WORK_BYTES = 64 * limits.KIB  # cost of a script, without that of its commands


class Outcome:
    """The result of a request on a write set: its encoded reply, and its command for the log."""

    def __init__(
        self, reply: bytes, command: list[bytes] | None = None, drops_writes: bool = False
    ) -> None:
        self.reply, self.command = reply, command
        self.drops_writes = drops_writes
        """Whether the write set may have writes that are not logged."""


class Retry(Exception):
    """A request has not begun, and has to wait for the next entry."""


class ScriptOrigin(Protocol):
    """The connection or the relayed batch that a script came from."""

    closed: bool

    def on_script_run(self) -> None:
        """Called when its script has run. Its next one may come into the same entry."""

    def route_held(self) -> None:
        """Route the command that is held again: this group cannot execute it."""

    def close_on_error(self, error: Exception) -> None:
        """End it because of an error in its script."""


class Timed(Protocol):
    """The request of a client of this node."""

    def note_if_slow(self) -> None:
        """Add it to the SLOWLOG if it has taken long."""


class QueuedRequest:
    """Requests of one origin that wait for the write set of an entry."""

    def __init__(self, client: ScriptOrigin, bucket: int, deadline_s: float) -> None:
        self.client = client
        self.bucket = bucket
        self.deadline_s = deadline_s
        """When it has waited for too long."""
        self.used_bytes = 0
        """The size of the writes and replies of its requests before the present one."""
        self.earlier_writes = self.earlier_work_bytes = 0
        """How many writes these have made, and their `ScriptCalls.work_bytes`."""
        self.is_long = False
        """Whether it has proved too much for a turn."""
        self.timed: Timed | None = None
        """Its request once that has run, unless a front has relayed it."""

    @property
    def script(self) -> bytes:
        """Its script's SHA1, text or name. A relayed batch has none: its front sets the order."""
        return b""

    def execute(self, calls: ScriptCalls, data: WriteSet) -> Outcome:
        """Run it; TooLong if it has to run again as a long one."""
        raise NotImplementedError

    def row_keys(self) -> list[bytes]:
        """Return the keys of the rows that its requests are known to read."""
        raise NotImplementedError

    def encode(self, reply: Any, command: list[bytes] | None) -> bytes:
        """Return a reply for the origin; Aborted if it is too large beside this log command."""
        raise NotImplementedError

    def logged(self, reply: bytes) -> Waiter:
        """Return the waiter for its command in the log."""
        raise NotImplementedError

    def settled(self, reply: bytes) -> Read:
        """Return the read that answers it, as it has nothing for the log."""
        raise NotImplementedError


class ScriptQueue:
    """The scripts of one group that wait for its next entry."""

    def __init__(self, shard: ShardBase, expensive: ExpensiveWrites) -> None:
        self._shard = shard
        self._expensive = expensive
        self.waiting: deque[QueuedRequest] = deque()
        self._parked: dict[QueuedRequest, None] = {}
        """The scripts that wait until their rows are prefetched."""
        self._overtaking = Overtaking[QueuedRequest](attrgetter("script"), attrgetter("client"))
        self._has_backlog = False
        """Whether the last entry has left scripts waiting. If not, none has to be overtaken."""
        self.running = False
        """Whether scripts run for the next entry: their clients' next commands come behind it."""
        self.runs = 0
        """How often scripts have run for an entry."""
        self.long: QueuedRequest | None = None
        """The long script that has the next entry for itself."""
        self.timed: dict[Waiter, Timed] = {}
        """By their waiters: the requests whose writes are in the next entry to be applied."""

    def add(self, script: QueuedRequest) -> None:
        """Queue a script; its connection resumes once it has run, or is routed again."""
        shard = self._shard
        if shard.read_times.slow:
            is_parked = partial(self._parked.__contains__, script)
            if shard.prefetch(script.row_keys(), is_parked, partial(self._unpark, script)):
                self._parked[script] = None
                return
        self.waiting.append(script)
        shard.turn.touch(shard)

    def _unpark(self, script: QueuedRequest) -> None:
        del self._parked[script]
        self.waiting.append(script)
        self._shard.turn.touch(self._shard)

    def end_prefetches(self) -> None:
        """Let no script wait for its rows any longer. Each tick does so, as threads may hang."""
        for script in list(self._parked):
            self._unpark(script)

    @property
    def ready(self) -> bool:
        """Whether the next entry may have scripts."""
        shard = self._shard
        is_applied = shard.applying.applied == shard.entries.last_index
        return bool(self.waiting) and is_applied and self.long is None

    def take(self, batch: resp.WriteBatch, index: int, clock_ms: int) -> None:
        """Run scripts for the entry at `index`, and put their writes into `batch`.

        They see each other's writes, and run before all other commands of the entry. If a long
        script is next, `batch` stays empty, and the caller has to run `long`.
        """
        shard, turn = self._shard, self._shard.turn
        budget = turn.answer_budget
        if budget.spent or turn.scripts_wait:  # a write set costs as much as a script
            turn.touch(shard)
            return
        data = new_write_set(shard.rows, index, clock_ms)
        calls = ScriptCalls(data, -1, shard.ownership.epoch_of)
        later: deque[QueuedRequest] = deque()
        overtaken = self._take_overtaken() if self._has_backlog else []
        usable = True
        last = None
        done = 0
        self.running, self.runs = True, self.runs + 1
        while self.waiting:
            script = self.waiting.popleft()
            if script.client.closed:
                continue
            has_room = not (batch.full or shard.batch_overfull or budget.spent or turn.scripts_wait)
            if not (usable and has_room and data.serve()) or (script.is_long and batch.count):
                later.append(script)
            elif not shard.ownership.open[script.bucket]:
                script.client.route_held()
            elif script.is_long:
                self.long, usable = script, False
            else:
                last = script
                done += 1
                try:
                    usable = self._run(script, calls, data, batch, index)
                except Retry:
                    later.append(script)
        if later and last is not None:
            self._overtaking.on_cut(last, done, len(later))
        if overtaken:
            later.extendleft(reversed(overtaken))
        self.waiting, self.running = later, False
        self._has_backlog = bool(later)
        if later:
            turn.touch(shard)

    def _take_overtaken(self) -> list[QueuedRequest]:
        """Remove and return the slow scripts, if it is the turn of the short ones."""
        short, overtaken = self._overtaking.split([*self.waiting])
        self.waiting = deque(short)
        return overtaken

    def _run(
        self,
        script: QueuedRequest,
        calls: ScriptCalls,
        data: WriteSet,
        batch: resp.WriteBatch,
        index: int,
    ) -> bool:
        """Run a script; return False if the write set has writes of it that are not logged."""
        calls.begin(script.bucket)
        try:
            outcome = script.execute(calls, data)
        except Retry:
            raise
        except TooLong:
            self.run_again(script, data)
            script.is_long = True
            return False
        except Exception as error:
            script.client.close_on_error(error)
            return False  # a command may have left a part of its changes
        return self.conclude(script, calls, outcome, data, batch, index)

    def run_again(self, script: QueuedRequest, data: WriteSet) -> None:
        """Drop a run of a script with its write set. The next one comes behind the write batch."""
        data.restore_absences()
        script.is_long = False
        self.waiting.appendleft(script)

    def conclude(
        self,
        script: QueuedRequest,
        calls: ScriptCalls,
        outcome: Outcome,
        data: WriteSet,
        batch: resp.WriteBatch,
        index: int,
    ) -> bool:
        """Put the writes of a script that has run into `batch`; return as `_run` does."""
        shard, client = self._shard, script.client
        reply, command, is_dropped = outcome.reply, outcome.command, outcome.drops_writes
        writes = script.earlier_writes + calls.writes.count
        work_bytes = script.earlier_work_bytes + calls.work_bytes
        work_bytes += writes * limits.COMMAND_WORK_BYTES
        shard.turn.answer_budget.left_bytes -= SCRIPT_WORK_BYTES + work_bytes + len(reply)
        if (
            data.large
            and writes
            and command
            and not (is_dropped and command[0] == idempotency.ONCE)
        ):
            for row_key in data.large:
                self._expensive.expect(row_key, data.size_of(row_key), index)
        if command is not None:
            batch.add(command)
            waiter = script.logged(reply)
            batch.enqueue(waiter)
            if script.timed is not None:
                self.timed[waiter] = script.timed
        else:
            if script.timed is not None:
                script.timed.note_if_slow()
            if data.expired_ms > shard.clock_ms and not batch.count:
                batch.add(TICK)  # so that the key is expired on all replicas, and for later leaders
                batch.enqueue(NoReply(1, shard.turn.now_s))
            read = script.settled(reply)
            read.barrier = index if batch.count else 0  # it may have seen writes of this entry
            shard.read(read)
        client.on_script_run()
        return not (is_dropped and writes)

    def on_answered(self) -> None:
        """Called when the entry with the writes of the `timed` requests is applied."""
        for request in self.timed.values():
            request.note_if_slow()
        self.timed.clear()

    def route_again(self) -> None:
        """Have all scripts routed again, as this node does not lead the group any longer."""
        self.end_prefetches()
        self.timed.clear()
        waiting, self.waiting = self.waiting, deque()
        for script in waiting:
            script.client.route_held()

    def expire(self, now_s: float) -> None:
        """Have scripts refused that have waited for too long."""
        while self.waiting and self.waiting[0].deadline_s <= now_s:
            self.waiting.popleft().client.route_held()
