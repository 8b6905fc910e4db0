"""The front's side of tickets: the entry point for this node's blocked commands.

`clients/blocking/` asks for tickets here, and `clients/script_tickets.py` adopts those of scripts.
`Front` keeps one `BucketSession` for each bucket, and passes the leaders' notices on to it. A node
can have thousands of sessions, so only those that have messages or heartbeats to send get ticks.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import count
from typing import Any

from eraft.errors import InvariantViolation
from eraft.node.relay.relays import Relays
from eraft.node.routing.router import Router
from eraft.node.tickets.bucket_session import BucketSession, Claim, Claimant
from eraft.node.tickets.graces import Graces
from eraft.node.tickets.ticket_frames import HeadFields, Notice, TicketChannel
from eraft.shardkv.tickets.messages import FIRST_RESERVED


class Front:
    """The tickets of this node's clients.

    `confirms_first` returns whether `redeliver` is `never`: then a pop is confirmed before its
    reply is sent, so that no element comes twice.
    """

    def __init__(
        self, router: Router, relays: Relays, graces: Graces, confirms_first: Callable[[], bool]
    ) -> None:
        self.turn = relays.turn
        self.router = router
        self.channel = TicketChannel(relays.channel)
        self.confirms_first = confirms_first
        self.graces = graces
        self.sessions: dict[int, BucketSession] = {}
        """By bucket."""
        self._relays = relays
        self._start = relays.start
        self._reserved = count(FIRST_RESERVED)
        self._active: dict[BucketSession, None] = {}
        """All sessions that have tickets or messages, and perhaps some that had until lately."""
        self._ticking: dict[BucketSession, None] = {}
        """The active sessions whose `is_ticking` is set."""
        self.channel.on_notice = self._on_notice

    @property
    def waiting(self) -> int:
        """How many clients wait with a ticket that is in the log."""
        return sum(it.waiting for it in self._active)

    @property
    def is_settled(self) -> bool:
        """Whether all graces have ended, and are reported to the leaders that can be reached."""
        return not self.graces and all(it.is_stuck or not it.is_sending for it in self._ticking)

    def ask(self, claimant: Claimant, bucket: int, call: bytes) -> Claim:
        """Ask for a ticket. A client that pops again also ends the grace of its last reply."""
        self.graces.end(claimant.client_id)
        return self._session(bucket).ask(claimant, call)

    def reserve(self) -> int:
        """Return the serial number for a ticket that a script may take, in any bucket."""
        return next(self._reserved)

    def adopt(self, claimant: Claimant, bucket: int, serial: int) -> Claim:
        """Claim the ticket that a script has taken."""
        return self._session(bucket).adopt(claimant, serial)

    def _session(self, bucket: int) -> BucketSession:
        if (session := self.sessions.get(bucket)) is None:
            linger = self._relays.linger_of(bucket)
            session = self.sessions[bucket] = BucketSession(self, bucket, linger)
        return session

    def looks_after(self, bucket: int, start: int) -> bool:
        """Return whether the tickets that a start of this node has in a bucket need no eviction.

        Those of the present start are in use. Those of an earlier one end with the first message of
        a new session.
        """
        return bucket in self.sessions or start == self._start.number

    def start_number(self) -> int:
        """Return the number of this start, 0 while it is not durable."""
        if not self._start.number:
            # Have the number made durable. The sessions send their messages once it is.
            self._start.count(self.route_again)
        return self._start.number

    def activate(self, session: BucketSession) -> None:
        """Called when a session has something to send."""
        self._active[session] = self._ticking[session] = None
        session.is_ticking = True

    def tick(self) -> None:
        """Repeat messages, and send heartbeats."""
        self.graces.tick()
        for session in list(self._ticking):
            if session.needs_ticks:
                session.tick()
            else:
                del self._ticking[session]
                session.is_ticking = False
                if not session.has_tickets:
                    del self._active[session]

    def route_again(self, reconnected: int = 0) -> None:
        """Called when leaders may have changed, or frames to the node `reconnected` may be lost."""
        for session in self._ticking:
            session.route_again(reconnected)

    def on_ownership_changed(self) -> None:
        """Called when this node may serve other buckets."""
        for session in self._active:
            session.on_ownership_changed()

    def check_invariants(self) -> None:
        """Raise InvariantViolation unless the graces and all sessions are sound. For tests."""
        self.graces.check_invariants()
        for bucket, session in self.sessions.items():
            if session.is_ticking != (session in self._ticking):
                raise InvariantViolation(f"tickets of a front: bucket {bucket} has wrong ticks")
            if session in self._active:
                session.check_invariants()
            elif session.has_tickets or session.is_sending or session.is_ticking:
                raise InvariantViolation(f"tickets of a front: bucket {bucket} is not active")

    def _on_notice(self, node_id: int, notice: Notice, head: HeadFields, content: Any) -> None:
        bucket, _, start, _, _ = head
        if start == self._start.number and (session := self.sessions.get(bucket)) is not None:
            session.on_notice(node_id, notice, head, content)
