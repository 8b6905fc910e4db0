"""A replicated queue, with delays and leases.

The state has two *lines* of items, the queued and the claimed ones. An item's key is its line, the
time from which it can be taken, and an id. For a claimed item, that time is the end of its lease.
`get` takes the earliest item of both lines, so an item whose lease has ended is available again
without any further write.

The state also has a lower bound for the keys of each line. A scan begins there, because the store
would otherwise pass over all keys that were deleted lately.
"""

from __future__ import annotations

from math import inf
from typing import Any, Final, Generic, TypeAlias, TypeVar

from eraft.objects.replicated import Replicated, read, write
from eraft.objects.types.durations import check_duration

T = TypeVar("T")
Receipt: TypeAlias = tuple[str, float, int]
"""The key of an item: its line, the time from which it can be taken, and its id."""

_QUEUED: Final = "queued"
_CLAIMED: Final = "claimed"
_BOUND: Final = "bound"
_SIZE: Final = ("queue", "size")
"""The key of the number of items. A subclass may keep more in the state, so `len` cannot tell."""


class Queue(Replicated, Generic[T], name="eraft.Queue"):
    """Items in the order in which they become due. Without delays, that is first in, first out."""

    @write
    def put(self, item: T, delay_s: float = 0) -> None:
        """Add an item, which can be taken after the delay."""
        check_duration("delay_s", delay_s)
        self._add(_QUEUED, delay_s, item)

    @write
    def get(self, timeout_s: float | None = None) -> T:
        """Wait for an item, and remove it; TimeoutError after `timeout_s`.

        The item is lost if the caller dies before it is done with it. `claim` avoids that.
        """
        heads = [key for line in (_QUEUED, _CLAIMED) if (key := self._head(line))]
        first = min(heads, key=lambda key: key[1:], default=None)
        # `wait` does not return. It ends this run, and the call is repeated later.
        if first is None:
            self.wait(timeout_s=timeout_s)
        _, due_at, _ = first
        if due_at > self.now:
            self.wait(until=due_at, timeout_s=timeout_s)
        return self._remove(first)

    @write
    def claim(self, lease_s: float, timeout_s: float | None = None) -> tuple[Receipt, T]:
        """Wait for an item, and return a receipt and the item; TimeoutError after `timeout_s`.

        The item can be taken again after `lease_s`, unless `ack` gets the receipt.
        """
        check_duration("lease_s", lease_s)
        item = self.get(timeout_s)
        return self._add(_CLAIMED, lease_s, item), item

    @write
    def ack(self, receipt: Receipt) -> bool:
        """Remove a claimed item. Return False if it was taken again, or is removed already."""
        if not (isinstance(receipt, tuple | list) and receipt and receipt[0] == _CLAIMED):
            raise TypeError(f"{receipt!r} is not a receipt from `claim`")
        key = tuple(receipt)
        if key not in self.state:
            return False
        self._remove(key)
        return True

    @read
    def size(self) -> int:
        """Return the number of items, including the delayed and the claimed ones."""
        size: int = self.state.get(_SIZE, 0)
        return size

    def __len__(self) -> int:
        return self.size()

    def _add(self, line: str, after_s: float, item: T) -> Receipt:
        key = line, self.now + after_s, self.new_id()
        self.state[key] = item
        self.state[_BOUND, line] = min(key, self.state.get((_BOUND, line), key))
        self.state[_SIZE] = self.size() + 1
        return key

    def _remove(self, key: tuple[Any, ...]) -> T:
        self.state[_SIZE] = self.size() - 1
        item: T = self.state.pop(key)
        return item

    def _head(self, line: str) -> Receipt | None:
        """Return the first key of a line, and make that its lower bound."""
        bound = self.state.get((_BOUND, line))
        if bound is None:
            return None
        key: Receipt
        # `(line, inf)` is above all keys of the line. If there is none, the line needs no bound.
        for key, _ in self.state.range(bound, (line, inf)):
            self.state[_BOUND, line] = key
            return key
        del self.state[_BOUND, line]
        return None
