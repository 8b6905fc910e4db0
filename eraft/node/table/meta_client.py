"""This node as a client of the metaserver.

Any part of the node that changes or queries the metaserver's state calls `MetaClient.request`. The
client sends the operation to the metaserver's leader, and repeats it until it gets an answer or its
deadline passes. Repeating is safe, because each request has an id, and the metaserver executes an
id only once.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import Any

from eraft import limits, schema
from eraft._impl import frames
from eraft.metaserver import operations
from eraft.metaserver.operation_kinds import Operation, Reading
from eraft.node.observers import Observers
from eraft.node.peers.outbox import Outbox
from eraft.node.routing.router import Router
from eraft.node.turn import Turn
from eraft.types import METASERVER_GID

META_RESEND_S = 0.3  # the time after which an unanswered request is sent again
Answer = dict[str, Any]
OnAnswer = Callable[[Answer], None]
"""Gets {"ok": ...} or {"error": text}."""
Handle = Callable[[bytes, OnAnswer], None]
"""Executes a request on this node, or answers that it is to be sent again."""

_SILENT = "the metaserver did not answer in time"
NO_METASERVER = f"{_SILENT}; whether it took the request is unknown"
REPORT_ID = "report"
"""The request id of reports, which nodes send as answers without a request."""
COPY_ID = "copy"
"""The request id of a question for the users that any node may answer from its own copy."""
TOO_MANY = "too many requests to the metaserver are waiting on this node"


@dataclass(slots=True)
class _Request:
    body: bytes
    on_answer: OnAnswer
    gone: Callable[[], bool]
    deadline_s: float
    send_s: float
    """When the request is sent next."""
    reads: bool
    """Whether the operation is a query, and so has no effect."""


class MetaClient:
    """The requests of this node that the metaserver has not answered yet."""

    def __init__(
        self,
        turn: Turn,
        router: Router,
        outbox: Outbox,
        random: Random,
        handle: Handle,
        *,
        on_copy: OnAnswer,
        observers: Observers,
    ) -> None:
        """Make the client of a node.

        `handle` takes the requests while the metaserver's leader is on this node. `on_copy` gets
        the answers to `ask_for_copy`.
        """
        self._turn = turn
        self._router = router
        self._outbox = outbox
        self._handle = handle
        self._requests: dict[str, _Request] = {}
        self._on_copy = on_copy
        self._observers = observers
        self.leader_known_s = turn.now_s
        """The last time at which this node knew a leader of the metaserver."""
        self._prefix = f"{router.node_id}-{random.getrandbits(48):012x}"
        self._count = 0

    def __len__(self) -> int:
        return len(self._requests)

    def request(
        self,
        operation: Operation,
        on_answer: OnAnswer,
        gone: Callable[[], bool] = bool,
        patience_s: float = 0.0,
    ) -> None:
        """Send an operation until it is answered, for limits.META_REQUEST_S and the patience.

        It is given up early once `gone` returns True: nobody waits for the answer then.
        """
        if len(self._requests) >= limits.META_REQUESTS:
            on_answer({"error": TOO_MANY})
            return
        self._count += 1
        request_id = f"{self._prefix}-{self._count}"
        body = operations.encode(request_id, operation, self._turn.wall_ms)
        # The receiving node would close the connection on a larger request.
        if len(body) > operation.max_bytes:
            limit = f"at most {operation.max_bytes}"
            on_answer({"error": f"the request to the metaserver has {len(body)} bytes, {limit}"})
            return
        now_s = self._turn.now_s
        self._requests[request_id] = _Request(
            body,
            on_answer,
            gone,
            now_s + limits.META_REQUEST_S + patience_s,
            now_s,
            isinstance(operation, Reading),
        )
        self.tick()

    def ask_for_copy(self, node_id: int) -> None:
        """Ask a node once for its copy of the users. In older releases only the leader answers."""
        body = operations.encode(COPY_ID, operations.ReadUsers(), self._turn.wall_ms)
        self._outbox.send_frame(node_id, frames.encode_frame(frames.META_REQUEST, body))

    def tick(self) -> None:
        """Send the requests that are due, and give up those past their deadline."""
        now_s = self._turn.now_s
        if self._router.leader(METASERVER_GID, now_s):
            self.leader_known_s = now_s
        for request_id, request in list(self._requests.items()):
            # A callback may have made a new request, and so have run this loop once more.
            if request_id not in self._requests:
                continue
            if request.deadline_s <= now_s or request.gone():
                del self._requests[request_id]
                # A change may have taken effect without an answer. A query has no effect.
                request.on_answer({"error": _SILENT if request.reads else NO_METASERVER})
            elif request.send_s <= now_s:
                request.send_s = now_s + META_RESEND_S
                self._send(request_id, request)

    def on_leader_changed(self) -> None:
        """Called when the metaserver may have another leader: ask that one at once."""
        for request in self._requests.values():
            request.send_s = self._turn.now_s
        self.tick()

    def on_reply(self, node_id: int, body: bytes) -> None:
        """Called with the META_REPLY frame of another node."""
        where = f"metaserver reply of node {node_id}"
        fields = schema.record(schema.document(body, where), where, ("request_id", "answer"))
        request_id = schema.name(fields["request_id"], f"{where}: request_id", minimum=1)
        answer = schema.mapping(fields["answer"], f"{where}: answer")
        if request_id == REPORT_ID:
            self._observers.on_report(node_id, answer)
        elif request_id == COPY_ID:
            self._on_copy(answer)
        else:
            self._settle(request_id, answer)

    def _settle(self, request_id: str, answer: Answer) -> None:
        """Take the answer to a request; one that says `retry` leaves the request waiting."""
        if answer.get("retry"):
            return
        request = self._requests.pop(request_id, None)
        if request is not None:
            request.on_answer(answer)

    def _send(self, request_id: str, request: _Request) -> None:
        router = self._router
        leader = router.leader(METASERVER_GID, self._turn.now_s)
        if leader == router.node_id:
            self._handle(request.body, lambda answer: self._settle(request_id, answer))
            return
        # A node that is not registered yet is not told who leads: it asks all members.
        members = (leader,) if leader else router.table.groups[METASERVER_GID].node_ids
        frame = frames.encode_frame(frames.META_REQUEST, request.body)
        for node_id in members:
            if node_id != router.node_id:
                self._outbox.send_frame(node_id, frame)


def encode_answer(request_id: str, answer: Answer) -> bytes:
    """Return the META_REPLY frame that carries an answer to another node."""
    body = schema.dumps({"request_id": request_id, "answer": answer})
    return frames.encode_frame(frames.META_REPLY, body)
