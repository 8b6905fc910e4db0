"""Overtaking: short requests pass the slow scripts of other connections.

A leader cuts a batch, which means that it ends the batch early, once its scripts have used up a
turn. Many workers may each wait with a script that fills a turn, as in a burst of due jobs. A
request behind them would have to wait for them all. So a queue learns from each cut which scripts
are slow, and leaves their calls out of every second batch.

No request passes an earlier one of its own connection. The batches in between take all requests in
their order, so a stream of short requests cannot starve a script. A wrong guess only costs an extra
batch.

The `RelayQueue` uses this in standalone mode, and the `ScriptQueue` in cluster mode.
"""

from collections.abc import Callable
from typing import Generic, TypeVar

from eraft import limits

T = TypeVar("T")


class Overtaking(Generic[T]):
    """The slow scripts of one queue, and whether its next batch leaves without them.

    `script_of` returns the SHA1, text or name of a request's script, or b"" if it has none.
    """

    def __init__(
        self, script_of: Callable[[T], bytes], connection_of: Callable[[T], object]
    ) -> None:
        self._script_of = script_of
        self._connection_of = connection_of
        self._slow: set[bytes] = set()
        """The scripts that count as slow. A script is forgotten once no call of it waits."""
        self._is_due = False
        """Whether the next batch may leave the slow scripts behind."""
        self._is_overtaking = False
        """Whether the last batch has left slow scripts behind."""

    def on_cut(self, last: T, done: int, left: int) -> None:
        """Called when a batch was cut behind the request `last`.

        The batch has executed `done` requests, and `left` ones still wait.
        """
        self._is_due = not self._is_overtaking
        # The script counts as slow if the waiting requests would fill several more such batches.
        if left >= limits.BACKLOG_BATCHES * done and (script := self._script_of(last)):
            self._slow.add(script)

    def split(self, waiting: list[T]) -> tuple[list[T], list[T]]:
        """Return the requests for the next batch, and those that they overtake."""
        is_due = self._is_due
        self._is_due = self._is_overtaking = False
        if not (is_due and self._slow):
            return waiting, []
        self._slow.intersection_update(map(self._script_of, waiting))
        short: list[T] = []
        overtaken: list[T] = []
        held = set()
        for request in waiting:
            connection = self._connection_of(request)
            if connection in held or self._script_of(request) in self._slow:
                held.add(connection)
                overtaken.append(request)
            else:
                short.append(request)
        self._is_overtaking = bool(short and overtaken)
        return (short, overtaken) if self._is_overtaking else (waiting, [])
