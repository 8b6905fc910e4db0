"""A ticket is kept for a moment after its reply is sent: the *grace*.

Celery, RQ and huey send commands between the pop and the job, and drop the job if those fail. So a
front that fails just behind a reply must not have confirmed it. The client's next pop confirms the
reply early, so a connection has one grace at most. Any other end needs a verdict: see `verdicts`.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Mapping
from enum import Enum, auto
from math import inf
from typing import Any, Protocol

from eraft import limits
from eraft._impl import resp
from eraft.node.session.connected_client import ConnectedClient
from eraft.node.turn import Turn


class Verdict(Enum):
    """What a front does with the ticket of a reply."""

    DONE = auto()
    BACK = auto()
    WAIT = auto()


class TicketSession(Protocol):
    """The session that owns a ticket; see `BucketSession`."""

    @property
    def bucket(self) -> int: ...
    @property
    def answered_s(self) -> float: ...
    @property
    def delayed_s(self) -> float: ...
    def has_led_since(self, time_s: float) -> bool: ...
    def probe(self) -> None: ...
    def report(self, serial: int, is_done: bool) -> None: ...


class Recipient(Protocol):
    """The command that gets a reply; see `Holder`."""

    client_id: int
    takes_elements: bool

    @property
    def is_followed(self) -> bool: ...


class Grace:
    """A reply on its way to a client, until its ticket is reported as `done` or `back`."""

    def __init__(
        self, graces: Graces, session: TicketSession, serial: int, holder: Recipient, reply: Any
    ) -> None:
        self.session, self.serial, self._client_id = session, serial, holder.client_id
        self.client = graces.clients[self._client_id].session
        self.database = self.client.database
        self.has_elements = holder.takes_elements and _has_elements(reply)
        """Whether `back` would return anything."""
        self.began_s = graces.turn.now_s
        """When the kernel got the reply, or when the reply was given another grace."""
        self.due_s = self.began_s + limits.TICKET_GRACE_S
        """From when on each tick asks for a verdict."""
        self.end_bytes = -1
        """The offset behind the reply in the socket's output; -1 until the kernel has it."""
        self.hung_up_s = -inf
        self.is_followed = False
        """Whether the client has popped again."""
        self.evidence: Any = None
        """What `Verdicts` has found out so far."""
        self._graces = graces
        self._holder: Recipient | None = holder
        """None once it needs no receipt. The command would keep its connection in memory."""

    @property
    def is_sent(self) -> bool:
        """Whether the kernel has the reply."""
        return self.end_bytes >= 0

    def on_receipt(self, is_sent: bool) -> None:
        """Called with True when the kernel has the reply, or with False if it never will."""
        holder, self._holder = self._holder, None
        if holder is None:
            return
        if is_sent and not holder.is_followed and self._graces.holds(self):
            self.began_s, self.end_bytes = self._graces.turn.now_s, self.client.socket.written_bytes
        else:
            self.close(is_sent)

    def close(self, is_done: bool) -> None:
        """Report its ticket."""
        self._holder = None
        self._graces.forget(self)
        self.session.report(self.serial, is_done)


class Graces:
    """The replies that are not confirmed yet. `judge` gives the verdict on one of them."""

    def __init__(
        self, turn: Turn, clients: Mapping[int, ConnectedClient], judge: Callable[[Grace], Verdict]
    ) -> None:
        self.turn = turn
        self.clients = clients
        self.refused_s = -inf
        """When this node last turned any client away. Later replies need no verdict for that."""
        self._judge = judge
        self._open: OrderedDict[int, Grace] = OrderedDict()
        """By the id of the client, in the order of `due_s`."""

    def __len__(self) -> int:
        return len(self._open)

    def begin(self, session: TicketSession, serial: int, holder: Recipient, reply: Any) -> Grace:
        """Return the grace of a reply that goes to its client now."""
        client_id = holder.client_id
        if client_id in self._open:
            self.end(client_id)
            self._open.pop(client_id, None)  # an earlier reply waits only for its receipt
        grace = self._open[client_id] = Grace(self, session, serial, holder, reply)
        if grace.has_elements and not grace.client.has_popped:
            # A worker may connect for each job, and close with a reset, as Jedis does. That drops
            # a delayed acknowledgement, so its job would return for ever.
            grace.client.has_popped = True
            grace.client.socket.prompt_acknowledgement()
        return grace

    def holds(self, grace: Grace) -> bool:
        """Return whether a grace is that of its client's newest reply, and is not closed."""
        return self._open.get(grace._client_id) is grace

    def forget(self, grace: Grace) -> None:
        """Forget a grace that is closed."""
        if self.holds(grace):
            del self._open[grace._client_id]

    def end(self, client_id: int) -> None:
        """Called when a client pops again."""
        grace = self._open.get(client_id)
        if grace is None or grace.end_bytes < 0:
            return
        if self.turn.now_s < grace.due_s and self.refused_s < grace.began_s:
            grace.close(True)
        else:
            grace.is_followed = True
            self._decide(grace)

    def on_hang_up(self, client_id: int) -> None:
        """Called when the connection of a client is gone."""
        if (grace := self._open.get(client_id)) is not None:
            grace.hung_up_s = grace.due_s = self.turn.now_s
            self._open.move_to_end(client_id, last=False)
            self._decide(grace)

    def awaits_acknowledgement(self, client_id: int) -> bool:
        """Return whether a job would return if the socket of a client were closed now."""
        grace = self._open.get(client_id)
        if grace is None or not grace.has_elements:
            return False
        return bool(grace.client.socket.count_acknowledged() < grace.end_bytes)

    def tick(self) -> None:
        """Ask for the verdicts that are due."""
        due = []
        for grace in self._open.values():
            if grace.due_s > self.turn.now_s:
                break
            due.append(grace)
        for grace in due:
            self._decide(grace)

    def _decide(self, grace: Grace) -> None:
        verdict = self._judge(grace)
        if verdict is not Verdict.WAIT:
            grace.close(verdict is Verdict.DONE)


def _has_elements(reply: Any) -> bool:
    if isinstance(reply, list):
        return bool(reply)
    return not (reply is None or reply is resp.NO_ARRAY or type(reply) is resp.ReplyError)
