"""The confirmation of a pop: its ticket is kept for a moment after the reply, the *grace*.

Celery, RQ and huey send commands between the pop and the job, and drop the job if those fail. So a
front that fails just after a reply must not have confirmed it.

`BucketSession` begins a grace with each reply, and `Grace.close` confirms the pop or returns its
element. The client's next pop confirms it early (`Graces.end`), if TCP has acknowledged the reply:
a pipelined pop was sent before the reply came, and proves nothing. If the grace ends by time or by
a hang-up, `verdicts.py` decides.

The leader may say that a reply is *held*, because it has a task of Celery. Time does not confirm
such a pop. The front does not learn whether the worker has noted the task: the group knows that,
and ignores the return of a task that has its note.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import Enum, auto
from itertools import chain
from math import inf
from typing import Any, Final, Protocol

from eraft import limits
from eraft._impl import celery_messages, resp
from eraft.errors import InvariantViolation
from eraft.node.session.connected_client import ConnectedClient
from eraft.node.tickets.evidence import Evidence
from eraft.node.turn import Turn

_LIST_POPS: Final = (b"BLPOP", b"BRPOP")


class Verdict(Enum):
    """The decision on a ticket: confirm its pop, return its element, or decide later."""

    DONE = auto()
    BACK = auto()
    """The element returns, and that does not count against it."""
    UNREAD = auto()
    """The element returns, because its worker has begun to read it and has not finished."""
    UNNOTED = auto()
    """The element is held, and its worker has left or stalled. It returns unless it has a note."""
    WAIT = auto()


_DONE = Verdict.DONE


class LegacyNote(Protocol):
    """The front's own wait for a note of Celery; see `eraft.node.legacy.front_notes`."""

    def judge(self) -> Verdict: ...
    def forget(self) -> None: ...


class TicketSession(Protocol):
    """The session that owns a ticket; see `BucketSession`."""

    bucket: int
    answered_s: float
    delayed_s: float

    def has_led_since(self, time_s: float) -> bool: ...
    def want_message(self) -> None: ...
    def report(self, serial: int, verdict: Verdict) -> None: ...


class Recipient(Protocol):
    """The command that gets a reply: the part of a `Claimant` that a grace needs."""

    client_id: int
    takes_elements: bool
    """Whether the command pops elements that `back` can return to their key."""

    @property
    def stored(self) -> Sequence[bytes]:
        """The command, with the stored names of its keys; empty for a script."""


class Grace:
    """A reply on its way to a client, until its ticket is reported as `done` or `back`."""

    def __init__(
        self, graces: Graces, session: TicketSession, serial: int, claimant: Recipient, reply: Any
    ) -> None:
        self._graces = graces
        self.session = session
        self.serial = serial
        self._client_id = claimant.client_id
        self.client = self._graces.clients[self._client_id].session
        self.database = self.client.database
        self.has_elements = claimant.takes_elements and _has_elements(reply)
        """Whether `back` would return anything."""
        self.began_s = self._graces.turn.now_s
        """When the kernel got the reply, or when the reply was given another grace."""
        self.due_s = self.began_s + limits.TICKET_GRACE_S
        """From when on each tick asks for a verdict."""
        self.start_bytes = -1
        """The offset of the reply in the socket's output; -1 if it is too small to be counted."""
        self.end_bytes = -1
        """The offset behind the reply in the socket's output; -1 until the kernel has it."""
        self.hung_up_s = -inf
        """When the client's connection ended; -inf while it is open."""
        self.followed_s = inf
        """When the client popped again; inf if it has not."""
        self.is_dropped = False
        """Whether the connection has ended before the kernel had all of the reply."""
        self.is_held = False
        self.legacy_note: LegacyNote | None = None
        self.evidence: Evidence | None = None
        """What `Verdicts` has found out so far."""
        self._is_closed = False

    @property
    def is_sent(self) -> bool:
        """Whether the kernel has the reply."""
        return self.end_bytes >= 0

    def connection(self) -> ConnectedClient:
        """Return the connection of the client, which must not have hung up."""
        return self._graces.clients[self._client_id]

    def on_receipt(self, is_sent: bool) -> None:
        """Called with True when the kernel has the reply, or with False if it never will."""
        if self._is_closed:
            return
        if is_sent:
            self.began_s = self._graces.turn.now_s
            self.end_bytes = self.client.socket.written_bytes
        else:
            self.is_dropped = True
            self._graces.decide(self)

    def has_arrived(self) -> bool:
        """Return whether the client's machine has acknowledged the reply. This asks the kernel."""
        return self.end_bytes >= 0 and self.ends_within(self.client.socket.count_acknowledged())

    def ends_within(self, acknowledged_bytes: int) -> bool:
        """Return whether so many bytes of the socket's output include the whole reply."""
        return 0 <= self.end_bytes <= acknowledged_bytes

    def close(self, verdict: Verdict) -> None:
        """End the grace: confirm the pop, or have its element returned."""
        self._is_closed = True
        if self.legacy_note is not None:
            self.legacy_note.forget()
        self._graces.forget(self)
        self.session.report(self.serial, verdict)


