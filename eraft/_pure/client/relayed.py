"""The leader's scanner of relayed commands.

These commands are in canonical form, and their keys have the tag of their database. Each method
stops at the first command that needs the checks in Python, which includes any malformed one.

The leader makes a `Scanner` for each batch of a front. It uses that to pass over the writes that
may be logged at once, and to answer the small reads.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import suppress

from eraft import limits
from eraft._pure.client.fast_commands import Call, CommandTable, inspect, may_be_large
from eraft._pure.client.write_batch import WriteBatch
from eraft._pure.kv.apply import Rows, read_command
from eraft._shared.pending_replies import Counts
from eraft.errors import InvariantViolation
from eraft.fast_syntax import FAST_ARGS

__all__ = ["Scanner"]

_NATURAL = re.compile(rb"0|[1-9]\d{0,17}")
_TRANSACTIONS = (b"*4\r\n$5\r\n_EXEC\r\n", b"*4\r\n$11\r\n_EXEC_VALUE\r\n")


class Scanner:
    """A position in the commands of one database; `table` has all fast-path commands.

    It gives at most `inspections` commands to the table's inspectors.
    """

    def __init__(
        self, table: CommandTable, tag: bytes, commands: bytes, inspections: int = 0
    ) -> None:
        self.offset = 0
        """Where the next command begins."""
        self.count = 0
        """How many commands it has passed over."""
        self._inspections = inspections
        self._table = table
        self._tag = tag
        self._commands = commands

    def skip_cheap(self, batch: WriteBatch, max_values: int, only_bounded: bool = False) -> int:
        """Pass over the commands that may be logged without an estimate of their cost.

        They are small, and neither copy nor return a value that may be large, as far as the group's
        write batch knows. Return how many values they return: at most `max_values`.
        """
        values = 0
        for call, args, end in self._calls():
            if values + call.values > max(max_values, 0) or may_be_large(batch, call):
                break
            if only_bounded and not call.is_bounded(args):
                break
            values += call.values
            self.offset = end
            self.count += 1
        return values

    def skip_requests(self, batch: WriteBatch, max_values: int) -> int:
        """Like `skip_cheap`, but also pass over small transactions that may be logged as they are.

        These watch no absent key, and their commands are cheap and bounded. Only the first command
        of an `_EXEC_VALUE` is not bounded: it returns one value.
        """
        values = 0
        while True:
            values += self.skip_cheap(batch, max_values - values)
            own = self._skip_transaction(batch, max_values - values)
            if own is None:
                return values
            values += own

    def _skip_transaction(self, batch: WriteBatch, max_values: int) -> int | None:
        """Pass over a transaction that may be logged as it is; return its values, or else None."""
        if self.offset < 0 or not self._commands.startswith(_TRANSACTIONS, self.offset):
            return None
        try:
            (name, key, watched, commands), end = read_command(self._commands, self.offset)
        except InvariantViolation:
            return None
        if not key.startswith(self._tag) or len(commands) > limits.CACHED_ROW_BYTES:
            return None
        if watched and not self._are_present(watched):
            return None
        inner = Scanner(self._table, self._tag, commands)
        values = 0
        if name == b"_EXEC_VALUE":
            values = inner._skip_first_value(batch)
            if not values:
                return None
        values += inner.skip_cheap(batch, max_values - values, only_bounded=True)
        if inner.offset != len(commands) or values > max(max_values, 0):
            return None
        self.offset = end
        self.count += 1
        return values

    def _are_present(self, watched: bytes) -> bool:
        """Return whether a few watched keys are well-formed, of the database, and have versions."""
        try:
            # The bucket's epoch is followed by each key and its version, which is negative if the
            # key was absent.
            (epoch, *pairs), end = read_command(watched, 0)
        except InvariantViolation:
            return False
        keys = pairs[::2]
        versions = pairs[1::2]
        return (
            end == len(watched)
            and 0 < len(keys) == len(versions) <= limits.FAST_WATCHED_KEYS
            and all(key.startswith(self._tag) for key in keys)
            and all(map(_NATURAL.fullmatch, (epoch, *versions)))
        )

    def _skip_first_value(self, batch: WriteBatch) -> int:
        """Pass over a command that returns one small value; return how many that were."""
        for call, args, end in self._calls():
            if not self._table.returns_one_value(call, args) or may_be_large(batch, call):
                break
            self.offset = end
            return 1
        return 0

    def answer_reads(
        self,
        rows: Rows,
        clock_ms: int,
        now_ms: int,
        parts: list[bytes],
        counts: Counts,
        limit_bytes: int,
        epoch_of: Callable[[int], int] | None = None,
    ) -> int:
        """Answer the next fast-path reads, within `limit_bytes` of work; return the work done.

        `parts` takes their replies, as `reply_codec` encodes them. With `Ownership.epoch_of`, this
        includes a WATCH of a few keys.
        Pure Python has no faster way than their declared functions, so it leaves all to those.
        """
        return 0

    def _calls(self) -> Iterator[tuple[Call, list[bytes], int]]:
        """Yield the command at `offset` with its end, as long as it is a small fast-path one."""
        with suppress(InvariantViolation):
            while self.offset < len(self._commands):
                args, end = read_command(self._commands, self.offset)
                if end - self.offset > limits.CACHED_ROW_BYTES or not 1 < len(args) <= FAST_ARGS:
                    return
                call = self._table.find(args) or self._inspect(args)
                if (
                    call is None
                    or args[0] != call.command.name
                    or not all(key.startswith(self._tag) for key in call.keys)
                ):
                    return
                yield call, args, end

    def _inspect(self, args: list[bytes]) -> Call | None:
        # The canonical name of a subcommand is `COMMAND|SUBCOMMAND`.
        inspector = self._table.inspectors.get(args[0].partition(b"|")[0])
        if inspector is None or self._inspections <= 0:
            return None
        self._inspections -= 1
        return inspect(inspector, args)
