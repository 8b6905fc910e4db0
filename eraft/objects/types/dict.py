"""A replicated dict."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any, Generic, TypeVar

from eraft.objects.replicated import Replicated, read, write

K = TypeVar("K")
V = TypeVar("V")


class Dict(Replicated, Generic[K, V], name="eraft.Dict"):
    """A mapping that is ordered by its keys. A caller gets copies of the values.

    `d[key]`, `del d[key]`, `in`, `len` and `for` block. A coroutine awaits the methods instead.
    """

    @read
    def get(self, key: K, default: V | None = None) -> V | Any:
        """Return the value of a key, or the default."""
        return self.state.get(key, default)

    @read
    def contains(self, key: K) -> bool:
        """Return whether there is such a key."""
        return key in self.state

    @read
    def size(self) -> int:
        """Return the number of keys."""
        return len(self.state)

    @read
    def items(self, start: K | None = None, limit: int | None = None) -> list[tuple[K, V]]:
        """Return the keys with their values, or only `limit` of them from the key `start` on."""
        return [*islice(self.state.range(start), limit)]

    @read
    def keys(self) -> list[K]:
        """Return all keys."""
        return [*self.state]

    @read
    def wait_for_change(self, key: K, seen: V | None, timeout_s: float | None = None) -> V | None:
        """Return a key's value as soon as it differs from `seen`; TimeoutError after `timeout_s`.

        None stands for a missing key.
        """
        value: V | None = self.state.get(key)
        if value == seen:
            self.wait(timeout_s=timeout_s)
        return value

    @write
    def set(self, key: K, value: V) -> None:
        """Give a key a value."""
        self.state[key] = value

    @write
    def setdefault(self, key: K, default: V) -> V:
        """Give a key a value unless it has one, and return its value."""
        value: V = self.state.setdefault(key, default)
        return value

    @write
    def compare_and_set(self, key: K, expected: V | None, value: V) -> bool:
        """Give a key a value only if it has the expected one; return whether it had.

        None stands for a missing key.
        """
        if self.state.get(key) != expected:
            return False
        self.state[key] = value
        return True

    @write
    def update(self, items: dict[K, V]) -> None:
        """Set several keys in one step."""
        self.state.update(items)

    @write
    def pop(self, key: K, default: V | None = None) -> V | Any:
        """Remove a key and return its value. Return the default if there is no such key."""
        return self.state.pop(key, default)

    @write
    def clear(self) -> None:
        """Remove all keys."""
        self.state.clear()

    @read
    def __getitem__(self, key: K) -> V:
        value: V = self.state[key]
        return value

    @write
    def __delitem__(self, key: K) -> None:
        del self.state[key]

    def __setitem__(self, key: K, value: V) -> None:
        self.set(key, value)

    def __contains__(self, key: K) -> bool:
        return self.contains(key)

    def __len__(self) -> int:
        return self.size()

    def __iter__(self) -> Iterator[K]:
        return iter(self.keys())

    def __reversed__(self) -> Iterator[K]:
        return reversed(self.keys())
