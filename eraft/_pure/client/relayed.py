"""Passes over relayed commands, which are in canonical form and have the tag of their database.

Each stops at the first command that needs Python, and so at any that is malformed.
"""

from collections.abc import Iterator
from contextlib import suppress

from eraft import limits
from eraft._pure.client.fast_commands import MISSING_KEY_REPLIES, Call, CommandTable
from eraft._pure.client.pending_replies import Counts
from eraft._pure.client.write_batch import WriteBatch
from eraft._pure.kv.apply import Rows, read_command
from eraft._pure.kv.row_codec import data_key
from eraft.errors import InvariantViolation

__all__ = ["Scanner"]


class Scanner:
    """A position in the commands of one database; `table` has all fast-path commands."""

    def __init__(self, table: CommandTable, tag: bytes, commands: bytes) -> None:
        self.offset = 0
        """Where the next command begins."""
        self.count = 0
        """How many commands it has passed over."""
        self._table = table
        self._tag = tag
        self._commands = commands

    def skip_cheap(self, batch: WriteBatch, max_values: int) -> int:
        """Pass over the commands that may be logged without an estimate of their cost.

        They are small, append nothing, and neither copy nor return a value that may be large, as
        far as the group's write batch knows. Return how many return a value: at most `max_values`.
        """
        values = 0
        for call, end in self._calls():
            if call.shape and call.shape not in MISSING_KEY_REPLIES:
                break
            if call.returns_value:
                if values >= max_values or _may_be_large(batch, call):
                    break
                values += 1
            elif call.copies and (b"v" in call.command.kinds or _may_be_large(batch, call)):
                break
            self.offset = end
            self.count += 1
        return values

    def answer_reads(
        self,
        rows: Rows,
        clock_ms: int,
        now_ms: int,
        parts: list[bytes],
        counts: Counts,
        limit_bytes: int,
    ) -> int:
        """Answer the next fast-path reads, up to so much work; return the work.

        `parts` takes their replies, as `reply_codec` encodes them.
        Pure Python has no faster way than their declared functions, so it leaves all to those.
        """
        return 0

    def _calls(self) -> Iterator[tuple[Call, int]]:
        """Yield the command at `offset` with its end, as long as it is a small fast-path one."""
        with suppress(InvariantViolation):
            while self.offset < len(self._commands):
                args, end = read_command(self._commands, self.offset)
                call = self._table.find(args)
                if (
                    call is None
                    or args[0] != call.command.name
                    or end - self.offset > limits.CACHED_ROW_BYTES
                    or not all(key.startswith(self._tag) for key in call.keys)
                ):
                    return
                yield call, end


def _may_be_large(batch: WriteBatch, call: Call) -> bool:
    """Return whether a key may have a large value, as far as its group's write batch knows."""
    large_rows = batch.large_rows
    return large_rows is None or any(data_key(batch.prefix, it) in large_rows for it in call.keys)
