"""The write batch of a group: fast-path writes of all connections, for its next entry.

An entry costs as much as dozens of commands, so the writes of a turn share one. Parsers append the
commands, and connections enqueue the waiters for their replies. The leader takes both when it
proposes. Relay queues and transactions collect their commands in the same class.
"""

import struct
from collections.abc import Callable, Sequence
from math import inf

from eraft import limits
from eraft._shared.pending_replies import Waiter
from eraft.errors import Overloaded

__all__ = ["WriteBatch"]


_TIMESTAMP = struct.Struct("<Q")
_COMMANDS_BYTES = limits.ENTRY_SIZE_BYTES - _TIMESTAMP.size


class WriteBatch:
    """The commands for the next entry of one group led here, and the waiters for their replies.

    Args:
        prefix: the beginning of the group's DATA row keys on this node.
        limit_bytes: the size at which the write batch is `full`.
        on_waiter: called with the first waiter, and once more after each `rearm`.
    """

    def __init__(
        self, prefix: bytes, limit_bytes: int, on_waiter: Callable[[], None] = lambda: None
    ) -> None:
        self.prefix = bytes(prefix)
        self.count = 0
        self.size_bytes = 0
        """Size of the commands, without the timestamp."""
        self.large_rows: set[bytes] | None = None
        """The row keys of values that are large or may become so by a write on its way, None while
        they are not known. Commands that copy one of them are charged by their estimated cost."""
        self.may_be_paged: Callable[[bytes], bool] | None = None
        """Tells by a row key whether a value has pages, or may get them from another key."""
        self.bucket_states: bytearray | None = None
        """The state of each bucket in the group, None while they are not known."""
        self._limit_bytes = limit_bytes
        self._charged_bytes = 0
        self.waiters: list[Waiter] = []
        """Receivers of the replies, in the order of the commands."""
        self.deadline_s = inf
        """The earliest time by which a command of the batch needs an answer."""
        self._parts: list[bytes] = []
        self._on_waiter = on_waiter
        self._armed = True
        self._wake_bytes = 0

    @property
    def full(self) -> bool:
        """Whether fast-path writes have to wait for the next `take`."""
        return self.size_bytes + self._charged_bytes >= self._limit_bytes

    @property
    def commands(self) -> bytes:
        """The commands so far, as in the payload of an entry."""
        return b"".join(self._parts)

    def charge(self, size_bytes: int) -> None:
        """Make the batch full earlier, as its commands are more work than their size suggests."""
        self._charged_bytes += size_bytes

    def add(self, args: Sequence[bytes]) -> None:
        """Append a command in canonical form, its name in upper case.

        Raises:
            Overloaded: the entry has no room for the command; nothing has changed.
            ValueError: no arguments.
        """
        if not args:
            raise ValueError("a command has at least a name")
        parts = [b"*%d\r\n" % len(args)]
        arg = args[0].upper()
        parts.append(b"$%d\r\n%b\r\n" % (len(arg), arg))
        parts += [b"$%d\r\n%b\r\n" % (len(arg), arg) for arg in args[1:]]
        self.append(b"".join(parts))

    def append(self, command: bytes) -> None:
        """Append a command that is in canonical form; raises Overloaded as `add` does."""
        size_bytes = self.size_bytes + len(command)
        if size_bytes > _COMMANDS_BYTES:
            raise Overloaded(
                f"a command of {len(command)} bytes does not fit an entry of"
                f" at most {limits.ENTRY_SIZE_BYTES} that has {self.size_bytes}"
            )
        self._parts.append(command)
        self.count += 1
        self.size_bytes = size_bytes

    def enqueue(self, waiter: Waiter) -> None:
        """Add the waiter for the `waiter.count` commands that were just appended."""
        if self._armed and (self.size_bytes >= self._wake_bytes or self.full):
            self._armed = False
            self._on_waiter()
        self.waiters.append(waiter)
        if waiter.deadline_s < self.deadline_s:
            self.deadline_s = waiter.deadline_s

    def rearm(self, size_bytes: int) -> None:
        """Call `on_waiter` at the first `enqueue` at which the batch has this size, or is full."""
        self._armed = True
        self._wake_bytes = size_bytes

    def take_waiters(self) -> list[Waiter]:
        """Return the waiters, and forget them."""
        waiters, self.waiters = self.waiters, []
        self.deadline_s = inf
        self.rearm(0)
        return waiters

    def take(self, ts_ms: int) -> bytes:
        """Return the entry's payload with the timestamp `ts_ms`, and empty the write batch."""
        payload = b"".join((_TIMESTAMP.pack(ts_ms), *self._parts))
        self.clear()
        return payload

    def clear(self) -> None:
        """Forget all commands."""
        self._parts = []
        self.count = 0
        self.size_bytes = 0
        self._charged_bytes = 0
