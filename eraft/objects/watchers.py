"""Wakeups for the calls of one member that wait for a change of some rows.

The `Client` adds a future for each waiting call, with the keys of the rows that its method has
read. `ObjectMachine` calls `Watchers.wake` with the rows that each applied call has changed.
`Lines` keeps one change from waking many equal calls at once.
"""

from __future__ import annotations

from asyncio import Future
from collections.abc import Collection, Hashable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import islice


class Watchers:
    """Futures that end with the next change of some rows."""

    def __init__(self) -> None:
        self._by_key: dict[Hashable, dict[Future[None], None]] = {}
        self._all: dict[Future[None], None] = {}
        """All futures. Dicts serve as ordered sets, so the longest-waiting call is woken first."""

    def __bool__(self) -> bool:
        return bool(self._all)

    def add(self, wakeup: Future[None], keys: Collection[Hashable]) -> None:
        """Complete the future when one of the keys changes. To stop watching, cancel the future."""
        self._all[wakeup] = None
        for key in keys:
            self._by_key.setdefault(key, {})[wakeup] = None
        wakeup.add_done_callback(partial(self._remove, keys))

    def _remove(self, keys: Collection[Hashable], wakeup: Future[None]) -> None:
        del self._all[wakeup]
        for key in keys:
            watching = self._by_key.get(key, {})
            watching.pop(wakeup, None)
            if not watching:
                self._by_key.pop(key, None)

    def watches(self, key: Hashable) -> bool:
        return key in self._by_key

    def wake(self, keys: Iterable[Hashable]) -> None:
        """Called with the keys that have changed."""
        for key in keys:
            _wake(self._by_key.pop(key, ()))

    def wake_all(self) -> None:
        """Let each call look again, as anything may have changed."""
        _wake(self._all)


class Lines:
    """The waiting writes that are alike, such as those of the workers of one queue.

    Only the first call of a line watches the rows. Otherwise one new item would make all of them
    run and log their calls, and all but one would wait again. A call that leaves its line wakes the
    next two that sleep. So after a large change, the number of calls that try doubles in each
    round.
    """

    def __init__(self, watchers: Watchers) -> None:
        self._watchers = watchers
        self._lines: dict[Hashable, dict[Place, None]] = {}

    @contextmanager
    def joined(self, name: Hashable) -> Iterator[Place]:
        """Yield a place at the end of a line. To be woken, a call watches its place as a key."""
        line = self._lines.setdefault(name, {})
        place = Place(line)
        line[place] = None
        try:
            yield place
        finally:
            del line[place]
            if not line:
                del self._lines[name]
            self._watchers.wake([*islice(filter(self._watchers.watches, line), 2)])


class Place:
    """The place of one call in a line."""

    def __init__(self, line: dict[Place, None]) -> None:
        self._line = line

    @property
    def is_first(self) -> bool:
        return next(iter(self._line), None) is self

    @property
    def others(self) -> list[Place]:
        return [it for it in self._line if it is not self]


def _wake(wakeups: Iterable[Future[None]]) -> None:
    for wakeup in wakeups:
        if not wakeup.done():
            wakeup.set_result(None)
