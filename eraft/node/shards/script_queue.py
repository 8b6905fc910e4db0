"""Queue of scripts, which the leader runs while it makes the group's next entry.

A script has to see exactly the rows that its entry will find, because the entry gets only the
script's writes. So all earlier entries have to be applied first. As soon as a script waits here,
the next entry waits for that. `Proposing` then calls `take`.

A script writes only to a write set, and its reply is known before anything is logged. So a script
can end without any effect. Transactions and requests with an idempotency token come here too if
they need that. A request that is too much for a turn runs again: see `long_scripts.py`.

Each transport has its own `QueuedRequest`: one script of a connection in
`clients/cluster/script_commands.py`, and a whole relayed batch in
`relay_leader/write_set_batch.py`.

A *long* script is such a second run, which takes several turns. `Turn.scripts_wait` is true once
scripts have used up their CPU time for the turn.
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

# Each script counts as this much work, besides that of its commands.
SCRIPT_WORK_BYTES = 64 * limits.KIB


class Outcome:
    """The result of a request on a write set: its encoded reply, and its command for the log."""

    def __init__(
        self, reply: bytes, command: list[bytes] | None = None, drops_writes: bool = False
    ) -> None:
        self.reply = reply
        self.command = command
        self.drops_writes = drops_writes
        """Whether the write set may have writes that are not logged."""


class Retry(Exception):
    """A request has not begun, and has to wait for the next entry."""


class ScriptOrigin(Protocol):
    """The origin of a script: its connection, or its relayed batch."""

    closed: bool

    def on_script_run(self) -> None:
        """Called when the script has run. The origin's next script may join the same entry."""

    def route_held(self) -> None:
        """Route the command that is held again: this group cannot execute it."""

    def close_on_error(self, error: Exception) -> None:
        """End the origin because of an error in its script."""


class Timed(Protocol):
    """A request of one of this node's own clients, which may belong in the SLOWLOG."""

    def note_if_slow(self) -> None:
        """Add the request to the SLOWLOG if it has taken long."""


class QueuedRequest:
    """An item of the queue: one request, or a batch of requests from the same origin."""

    def __init__(self, client: ScriptOrigin, bucket: int, deadline_s: float) -> None:
        self.client = client
        self.bucket = bucket
        self.deadline_s = deadline_s
        """When the item has waited for too long."""
        self.used_bytes = 0
        """In a batch: the size of the writes and replies of the requests before the present one."""
        self.earlier_writes = self.earlier_work_bytes = 0
        """How many writes those requests have made, and their `ScriptCalls.work_bytes`."""
        self.is_long = False
        """Whether the item has proved to be too much for a turn."""
        self.timed: Timed | None = None
        """The request once it has run; None if a front has relayed it, and times it by itself."""

    @property
    def script(self) -> bytes:
        """The script's SHA1, text or name, for overtaking. A batch has none: its front sorts it."""
        return b""

    def execute(self, calls: ScriptCalls, data: WriteSet) -> Outcome:
        """Run the item; raise TooLong if it has to run again as a long script."""
        raise NotImplementedError

    def row_keys(self) -> list[bytes]:
        """Return the keys of the rows that its requests are known to read."""
        raise NotImplementedError

    def encode(self, reply: Any, command: list[bytes] | None) -> bytes:
        """Return a reply for the origin; Aborted if it is too large beside this log command."""
        raise NotImplementedError

    def logged(self, reply: bytes) -> Waiter:
        """Return the waiter for the item's command in the log."""
        raise NotImplementedError

    def settled(self, reply: bytes) -> Read:
        """Return the read that answers the item when it has nothing for the log."""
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
        """Whether scripts are running for the next entry. Commands that their clients send
        meanwhile come behind them in that entry."""
        self.runs = 0
        """How often scripts have run for an entry."""
        self.long: QueuedRequest | None = None
        """The long script that has the next entry for itself."""
        self.timed: dict[Waiter, Timed] = {}
        """By their waiters: the requests whose writes are in the next entry to be applied."""

    def add(self, script: QueuedRequest) -> None:
        """Queue a script; its connection resumes once it has run, or is routed again."""
        shard = self._shard
        # While reads have to wait for the disk, threads fetch the script's rows first.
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
        """End the wait of all parked scripts. Each tick calls this, as a prefetch may hang."""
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
        shard = self._shard
        turn = self._shard.turn
        budget = turn.answer_budget
        # Do not make a write set in vain: it costs as much as a script.
        if budget.spent or turn.scripts_wait:
            turn.touch(shard)
            return
        data = new_write_set(shard.rows, index, clock_ms)
        calls = ScriptCalls(data, -1, shard.ownership.epoch_of)
        later: deque[QueuedRequest] = deque()
        overtaken = self._take_overtaken() if self._has_backlog else []
        # Whether further scripts may run on this write set.
        usable = True
        last = None
        done = 0
        self.running = True
        self.runs = self.runs + 1
        while self.waiting:
            script = self.waiting.popleft()
            if script.client.closed:
                continue
            has_room = not (batch.full or shard.batch_overfull or budget.spent or turn.scripts_wait)
            # `serve` lets the blocked commands take what the last script has pushed, as they will
            # on the replicas. It returns False if that is too much for this write set.
            if not (usable and has_room and data.serve()) or (script.is_long and batch.count):
                later.append(script)
            # The bucket has moved away, or is fenced for a restore.
            elif not shard.ownership.open[script.bucket]:
                script.client.route_held()
            elif script.is_long:
                self.long = script
                usable = False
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
        self.waiting = later
        self.running = False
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
        """Drop a script's run and its write set. It runs again behind the waiting write batch."""
        # The dropped run must not count as a change of the absent keys that its transaction
        # watches.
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
        """Put the writes of a script that has run into `batch`, or answer it like a read.

        Return False if the write set has writes of the script that are not logged. No further
        script may use that write set.
        """
        shard = self._shard
        client = script.client
        reply = outcome.reply
        command = outcome.command
        is_dropped = outcome.drops_writes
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
            # The costs of later writes depend on these large values, which the rows do not show
            # yet.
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
                # The script has seen a key as expired. An entry with a later time makes sure that
                # the key is expired on all replicas, and for later leaders.
                batch.add(TICK)
                batch.enqueue(NoReply(1, shard.turn.now_s))
            read = script.settled(reply)
            # The script may have seen the writes of earlier scripts in this entry.
            read.barrier = index if batch.count else 0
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
