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
from eraft.shardkv.waits import Condition, Unblocked, Wanted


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


class LookingClient(WaitingClient, Protocol):
    """The origin of a `WaitQueue.look`."""

    def on_pinned(self, wanted: Wanted) -> None:
        """Called after `look` with the command that replaces one that had a `pin`."""

    def on_looked(self, found: bool) -> None:
        """Called after `look` at any other command, with whether it would have got something."""

    def on_look_failed(self) -> None:
        """Called after `look` if this replica could not confirm that it serves the bucket."""

    def close_on_error(self, error: Exception) -> None:
        """End the client because of an error in `look`."""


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
        """That of all of them."""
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
        """The waits that have not had their first look, as the rows were torn."""
        self._ticks = 1
        self._checks = 0
        """How many lines this tick may still look at; negative after a key that has many."""

    def __len__(self) -> int:
        return len(self._waits)

    # From waiters

    def enter(self, client: WaitingClient, bucket: int, wanted: Wanted) -> Wait:
        """Queue a command on a bucket that is served, and wake it if it need not wait."""
        wait = Wait(self, client, bucket, _by_row_key(self._shard, wanted), wanted.demand)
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
            self._look_at_unseen()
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

    def look(self, client: LookingClient, bucket: int, wanted: Wanted) -> None:
        """By a linearizable read, pin a command or find out whether it would get something."""
        self._shard.read(_Look(self._shard, client, bucket, wanted))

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
                    self._wake_line(row_key, line, _supply(self._shard, row_key, condition))
                except Unblocked as end:
                    for wait in [it for it in line if not (it.woken_tick or it in self._unseen)]:
                        wait.client.on_unblocked(end.reply)
                except CommandError:
                    pass  # as in Redis, they wait until the key has their type
        self._look_at_unseen()

    def _wake_line(self, row_key: bytes, line: _Line, supply: int) -> None:
        """Wake the oldest waits, as many as the supply is enough for.

        One that was woken long ago is passed over: its client may not read, and so get no pop.
        """
        if not supply:
            return
        for wait in line.oldest_first():
            if supply <= 0:
                self._contended[row_key] = None
                return
            self._wake(wait)
            if self._ticks - wait.woken_tick < limits.WAKE_TICKS:
                supply -= wait.demand

    def _wake(self, wait: Wait) -> None:
        if not wait.woken_tick:
            wait.woken_tick = self._ticks
            wait.client.on_woken()

    def _look_at_unseen(self) -> None:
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
        supply = _supply(self._shard, row_key, condition)
        if supply > self._lines[row_key][condition].demand - wait.demand:
            return True
        if supply:
            self._contended[row_key] = None
        return False


class _Look(LoneRead):
    """The linearizable read of `WaitQueue.look`."""

    __slots__ = ("_bucket", "_waiter", "_wanted")

    def __init__(
        self, shard: ShardBase, waiter: LookingClient, bucket: int, wanted: Wanted
    ) -> None:
        super().__init__(shard.turn)
        self._waiter = waiter
        self._bucket = bucket
        self._wanted = wanted

    def serve(self, shard: ShardBase) -> bool:
        if not shard.state_machine.ownership.served[self._bucket]:
            self.reroute()
            return True
        try:
            found = look_at(shard, self._wanted)
        except CommandError as refusal:
            self._waiter.on_unblocked(refusal.reply)
            return True
        if isinstance(found, bool):
            self._waiter.on_looked(found)
        else:
            self._waiter.on_pinned(found)
        return True

    def reroute(self) -> None:
        self._waiter.on_look_failed()

    def expire(self) -> None:
        self._waiter.on_look_failed()

    def close_on_error(self, error: Exception) -> None:
        self._waiter.close_on_error(error)


def look_at(shard: ShardBase, wanted: Wanted) -> Wanted | bool:
    """Return the pinned form of a command, or else whether it would get something.

    Raises:
        CommandError: it cannot be pinned.
    """
    shard.turn.read_budget.left_bytes -= limits.REQUEST_WORK_BYTES * len(wanted.conditions)
    if wanted.pin is not None:
        return wanted.pin(_view(shard))
    return any(_has_supply(shard, *it) for it in _by_row_key(shard, wanted))


def _by_row_key(shard: ShardBase, wanted: Wanted) -> list[tuple[bytes, Condition]]:
    prefix = shard.rows.data_prefix
    return list(dict.fromkeys((codec.data_key(prefix, key), it) for key, it in wanted.conditions))


def _view(shard: ShardBase) -> View:
    """Return the keys by the log's clock: if one has expired since, the command finds that out."""
    return View(shard.rows, shard.clock_ms, shard.clock_ms)


def _supply(shard: ShardBase, row_key: bytes, condition: Condition) -> int:
    try:
        return condition.supply(_view(shard), row_key)
    except tree.DamagedTree:
        return INT64_MAX  # the commands say what is wrong
    except internal_errors.BUGS as bug:
        raise Unblocked(internal_errors.report(b"a blocking command", bug)) from None


def _has_supply(shard: ShardBase, row_key: bytes, condition: Condition) -> bool:
    try:
        return _supply(shard, row_key, condition) > 0
    except CommandError as error:
        return isinstance(error, Unblocked)
