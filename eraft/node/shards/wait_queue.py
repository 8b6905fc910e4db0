"""Queue of the blocking commands that wait at the leader of a group.

The queue is in the leader's memory alone, and removes no element. It wakes a waiter when its
command would get something; the waiter then sends the command through the log. So a wake is only a
hint: one too many costs a command that gets nothing, and a missing one is made up for at a tick.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Protocol

from eraft import limits
from eraft._impl import resp, tree
from eraft._impl import row_codec as codec
from eraft.node.replica.read_request import LoneRead
from eraft.node.shards.shard_base import ShardBase
from eraft.shardkv import internal_errors
from eraft.shardkv.errors import INT64_MAX, CommandError
from eraft.shardkv.types.keyspace import View
from eraft.shardkv.waits import BlockingRequest, Condition, Unblocked

WAKE_TICKS = 2  # for which an element is left to a woken client; then the next one is woken, too


class WaitingClient(Protocol):
    """The origin of a wait, which lies above the data groups."""

    number: float
    """Lower for one that began to wait earlier, perhaps in another queue."""

    def on_woken(self) -> None:
        """Called when the command may get something. The wait keeps its place until it leaves."""

    def on_unblocked(self, error: resp.ReplyError) -> None:
        """Called when the command can get nothing any longer."""

    def on_dropped(self) -> None:
        """Called when the wait has left the queue, as its bucket is no longer served here."""


class ProbingClient(WaitingClient, Protocol):
    """The origin of a `WaitQueue.probe`."""

    def on_ids_resolved(self, request: BlockingRequest) -> None:
        """Called after `probe` with the command that replaces one that had a `resolve_ids`."""

    def on_probed(self, found: bool) -> None:
        """Called after `probe` at any other command, with whether it would have got something."""

    def on_probe_failed(self) -> None:
        """Called after `probe` if this replica could not confirm that it serves the bucket."""

    def close_on_error(self, error: Exception) -> None:
        """End the client because of an error in `probe`."""


@dataclass(eq=False, slots=True)
class Wait:
    """The place of one command in the lines of its keys."""

    queue: WaitQueue
    client: WaitingClient
    bucket: int
    conditions: list[tuple[bytes, Condition]]
    """With their row keys; each pair once."""
    demand: int
    woken_tick: int = 0
    """When it was woken, 0 while it sleeps."""


class _Line(OrderedDict[Wait, None]):
    """The waits for one condition at one key."""

    __slots__ = ("_is_sorted", "demand")

    def __init__(self) -> None:
        super().__init__()
        self.demand = 0
        """The sum of the demands of these waits."""
        self._is_sorted = True

    def add(self, wait: Wait) -> None:
        """Add a wait. Those that were dropped come back in any order."""
        if self and next(reversed(self)).client.number > wait.client.number:
            self._is_sorted = False
        self[wait] = None
        self.demand += wait.demand

    def oldest_first(self) -> Iterator[Wait]:
        """Return the waits in the order in which their commands began."""
        if not self._is_sorted:
            self._is_sorted = True
            for wait in sorted(self, key=lambda it: it.client.number):
                self.move_to_end(wait)
        return iter(self)


class WaitQueue:
    """The waits of one group; there are none unless its replica is `serving`."""

    def __init__(self, shard: ShardBase) -> None:
        self._shard = shard
        self._waits: dict[Wait, None] = {}
        self._lines: OrderedDict[bytes, dict[Condition, _Line]] = OrderedDict()
        """By row key, in the order in which ticks look at them."""
        self._contended: dict[bytes, None] = {}
        """The keys at which waits sleep beside elements, as woken ones are to take these."""
        self._unseen: dict[Wait, None] = {}
        """The waits that have not had their first probe, as the rows were torn."""
        self._ticks = 1
        self._checks = 0
        """How many lines this tick may still look at; negative after a key that has many."""

    def __len__(self) -> int:
        return len(self._waits)

    # From waiters

    def enter(self, client: WaitingClient, bucket: int, request: BlockingRequest) -> Wait:
        """Queue a command on a bucket that is served, and wake it if it need not wait."""
        wait = Wait(self, client, bucket, _by_row_key(self._shard, request), request.demand)
        self._waits[wait] = self._unseen[wait] = None
        for row_key, condition in wait.conditions:
            lines = self._lines.get(row_key)
            if lines is None:
                lines = self._lines[row_key] = self._shard.rows.awaited[row_key] = {}
            line = lines.get(condition)
            if line is None:
                line = lines[condition] = _Line()
            line.add(wait)
        if not self._shard.rows.torn:
            self._probe_unseen()
        return wait

    def sleep(self, wait: Wait) -> None:
        """Let a wait whose command got nothing sleep again, in its old place."""
        wait.woken_tick = 0
        self._signal(wait)

    def leave(self, wait: Wait) -> None:
        """Take a wait out of the queue."""
        rows = self._shard.rows
        del self._waits[wait]
        self._unseen.pop(wait, None)
        for row_key, condition in wait.conditions:
            lines = self._lines[row_key]
            line = lines[condition]
            del line[wait]
            line.demand -= wait.demand
            if not line:
                del lines[condition]
            if not lines:
                del self._lines[row_key]
                self._contended.pop(row_key, None)
                rows.awaited.pop(row_key, None)  # a snapshot may have replaced the rows
        if wait.woken_tick and wait.demand:
            self._signal(wait)

    def probe(self, client: ProbingClient, bucket: int, request: BlockingRequest) -> None:
        """By a linearizable read, resolve ids or find out whether it would get something."""
        self._shard.read(_Probe(self._shard, client, bucket, request))

    def _signal(self, wait: Wait) -> None:
        for row_key, _ in wait.conditions:
            if row_key in self._lines:
                self._shard.rows.signalled[row_key] = None

    # From the replica

    def drop_unserved(self) -> None:
        """Drop the waits on buckets that this replica does not serve as leader."""
        shard = self._shard
        served = shard.state_machine.ownership.served
        for wait in [it for it in self._waits if not (shard.serving and served[it.bucket])]:
            self.leave(wait)
            wait.client.on_dropped()

    def tick(self) -> None:
        """Look again at contended keys, and in turn at a few others: deletions signal nothing."""
        self._ticks += 1
        signalled = self._shard.rows.signalled
        signalled.update(self._contended)
        self._contended.clear()
        self._checks = min(self._checks, 0) + limits.WAIT_CHECKS
        for row_key in list(islice(self._lines, limits.WAIT_CHECKS)):
            if self._checks <= 0:
                break
            self._checks -= len(self._lines[row_key])
            self._lines.move_to_end(row_key)
            signalled[row_key] = None
        self.wake()

    def wake(self) -> None:
        """Wake the waits for which the signalled keys have something."""
        rows = self._shard.rows
        if rows.torn or not (rows.signalled or self._unseen):
            return
        row_keys = list(rows.signalled)
        rows.signalled.clear()
        for row_key in row_keys:
            for condition, line in list(self._lines.get(row_key, {}).items()):
                if all(it.woken_tick for it in line):
                    continue
                try:
                    self._wake_line(row_key, line, _available(self._shard, row_key, condition))
                except Unblocked as end:
                    for wait in [it for it in line if not (it.woken_tick or it in self._unseen)]:
                        wait.client.on_unblocked(end.reply)
                except CommandError:
                    pass  # as in Redis, they wait until the key has their type
        self._probe_unseen()

    def _wake_line(self, row_key: bytes, line: _Line, available: int) -> None:
        """Wake the oldest waits, as many as the elements are enough for.

        One that was woken long ago is passed over: its client may not read, and so get no pop.
        """
        if not available:
            return
        for wait in line.oldest_first():
            if available <= 0:
                self._contended[row_key] = None
                return
            self._wake(wait)
            if self._ticks - wait.woken_tick < WAKE_TICKS:
                available -= wait.demand

    def _wake(self, wait: Wait) -> None:
        if not wait.woken_tick:
            wait.woken_tick = self._ticks
            wait.client.on_woken()

    def _probe_unseen(self) -> None:
        """Wake the new waits for which older ones leave something, and those that would fail."""
        unseen, self._unseen = self._unseen, {}
        for wait in unseen:
            try:
                if any(self._is_enough(wait, *it) for it in wait.conditions):
                    self._wake(wait)
            except CommandError:
                self._wake(wait)

    def _is_enough(self, wait: Wait, row_key: bytes, condition: Condition) -> bool:
        """Return whether a key has more than all other waits in the line can take."""
        available = _available(self._shard, row_key, condition)
        if available > self._lines[row_key][condition].demand - wait.demand:
            return True
        if available:
            self._contended[row_key] = None
        return False


class _Probe(LoneRead):
    """The linearizable read of `WaitQueue.probe`."""

    __slots__ = ("_bucket", "_request", "_waiter")

    def __init__(
        self, shard: ShardBase, waiter: ProbingClient, bucket: int, request: BlockingRequest
    ) -> None:
        super().__init__(shard.turn)
        self._waiter = waiter
        self._bucket = bucket
        self._request = request

    def serve(self, shard: ShardBase) -> bool:
        if not shard.state_machine.ownership.served[self._bucket]:
            self.reroute()
            return True
        try:
            found = probe(shard, self._request)
        except CommandError as refusal:
            self._waiter.on_unblocked(refusal.reply)
            return True
        if isinstance(found, bool):
            self._waiter.on_probed(found)
        else:
            self._waiter.on_ids_resolved(found)
        return True

    def reroute(self) -> None:
        self._waiter.on_probe_failed()

    def expire(self) -> None:
        self._waiter.on_probe_failed()

    def close_on_error(self, error: Exception) -> None:
        self._waiter.close_on_error(error)


def probe(shard: ShardBase, request: BlockingRequest) -> BlockingRequest | bool:
    """Return the resolved form of a command, or else whether it would get something.

    Raises:
        CommandError: its ids cannot be resolved.
    """
    shard.turn.read_budget.left_bytes -= limits.REQUEST_WORK_BYTES * len(request.conditions)
    if request.resolve_ids is not None:
        return request.resolve_ids(_view(shard))
    return any(_has_available(shard, *it) for it in _by_row_key(shard, request))


def _by_row_key(shard: ShardBase, request: BlockingRequest) -> list[tuple[bytes, Condition]]:
    prefix = shard.rows.data_prefix
    return list(dict.fromkeys((codec.data_key(prefix, key), it) for key, it in request.conditions))


def _view(shard: ShardBase) -> View:
    """Return the keys by the log's clock: if one has expired since, the command finds that out."""
    return View(shard.rows, shard.clock_ms, shard.clock_ms)


def _available(shard: ShardBase, row_key: bytes, condition: Condition) -> int:
    try:
        return condition.available(_view(shard), row_key)
    except tree.DamagedTree:
        return INT64_MAX  # the commands say what is wrong
    except internal_errors.BUGS as bug:
        raise Unblocked(internal_errors.report(b"a blocking command", bug)) from None


def _has_available(shard: ShardBase, row_key: bytes, condition: Condition) -> bool:
    try:
        return _available(shard, row_key, condition) > 0
    except CommandError as error:
        return isinstance(error, Unblocked)
