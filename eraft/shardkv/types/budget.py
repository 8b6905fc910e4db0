"""The memory budget of commands on many elements. Its size is in the log: see `group_config`.

A command keeps its changed pages in memory until it ends. It may also *gather* elements there, as
SORT does. Pages and gathered elements are counted separately, and each count has to fit the *room*,
the part of the budget that is left. Otherwise the command fails before it has changed any row.
Written rows stay in the overlay until their entry ends, so they take room from the later commands
of the entry. Each `View` has one `Budget`.

The counts are the same on all replicas, with and without compiled code, and on a write set.
Compiled handlers count nothing: they gather no elements, and change at most
limits.SMALL_CHANGE_PAGES pages.
"""

from typing import Final, NoReturn, Self

from eraft import features, limits
from eraft.shardkv.errors import CommandError, limit_error
from eraft.storage.replica_rows import ReplicaRows

OVERHEAD_BYTES: Final = 128
"""The memory that is counted for each element or row on top of its bytes, for Python's objects and
the entry of a dict. Logs depend on it."""
EXCEEDED: Final = limit_error(
    b"the command needs more memory than command_memory_bytes and the free disk space allow:"
    b" use it on fewer elements at a time"
)

_EXCEEDED_UNLOGGED: Final = limit_error(
    b"one command combines, sorts or copies at most %d bytes of elements" % limits.GATHERED_BYTES
)
"""The error until the log has a budget. Older replicas store its text, which must not change."""
_RESERVED_PARTS: Final = 16
"""A command always has the budget divided by this number, so that small commands succeed."""


class Budget:
    """The room in memory for the commands of one entry, or for one read."""

    __slots__ = ("_charged", "_rows", "is_waived", "taken_bytes")

    def __init__(self, rows: ReplicaRows) -> None:
        self._rows = rows
        self.taken_bytes = 0
        """The memory that earlier commands of the entry have taken, or other running reads."""
        self.is_waived = False
        """Whether a logged transaction is under way, which must not be refused halfway. It has
        either met the budget on a write set, or its commands are bounded and change few pages. The
        return of a ticket's elements must not be refused either."""
        self._charged: set[bytes] = set()

    @classmethod
    def least(cls, rows: ReplicaRows) -> Self:
        """Return the smallest budget that a command can get: earlier ones have used it all up."""
        budget = cls(rows)
        budget.taken_bytes = rows.budget_bytes
        return budget

    @property
    def is_logged(self) -> bool:
        """Whether the log has a budget, as it does from features.GROUP_CONFIG on.

        Before that, `budget_bytes` is a fixed limit, and only the elements that each command
        gathers count against it.
        """
        return self._rows.protocol >= features.GROUP_CONFIG

    @property
    def room_bytes(self) -> int:
        """The memory that the present command may take."""
        budget_bytes = self._rows.budget_bytes
        return max(budget_bytes - self.taken_bytes, budget_bytes // _RESERVED_PARTS)

    @property
    def room_pages(self) -> int:
        """How many pages the present command may change, if the log has a budget."""
        return max(self.room_bytes // limits.PAGE_BYTES, limits.SMALL_CHANGE_PAGES)

    def refuse(self) -> NoReturn:
        """Raise the CommandError for a command that exceeds its room."""
        raise CommandError(EXCEEDED if self.is_logged else _EXCEEDED_UNLOGGED)

    def charge(self, key: bytes, row: bytes | None) -> None:
        """Count a row that a large command writes, once in each entry.

        A command is large if it gathers elements, or changes more than SMALL_CHANGE_PAGES pages.
        """
        if self.is_logged and key not in self._charged:
            self._charged.add(key)
            self.taken_bytes += OVERHEAD_BYTES + len(row or b"")

    def reset(self) -> None:
        """Begin the next entry."""
        if self.taken_bytes:
            self.taken_bytes = 0
            self._charged.clear()
