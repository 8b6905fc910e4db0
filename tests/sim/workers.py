"""Clients that pop jobs, and what their nodes have sent to them."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from math import inf

from eraft import limits
from tests.sim.callers import Call, Caller
from tests.sim.check_state import Violation
from tests.sim.check_tickets import Moment
from tests.sim.commands import Refusal, parse
from tests.sim.conversation import Conversation

JOB = re.compile(rb"job\d+-of-some-length")
NOTE_WITHIN_S = 0.2
"""Of its reply: only so early a note is sure to fall into the grace."""
NOTE_TIMEOUT_US = 5_000_000
TURN_S = 0.1
"""By which the clock of a node's turn may be behind when the turn sends a reply."""
FAILURES = (b"-CLUSTERDOWN", b"-TIMEOUT", b"-TRYAGAIN")


@dataclass(slots=True)
class Pop:
    """A pop as its node has answered it, whether or not the client has stayed to read that."""

    call: Call
    front: Moment
    """When it was asked."""
    deadline_s: float
    """The earliest time for null, by the clock of its node."""
    written: float = inf
    """When the node has written the reply, which it sends after its turn."""
    sent: float = inf
    """When all of a reply that is no error was handed to the connection."""
    data: bytes = b""
    evictions: int = 0
    """Those of its front while it was blocked."""
    sent_s: float = inf
    """`sent`, by the clock of its node."""
    is_dropped: bool = False
    """Whether its worker has dropped the job, because the next command has failed."""
    is_returned: bool = False
    """Whether its job has returned after its front had stalled, or had turned a client away."""

    def on_returned(self) -> None:
        """Called when its job returns to the queue."""
        world, node_id = self.front.world, self.front.node_id
        if node_id in world.nodes:
            since_s = self.sent_s - TURN_S
            has_stalled = world.clocks(node_id)[1] - since_s >= limits.TICKET_STALL_S
            has_refused = world.nodes[node_id].service.tickets.graces.refused_s >= since_s
            self.is_returned |= has_stalled or has_refused

    @property
    def job(self) -> bytes | None:
        """The job that was sent."""
        found = JOB.search(self.data) if self.sent < inf else None
        return found[0] if found else None

    @property
    def losses(self) -> int:
        """How many jobs it may lose if `redeliver` does not cover it.

        That is one without a reply, and one for each eviction, after which its front asks again.
        """
        return (self.sent == inf and not self.call.refused) + self.evictions


class Worker(Caller):
    """A client that sends one command at a time."""

    is_patient = False
    """Whether its command may wait for ever."""
    excused_node = 0
    """The node at which a blocked command may wait for the time being."""
    _noting: tuple[Pop, int] | None = None
    """The pop whose note is not answered yet, and when the worker gives up."""

    @property
    def is_blocked(self) -> bool:
        """Whether it waits for the reply to a command that blocks."""
        return bool(self.waiting) and _blocks(self.waiting[0][1])

    def note(self, key: bytes, call: Call, pop: Pop) -> None:
        """Send a command before the job begins, as Celery does. Its failure drops the job."""
        conversation = self._conversation
        if conversation is None or conversation.closed or self.waiting:
            return
        node_id = conversation.node_id
        if node_id == pop.front.node_id and self._now_s(node_id) - pop.sent_s < NOTE_WITHIN_S:
            pop.is_dropped, self._noting = True, (pop, self.world.now_us + NOTE_TIMEOUT_US)
            conversation.on_written, conversation.on_sent = None, self._on_noted
            self.call(key, [call])

    def _on_noted(self, data: bytes) -> None:
        if self._noting is not None and data:
            self._noting[0].is_dropped, self._noting = data.startswith(FAILURES), None

    def leave(self, why: str) -> None:
        """A worker that leaves of its own accord keeps its job."""
        if self._noting is not None and self._conversation is not None:
            (pop, timeout_us), self._noting = self._noting, None
            pop.is_dropped = bool(self._conversation.closed) or self.world.now_us >= timeout_us
            self._conversation.on_sent = None
        super().leave(why)

    def look(self) -> None:
        if self._noting is not None and self.world.now_us >= self._noting[1]:
            self.leave("its note has timed out")
        if self.is_patient or (self.is_blocked and self.node_id == self.excused_node):
            self._since_us = self.world.now_us
        super().look()

    def pop(
        self, key: bytes, call: Call, timeout_s: float, on_sent: Callable[[Pop], None]
    ) -> Pop | None:
        """Send a pop, if any node runs."""
        conversation = self._connected()
        if conversation is None:
            return None
        pop = Pop(call, Moment.of(self.world, self.node_id), self._now_s(self.node_id) + timeout_s)
        conversation.on_written = partial(self._on_written, pop, conversation)
        conversation.on_sent = partial(self._on_sent, pop, on_sent)
        self.call(key, [call])
        return pop

    def _on_written(self, pop: Pop, conversation: Conversation) -> None:
        """A reply to a blocked client that has hung up before does not count as sent."""
        if not (conversation.has_hung_up and _blocks(pop.call)):
            pop.written = min(pop.written, self.histories.now())

    def _on_sent(self, pop: Pop, on_sent: Callable[[Pop], None], data: bytes) -> None:
        pop.data += data
        found = parse(pop.data, 0) if pop.written < inf and pop.sent == inf else None
        if found is not None and _blocks(pop.call):
            pop.evictions = len([*pop.front.evictions_since()])
        if found is not None and not isinstance(found[0], Refusal):
            pop.sent, pop.sent_s = self.histories.now(), self._now_s(pop.front.node_id)
            if pop.job is None and self._now_s(pop.front.node_id) < pop.deadline_s:
                raise Violation(f"early null: node {pop.front.node_id} ends {pop.call}")
            on_sent(pop)

    def _now_s(self, node_id: int) -> float:
        return self.world.clocks(node_id)[1]


def _blocks(call: Call) -> bool:
    return call.commands[0][0].startswith((b"B", b"XREAD"))