class Graces:
    """The replies that are not confirmed yet. Each grace is here once, until it is closed.

    `judge` gives the verdict on one of them, and `expect_note` is `FrontNotes.expect`.
    """

    def __init__(
        self,
        turn: Turn,
        clients: Mapping[int, ConnectedClient],
        judge: Callable[[Grace], Verdict],
        expect_note: Callable[[Grace, Sequence[bytes], bytes, Any], LegacyNote | None],
    ) -> None:
        self.turn = turn
        self.clients = clients
        self.refused_s = -inf
        """When this node last turned any client away. A grace from before then needs a verdict."""
        self._is_review_due = False
        self._judge = judge
        self._expect_note = expect_note
        self._open: dict[int, Grace] = {}
        """By the id of the client: its newest grace."""
        self._followed: dict[int, deque[Grace]] = {}
        """By the id of the client: earlier graces that wait for TCP's ACK, oldest first. The client
        has popped again after each of them. None of these queues is empty."""

    def __len__(self) -> int:
        return len(self._open) + sum(map(len, self._followed.values()))

    def begin(
        self, session: TicketSession, serial: int, claimant: Recipient, reply: Any, reply_bytes: int
    ) -> Grace:
        """Return the grace of a reply that goes to its client now."""
        client_id = claimant.client_id
        self.end(client_id)
        grace = self._open[client_id] = Grace(self, session, serial, claimant, reply)
        if grace.has_elements and not grace.client.has_popped:
            # A worker may connect for each job, and close with a reset, as Jedis does. That drops
            # a delayed acknowledgement, so its job would return for ever.
            grace.client.has_popped = True
            grace.client.socket.prompt_acknowledgement()
        # For a large reply, the verdict has to know whether the worker has begun to read it.
        if reply_bytes >= limits.COUNTED_JOB_BYTES:
            waiting_bytes = self.clients[client_id].replies.unread_bytes
            grace.start_bytes = grace.client.socket.written_bytes + waiting_bytes
        return grace

    def expect_legacy_note(self, grace: Grace, claimant: Recipient, reply: Any) -> None:
        """Wait for the note of a message of Celery here, as its group has not looked for one."""
        tag = celery_messages.delivery_tag(reply)
        if tag and grace.client.standalone:
            command = claimant.stored
            if command and command[0].upper() in _LIST_POPS:
                grace.legacy_note = self._expect_note(grace, command, tag, reply)

    def forget(self, grace: Grace) -> None:
        """Forget a grace that is closed."""
        client_id = grace._client_id
        if self._open.get(client_id) is grace:
            del self._open[client_id]
        elif len(self._followed[client_id]) > 1:
            self._followed[client_id].remove(grace)
        else:
            del self._followed[client_id]

    def end(self, client_id: int) -> None:
        """Called when a client pops again. That confirms its last pop, if the reply has arrived."""
        if (grace := self._open.get(client_id)) is None:
            return
        self._confirm_arrived(client_id)
        grace.followed_s = self.turn.now_s
        # After a timeout or a refusal the worker may have dropped its job, so a verdict is needed.
        if self.turn.now_s >= grace.due_s or self.refused_s >= grace.began_s:
            self.decide(grace)
        elif grace.has_arrived():
            grace.close(_DONE)
        if not grace._is_closed:
            self._followed.setdefault(client_id, deque()).append(self._open.pop(client_id))

    def _confirm_arrived(self, client_id: int) -> None:
        while client_id in self._followed and self._followed[client_id][0].has_arrived():
            self._followed[client_id][0].close(_DONE)

    def on_hang_up(self, client_id: int) -> None:
        """Called when the connection of a client is gone."""
        for grace in self._of(client_id):
            grace.hung_up_s = grace.due_s = self.turn.now_s
            self.decide(grace)

    def awaits_acknowledgement(self, client_id: int) -> bool:
        """Return whether a job would return if the socket of a client were closed now."""
        graces = reversed(self._of(client_id))
        return any(it.has_elements and it.is_sent and not it.has_arrived() for it in graces)

    def _of(self, client_id: int) -> list[Grace]:
        newest = [self._open[client_id]] if client_id in self._open else []
        return [*self._followed.get(client_id, ()), *newest]

    def on_refusal(self) -> None:
        """Called when this node turns any client away."""
        self.refused_s = self.turn.now_s
        self.review()

    def review(self) -> None:
        """Let the next tick ask for verdicts on the held replies too, which ticks usually skip."""
        self._is_review_due = True

    def tick(self) -> None:
        """Ask for the verdicts that are due."""
        if self._is_review_due:
            self._is_review_due = False
            for grace in self._open.values():
                grace.due_s = min(grace.due_s, grace.began_s + limits.TICKET_GRACE_S)
        for client_id in list(self._followed):
            self._confirm_arrived(client_id)
        due = [it[0] for it in self._followed.values()]  # TCP acknowledges the oldest reply first
        due += [it for it in self._open.values() if it.due_s <= self.turn.now_s]
        for grace in due:
            self.decide(grace)

    def decide(self, grace: Grace) -> None:
        """Close a grace, unless its verdict is to wait."""
        verdict = self._judge(grace)
        if verdict is not Verdict.WAIT:
            grace.close(verdict)

    def __iter__(self) -> Iterator[Grace]:
        return chain(self._open.values(), *self._followed.values())

    def check_invariants(self) -> None:
        """Raise InvariantViolation unless each grace is where a pop would seek it. For tests."""
        for client_id, grace in self._open.items():
            if grace.client.id != client_id or grace.followed_s < inf:
                raise InvariantViolation(f"graces: client {client_id} has the wrong newest one")
        for client_id, graces in self._followed.items():
            are_followed = [it.client.id == client_id and it.followed_s < inf for it in graces]
            if not (graces and all(are_followed)):
                raise InvariantViolation(f"graces: client {client_id} has the wrong earlier ones")


def _has_elements(reply: Any) -> bool:
    if isinstance(reply, list):
        return bool(reply)
    return not (reply is None or reply is resp.NO_ARRAY or type(reply) is resp.ReplyError)
