# cython: nonecheck=False
"""The parts of the node's objects that compiled code reads for every command.

The classes with the whole state extend these, so that these fields are C fields and cost no lookup.
"""

from __future__ import annotations

from typing import Any, Final

UNBOUNDED_MS: Final = 2**63
"""A time that no clock reaches."""
_unbounded_ms = UNBOUNDED_MS
_last_ms = UNBOUNDED_MS - 1


class Budget:
    """The work budget of a turn; the remaining work waits for the next turn.

    Work is counted in bytes, as `limits.COMMAND_WORK_BYTES` explains.
    """

    __slots__ = ("left_bytes",)

    def __init__(self, work_bytes: int) -> None:
        self.left_bytes = work_bytes
        """The work that is left in this turn; below 0 if the last piece of work overdrew it."""

    @property
    def spent(self) -> bool:
        """Whether the rest has to wait for the next turn."""
        return self.left_bytes <= 0


class TurnBase:
    """The time of a turn, and its budget for the commands that arrive."""

    def __init__(self, wall_ms: int, now_s: float, answer_s: float, budget: Budget) -> None:
        self.wall_ms = wall_ms
        """Unix time."""
        self.now_s = now_s
        """Monotonic time, which also passes while the machine sleeps."""
        self.answer_s = answer_s
        """How long a command may take until it is answered."""
        self.answer_budget = budget
        """The budget for admitting commands: their work until they are in an entry, or ask for a
        read index."""


class ClockBase:
    """A clock that is set now and then, and advances with the monotonic time in between."""

    def __init__(self, now_s: float) -> None:
        self._ms = 0.0
        self._at_s = now_s
        self._rate = 1000.0

    def read(self, now_s: float) -> int:
        """Return the time in ms. It stays below `UNBOUNDED_MS`, whatever time a peer has sent."""
        clock_ms = self._ms + (now_s - self._at_s) * self._rate
        return int(clock_ms) if clock_ms < _unbounded_ms else _last_ms


class SessionBase:
    """The settings of a connection that each of its commands reads; `Session` explains them."""

    # The dataclass makes no slots of its own for these, which would hide the C fields.
    __slots__ = (
        *("account", "active_s", "barriers", "blocked", "database", "finishes_exec", "has_popped"),
        *("id", "input_ended", "is_stale", "last_command", "port", "protocol", "reply_mode"),
        *("sends_tokens", "socket", "standalone", "stored", "subscriptions", "tracker"),
        *("transaction", "watch_failed", "watched"),
    )

    def __init__(self, now_s: float) -> None:
        self.active_s = now_s
        """The monotonic time of the client's last input."""
        self.protocol = 2
        """The version of RESP that the client speaks."""
        self.account: Any
        self.watched: Any

    @property
    def user(self) -> bytes:
        """The name of the user; connections that have none yet are shown as the default one."""
        name: bytes = b"default" if self.account is None else self.account.name
        return name


class MemoryBase:
    """The memory of all connections together."""

    def __init__(self) -> None:
        self.scarce = False
        """Whether memory is so short that some connections may have to wait."""


class OwnershipBase:
    """The buckets that a group serves."""

    def __init__(self) -> None:
        self.version = 0
        """A number that changes whenever the set of served buckets does."""


class ReadsBase:
    """The fields of a replica's read queue that the fast path needs to enqueue a read."""

    def __init__(self) -> None:
        self.collecting: list[Any] = []
        """Reads that will share the next read index."""
        self.ownership: OwnershipBase | None = None
        """The buckets that the group serves, None if it is not a data group."""
        self.retired = False
        """Whether other replicas have to serve new reads."""

    def on_first(self) -> None:
        """Called with the first read for the next read index."""
        raise NotImplementedError
