"""The memory budget of commands on many elements. Its size is in the log: see `group_config`.

A command keeps its changed pages in memory until it ends, and perhaps elements too. Both are
counted, each against the room that the budget has, and the command fails before its first change if
they exceed it. Written rows stay in the overlay until their entry ends, so they take room from the
later commands of the entry.

The counts are the same on all replicas, in both twins, and on the write set of a script. Compiled
handlers count nothing: their writes gather no elements, and change only limits.SMALL_CHANGE_PAGES.
"""

from typing import Final, NoReturn, Self

from eraft import features, limits
from eraft.shardkv.errors import CommandError, limit_error
from eraft.storage.replica_rows import ReplicaRows

OVERHEAD_BYTES: Final = 128
"""Of an element or a row in memory: the objects and the entry of a dict. Logs depend on it."""
EXCEEDED: Final = limit_error(
    b"the command needs more memory than command_memory_bytes and the free disk space allow:"
    b" use it on fewer elements at a time"
)

_EXCEEDED_UNLOGGED: Final = limit_error(
    b"one command combines, sorts or copies at most %d bytes of elements" % limits.GATHERED_BYTES
)
"""The error until the log has a budget: replies are kept in rows, also by older replicas."""
_RESERVED_PARTS: Final = 16
"""One of so many parts of the budget is never used up, so that small commands always succeed."""


class Budget:
    """The room in memory for the commands of one entry, or for one read."""

    __slots__ = ("_charged", "_rows", "is_waived", "taken_bytes")

    def __init__(self, rows: ReplicaRows) -> None:
        self._rows = rows
        self.taken_bytes = 0
        """By earlier commands of the entry, or by the other reads that are under way."""
        self.is_waived = False
        """Whether a logged transaction is under way, which a refusal would halve. It has either met
        the budget on a write set, or its commands are bounded and so change few pages."""
        self._charged: set[bytes] = set()

    @classmethod
    def least(cls, rows: ReplicaRows) -> Self:
        """Return the budget of a command behind others that have taken all that they can."""
        budget = cls(rows)
        budget.taken_bytes = rows.budget_bytes
        return budget

    @property
    def is_logged(self) -> bool:
        """Whether the log has a budget. Until then only gathered elements count, by command."""
        return self._rows.protocol >= features.GROUP_CONFIG

    @property
    def room_bytes(self) -> int:
        """The memory that the present command may take."""
        budget_bytes = self._rows.budget_bytes
        return max(budget_bytes - self.taken_bytes, budget_bytes // _RESERVED_PARTS)

    @property
    def room_pages(self) -> int:
        """How many pages it may change, if the log has a budget."""
        return max(self.room_bytes // limits.PAGE_BYTES, limits.SMALL_CHANGE_PAGES)

    def refuse(self) -> NoReturn:
        """Raise the CommandError for a command that exceeds its room."""
        raise CommandError(EXCEEDED if self.is_logged else _EXCEEDED_UNLOGGED)

    def charge(self, key: bytes, row: bytes | None) -> None:
        """Count a row that a large command writes, once in each entry."""
        if self.is_logged and key not in self._charged:
            self._charged.add(key)
            self.taken_bytes += OVERHEAD_BYTES + len(row or b"")

    def reset(self) -> None:
        """Begin the next entry."""
        if self.taken_bytes:
            self.taken_bytes = 0
            self._charged.clear()
