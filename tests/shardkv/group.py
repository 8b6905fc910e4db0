"""A data group without consensus, which applies one or several commands as an entry."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from eraft import limits
from eraft._impl import resp
from eraft._shared import pending_replies
from eraft.shardkv import group_config, scan
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import CommandSpec, Kind
from eraft.shardkv.shard_state_machine import ClockBehind, ShardStateMachine, TurnOver
from eraft.storage.replica_rows import MemoryStore, ReplicaRows, StateStore
from eraft.types import PROTOCOL
from tests.hot.parsing import command

WHOLE_SPACE = [b"_OWN", b"1", b"0", b"16383"]
START_MS = 1_700_000_000_000


def encode(ts_ms: int, *commands: Sequence[bytes]) -> bytes:
    """The payload of an entry."""
    return ts_ms.to_bytes(8, "little") + b"".join(command(*args) for args in commands)


class Group:
    """A state machine with its rows, a log index, and a wall clock that the test moves."""

    def __init__(
        self,
        store: StateStore | None = None,
        generation: int = 1,
        own: Sequence[bytes] | None = WHOLE_SPACE,
        wall_ms: int = START_MS,
    ) -> None:
        self.rows = ReplicaRows(store or MemoryStore(), generation)
        self.state_machine = ShardStateMachine(self.rows)
        self.index = 0
        self.wall_ms = wall_ms
        if own is not None:
            assert self.entry(own) == [resp.OK]

    def entry(self, *commands: Sequence[bytes]) -> list[Any]:
        """Apply one entry at the time of the wall clock and return its replies."""
        self.index += 1
        replies: list[Any] = []
        self.state_machine.apply(self.rows, self.index, 1, encode(self.wall_ms, *commands), replies)
        self.rows.set_applied(self.index, 1, self.state_machine.clock_ms)
        assert len(replies) == len(commands)
        return replies

    def configure(
        self,
        budget_bytes: int = limits.GATHERED_BYTES,
        protocol: int = PROTOCOL,
        max_returns: int | None = None,
    ) -> None:
        """Log a protocol and a memory budget, as a leader does."""
        config = [group_config.CONFIG, b"%d" % protocol, b"%d" % budget_bytes]
        if max_returns is not None:
            config.append(b"%d" % max_returns)
        assert self.entry(config) == [resp.OK]

    def execute(self, *args: bytes | str | int) -> Any:
        """Execute a client's command as a node does, except for local ones."""
        sent = [arg if isinstance(arg, bytes) else str(arg).encode() for arg in args]
        try:
            spec = validation.lookup(sent)
            admitted = validation.admit(spec, sent)
        except validation.CommandError as error:
            return error.reply
        if spec.kind is Kind.WRITE or "write" in spec.flags:
            return self.entry(admitted)[0]
        return self._read(spec, admitted)

    def _read(self, spec: CommandSpec, args: list[bytes]) -> Any:
        if spec.kind is Kind.KEYSPACE:
            return finish(scan.execute(args, [self.state_machine], 0))
        return read(self.state_machine, args, self.wall_ms, partial(self.entry, [b"_TICK"]))

    def expire_due(self) -> int:
        """Apply expirations until no key is due; return the number of commands."""
        count = 0
        while due := self.state_machine.due(self.wall_ms, 10):
            self.entry(*due)
            count += len(due)
        return count

    def sweep(self) -> int:
        """Apply sweeps until no garbage is left; return their number."""
        count, garbage = 0, self.state_machine.garbage
        while garbage.pending:
            due = garbage.due(limits.SWEPT_ROWS)
            self.entry(*due)
            count += len(due)
        return count

    def dump(self) -> dict[bytes, bytes]:
        """Every row of the replica, without its generation."""
        scan = self.rows.scan(
            self.rows.generation.to_bytes(4, "big"), (self.rows.generation + 1).to_bytes(4, "big")
        )
        return {key[4:]: row for key, row in scan}


def read(
    state_machine: ShardStateMachine, args: list[bytes], now_ms: int, tick: Callable[[], object]
) -> Any:
    """Execute a read, after a tick if its reply depends on a clock that is behind."""
    try:
        return _read(state_machine, args, now_ms)
    except ClockBehind:
        tick()
        return _read(state_machine, args, now_ms)


def _read(state_machine: ShardStateMachine, args: list[bytes], now_ms: int) -> Any:
    counts = pending_replies.Counts()
    try:
        return state_machine.read(args, state_machine.clock_ms, now_ms, counts)
    except TurnOver:
        return finish(state_machine.read_in_slices(args, now_ms, counts))


def finish(slices: scan.Slices) -> Any:
    """Run all slices of a command."""
    while True:
        try:
            next(slices)
        except StopIteration as stop:
            return stop.value
