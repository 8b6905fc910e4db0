"""The access to one database that the node lends to the declarations of libraries."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple, ParamSpec, Protocol, TypeAlias, TypeVar

from eraft.errors import EraftError, InvariantViolation, StorageError

Command: TypeAlias = list[bytes]
_P = ParamSpec("_P")
_T = TypeVar("_T")


class Unreadable(EraftError):
    """A key has another type than expected, is in another group, or is too large to read."""


class GroupPosition(NamedTuple):
    """A consumer group in its stream."""

    lag: int
    pending: int
    entries_added: int
    last_id: int
    next_ms: int
    """The time in the id of the next entry that the group reads, 0 without one."""


class Reader(Protocol):
    """Reads of one replica, with keys as clients know them. All methods may raise `Unreadable`."""

    now_ms: int
    database: int

    def call(self, name: bytes, key: bytes, *more: bytes) -> Any:
        """Return the reply to a read command on one key."""

    def arrivals(self, key: bytes) -> int:
        """Return how many elements a list or sorted set has got since the first such call."""

    def blocked(self, key: bytes, group: bytes | None = None) -> int:
        """Return how many commands wait at a key, or only in one of its consumer groups."""

    def blocked_in(self, library: str, prefix: bytes) -> int:
        """Return a lower bound for the commands that wait at any of a library's queues."""

    def subscribers(self, pattern: bytes) -> int:
        """Return how many clients have subscribed to a pattern."""

    def groups(self, key: bytes) -> dict[bytes, GroupPosition]:
        """Return the first limits.QUEUE_GROUPS consumer groups of a stream, by name."""

    def once(self, function: Callable[[Reader, bytes], _T], argument: bytes) -> _T:
        """Return `function(self, argument)`, computed once for all queues of a sample."""


def members(read: Reader, key: bytes, count: int) -> list[bytes]:
    """Return about `count` members of a set, or all of a smaller one."""
    return list(read.call(b"SSCAN", key, b"0", b"COUNT", b"%d" % count)[1])


def or_unknown(function: Callable[_P, _T], *args: _P.args, **named: _P.kwargs) -> _T | None:
    """Return the result of a function, or None if it fails on the data that clients have stored."""
    try:
        return function(*args, **named)
    except (StorageError, InvariantViolation):
        raise
    except Exception:
        return None
