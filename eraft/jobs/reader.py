"""`Reader`, the interface through which the declarations of job libraries read a database.

`node/monitoring/queues/replica_reader.py` implements it on the rows of a replica. The functions
here are reads that several declarations share, and `or_unknown`, which guards every call of one.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping
from typing import Any, Final, NamedTuple, ParamSpec, Protocol, TypeAlias, TypeVar

from eraft.errors import EraftError, InvariantViolation, StorageError

Command: TypeAlias = list[bytes]
Held: TypeAlias = Mapping[Hashable, int]
"""Numbers of jobs in progress. Each key of the mapping is a value that stays the same until its
jobs are recovered, such as a job's id or its worker. So samples can tell how long the jobs are
held."""
_END_BYTES: Final = 4096
"""`first_element` returns at most this many bytes from each end of an element."""
_SPLITS: Final = 8
"""`splits` tries at most this many occurrences of an infix."""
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
    delivered_ms: list[int]
    """When each of the first limits.QUEUE_WORKERS pending entries was delivered last."""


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

    def groups(self, key: bytes) -> list[bytes]:
        """Return the names of the first limits.QUEUES_REGISTERED consumer groups of a stream."""

    def group(self, key: bytes, name: bytes) -> GroupPosition:
        """Return a consumer group."""

    def once(self, function: Callable[[Reader, bytes], _T], argument: bytes) -> _T:
        """Return `function(self, argument)`, computed once for all queues of a sample."""


def members(read: Reader, key: bytes, count: int) -> list[bytes]:
    """Return about `count` members of a set, or all of a smaller one."""
    return list(read.call(b"SSCAN", key, b"0", b"COUNT", b"%d" % count)[1])


def splits(key: bytes, infix: bytes) -> list[tuple[bytes, bytes]]:
    """Return each way to split a key into a prefix and a name, with `infix` between them.

    There can be several ways, because the prefix and the name may contain the infix too.
    """
    parts = key.split(infix, _SPLITS)
    return [(infix.join(parts[:it]), infix.join(parts[it:])) for it in range(1, len(parts))]


def first_element(read: Reader, key: bytes) -> bytes:
    """Return the first element of a list or sorted set. A long element loses its middle."""
    name = {b"list": b"LRANGE", b"zset": b"ZRANGE"}.get(read.call(b"TYPE", key))
    element: bytes = read.call(name, key, b"0", b"0")[0] if name else b""
    return element[:_END_BYTES] + element[max(len(element) - _END_BYTES, _END_BYTES) :]


def expired(read: Reader, key: bytes) -> Held:
    """Return the jobs whose leases have ended. The scores of the key are these ends, in seconds."""
    count = read.call(b"ZCOUNT", key, b"-inf", b"%d" % (read.now_ms // 1000))
    return {or_unknown(first_element, read, key): count} if count else {}


def or_unknown(function: Callable[_P, _T], *args: _P.args, **named: _P.kwargs) -> _T | None:
    """Return the result of a function, or None if it fails on the data that clients have stored."""
    try:
        return function(*args, **named)
    except (StorageError, InvariantViolation):
        raise
    except Exception:
        return None
