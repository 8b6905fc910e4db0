"""Requests to several nodes that wait for the answers of all, but not beyond a deadline.

`client_broadcast.py` and `scripts/script_broadcast.py` use this to collect their answers.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Generic, TypeVar

from eraft.node.turn import Turn

_Answer = TypeVar("_Answer")


@dataclass(slots=True)
class _Request(Generic[_Answer]):
    node_ids: set[int]
    deadline_s: float
    on_done: Callable[[dict[int, _Answer]], None]
    answers: dict[int, _Answer] = field(default_factory=dict)


class Broadcasts(Generic[_Answer]):
    """The unanswered requests of one kind. Their owner sends and receives the frames."""

    def __init__(self, turn: Turn) -> None:
        self._turn = turn
        self._last_id = 0
        self._requests: dict[int, _Request[_Answer]] = {}

    def begin(
        self, node_ids: set[int], timeout_s: float, on_done: Callable[[dict[int, _Answer]], None]
    ) -> int:
        """Begin a request, and return its id.

        `on_done` gets the answers by node, once all have arrived or the timeout has passed.
        """
        self._last_id += 1
        request_id = self._last_id
        if node_ids:
            self._requests[request_id] = _Request(node_ids, self._turn.now_s + timeout_s, on_done)
        else:
            on_done({})
        return request_id

    def on_answer(self, node_id: int, request_id: int, answer: _Answer) -> None:
        """Called with the answer of a node, which may be late."""
        request = self._requests.get(request_id)
        if request is not None and node_id in request.node_ids:
            request.answers[node_id] = answer
            if len(request.answers) == len(request.node_ids):
                self._requests.pop(request_id).on_done(request.answers)

    def tick(self) -> None:
        """Stop waiting for nodes that do not answer."""
        for request_id, request in list(self._requests.items()):
            if request.deadline_s <= self._turn.now_s:
                self._requests.pop(request_id).on_done(request.answers)
