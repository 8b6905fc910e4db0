"""The calls of a script that compiled code executes by itself, on the write set of the next entry.

Pure Python has no faster way than the commands' declared functions, so it leaves all calls to
them. The protocols stand for `eraft.storage.replica_rows.ReplicaRows`, which this layer cannot
import.
"""

from abc import abstractmethod
from typing import Any, Protocol

from eraft._pure.client.fast_commands import CommandTable
from eraft._pure.client.write_batch import WriteBatch
from eraft._pure.kv.apply import Rows

__all__ = ["CallsBase", "FastCalls"]


class ChangedRows(Rows, Protocol):
    """The rows of a write set."""

    rows: dict[bytes, bytes | None]
    """The rows that were set or deleted."""
    replaced: int
    """How many changes have replaced one of these."""


class FastCalls:
    """Executes the commands that have a compiled handler, except MSET and MSETNX of several keys.

    Args:
        write_set: The rows that the commands see and change. Its key index learns of a key
            in `rows` only when a command uses that key.
        rows: The replica's present rows, which stay as they are.
        index: The index of the entry that will have the commands.
        clock_ms: The time of that entry.
    """

    def __init__(self, write_set: ChangedRows, rows: Rows, index: int, clock_ms: int) -> None:
        self.left_bytes = 0
        """The work that the fast path may still do. After that, commands take the slow path, which
        checks the script's limits."""
        self.size_bytes = 0
        """The size of the rows that were changed here; the write set does not count them."""
        self.notifications = 0
        """How many keyspace notifications the declared functions have made on the write set."""
        self._write_set = write_set

    def count_changes(self) -> int:
        """Return a number that grows with each write that has an effect, on either path.

        Only the flush of a bucket can lower it.
        """
        return len(self._write_set.rows) + self._write_set.replaced + self.notifications


class CallsBase:
    """The part of `eraft.node.shards.script_calls.ScriptCalls` that compiled code uses."""

    __slots__ = (
        "bucket",
        "fast",
        "fast_path_commands",
        "key",
        "reads_only",
        "tag",
        "write_reply",
        "writes",
    )

    fast: FastCalls | None
    """None if there is no write set."""
    fast_path_commands: CommandTable | None
    """The fast-path commands that the script may call without further authorization."""
    bucket: int
    """The only bucket that the script may use."""
    key: bytes
    """A key of the script's bucket, once a command has named one."""
    tag: bytes
    """The tag of the script's database, which its keys still need; otherwise empty."""
    reads_only: bool
    """Whether the present script may not write."""
    writes: WriteBatch
    """The commands that have written, as they are logged: DEL has only the keys that existed."""
    write_reply: Any
    """The reply to the first command in `writes`, if a script has called that command."""

    def __call__(self, args: list[bytes]) -> Any:
        """Return the reply to a command."""
        is_before_writes = not self.writes.count
        reply = self.call_declared(args)
        if is_before_writes:
            self.write_reply = reply
        return reply

    @abstractmethod
    def call_declared(self, args: list[bytes]) -> Any:
        """Return the reply to a command that is left to its declared function."""
