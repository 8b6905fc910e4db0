"""Long scripts: scripts and transactions that run over several turns, in a fiber.

A script that proves too much for one turn is dropped by the `ScriptQueue`. `Proposing` then starts
it again as a `LongScript`.

A long script has an entry for itself. It knows the index and the time of that entry from its start,
because SPOP, XADD and the versions of keys depend on them. The group makes no other entry
meanwhile, so the rows stay as they are. The group's heartbeats and reads go on, and its writes wait
without a deadline.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from contextlib import closing, contextmanager
from math import inf
from typing import Any, TypeVar

from eraft import limits
from eraft._impl import resp
from eraft.node.shards.script_calls import ScriptCalls
from eraft.node.shards.script_queue import Outcome, QueuedRequest, ScriptQueue
from eraft.node.shards.shard_base import ShardBase
from eraft.node.turn import Job
from eraft.scripting import Lua, Pace, Stopped
from eraft.shardkv.command_table.specs import CommandSpec
from eraft.shardkv.errors import Aborted
from eraft.shardkv.fiber import YieldTurn, in_slices
from eraft.shardkv.write_set import WriteSet, new_write_set

T = TypeVar("T")


class LongCalls(ScriptCalls):
    """The calls of a long script, which yield to the event loop, and the Lua that runs it."""

    lua: Lua
    pace: Pace

    @contextmanager
    def paced(
        self, data: WriteSet | None, yield_turn: YieldTurn, script_s: float
    ) -> Iterator[None]:
        """Let the scripts and commands in this `with` block yield to the event loop.

        The `Pace` counts their CPU time, yields at the end of each slice, and stops them after
        `script_s`. Each write extends that limit.
        """
        pace = self.pace = Pace(yield_turn, script_s, lambda: self.writes.count)
        self.lua = Lua(pace=pace)
        self.left_s = inf
        if data is not None:
            data.limit_work(limits.APPLY_WORK_BYTES, pace.end_slice)
        with closing(self.lua):
            yield

    def execute(self, spec: CommandSpec, args: list[bytes]) -> Any:
        self.pace.begin_command()
        try:
            self.pace.renew()
            return super().execute(spec, args)
        except Stopped as stop:
            raise Aborted(stop.text) from None
        finally:
            self.pace.end_command()


class LongScript:
    """One run of the long script of a queue; `propose` makes an entry of its writes."""

    def __init__(
        self,
        shard: ShardBase,
        queue: ScriptQueue,
        script: QueuedRequest,
        clock_ms: int,
        propose: Callable[[resp.WriteBatch, int], None],
    ) -> None:
        self._shard = shard
        self._queue = queue
        self._script = script
        self._propose = propose
        self._term = shard.raft.term
        self._index = shard.entries.last_index + 1
        self._data = new_write_set(shard.rows, self._index, clock_ms)
        epoch_of = shard.state_machine.ownership.epoch_of
        self._calls = LongCalls(self._data, script.bucket, epoch_of)

    def start(self) -> None:
        """Reserve the next entry, and run a slice in each turn."""
        self._shard.reserved = True
        self._shard.extend_deadlines()
        self._shard.turn.start(Job(self._slices(), self._end))

    @property
    def _is_valid(self) -> bool:
        """Whether the next entry can still be the script's, and its client is there."""
        shard = self._shard
        leads = shard.serving and shard.leading and shard.raft.term == self._term
        is_next = shard.entries.last_index + 1 == self._index  # the core appends entries, too
        is_wanted = shard.serves(self._script.bucket) and not self._script.client.closed
        return leads and is_next and is_wanted

    def _slices(self) -> Generator[None, None, Outcome | None]:
        """Run the script, one slice at each step; return None if the run has become invalid."""
        try:
            outcome = yield from while_wanted(self._run, lambda: self._is_valid)
        except Exception as error:
            self._script.client.close_on_error(error)
            return None
        # Wait out a transfer of the leadership. If that fails, the writes can still be proposed.
        while self._is_valid and not self._shard.proposes:
            yield
        return outcome if self._is_valid else None

    def _run(self, yield_turn: YieldTurn) -> Outcome:
        with self._calls.paced(self._data, yield_turn, self._shard.host.options.script_time_s):
            return self._script.execute(self._calls, self._data)

    def _end(self, outcome: Outcome | None) -> None:
        """Free the reserved entry, and propose the script's writes.

        Without an outcome, the run has become invalid. The script then runs again, or is routed
        again if this replica no longer serves.
        """
        shard = self._shard
        queue = self._queue
        script = self._script
        data = self._data
        shard.reserved = False
        queue.long = None
        shard.extend_deadlines()
        shard.turn.touch(shard)
        if outcome is not None:
            written = resp.WriteBatch(shard.rows.data_prefix, limits.ENTRY_TARGET_BYTES)
            # `conclude` resumes the client. Its next reads have to wait for the script's entry.
            queue.running = True
            queue.conclude(script, self._calls, outcome, data, written, self._index)
            queue.running = False
            self._propose(written, data.clock_ms)
        elif shard.serving:
            queue.run_again(script, data)
        elif not script.client.closed:
            script.client.route_held()


def while_wanted(
    function: Callable[[YieldTurn], T], is_wanted: Callable[[], bool]
) -> Generator[None, None, T | None]:
    """Run a function in a fiber, but cancel it and return None once it is not wanted."""
    with closing(in_slices(function)) as slices:
        while is_wanted():
            try:
                next(slices)
            except StopIteration as end:
                result: T = end.value
                return result
            yield
    return None
