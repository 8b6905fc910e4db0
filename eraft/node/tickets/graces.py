"""A ticket is kept for a moment after its reply is sent: the *grace*.

Celery, RQ and huey send commands between the pop and the job, and drop the job if those fail. So a
front that dies just behind a reply must not have confirmed it. The grace ends early when the client
pops again or hangs up: so each connection has one job at most that can come twice.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable

from eraft import limits
from eraft.node.turn import Turn


class Graces:
    """The replies that are sent, but not yet confirmed."""

    def __init__(self, turn: Turn) -> None:
        self._turn = turn
        self._open: OrderedDict[int, tuple[float, Callable[[], None]]] = OrderedDict()
        """By the id of the client, oldest first: when each ends, and what confirms its reply."""

    def __len__(self) -> int:
        return len(self._open)

    def begin(self, client_id: int, confirm: Callable[[], None]) -> None:
        """Called when the kernel has a reply."""
        self.end(client_id)
        self._open[client_id] = self._turn.now_s + limits.TICKET_GRACE_S, confirm

    def end(self, client_id: int) -> None:
        """Confirm the last reply to a client, unless that is done."""
        if grace := self._open.pop(client_id, None):
            grace[1]()

    def tick(self) -> None:
        """Confirm the replies whose grace is over."""
        while self._open:
            client_id, (end_s, _) = next(iter(self._open.items()))
            if end_s > self._turn.now_s:
                break
            self.end(client_id)
