"""A simulated connection for applications, with callbacks for replies and pushes."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any

from tests.sim.commands import Refusal, parse
from tests.sim.world import World

PUSHES = ([b"message"], [b"pmessage"], [b"invalidate"])


class CallbackClient:
    """A connection that passes each reply to a callback, and gives up at its first error."""

    def __init__(self, world: World, node_id: int, name: str) -> None:
        self.node_id = node_id
        self.name = name
        self.callbacks: deque[Callable[[Any], object]] = deque()
        self.on_push: Callable[[Any], object] = bool
        self.conversation = world.connect(node_id)
        self.conversation.on_data = self._listen
        self.is_ready = False
        self._world = world

    @property
    def is_open(self) -> bool:
        return not self.conversation.closed and self.node_id not in self._world.checks.destroyed

    def ask(self, request: str, on_last: Callable[[Any], object]) -> None:
        commands = request.split("; ")
        self._world.trace(f"{self.name} at node {self.node_id} asks: {request}")
        self.callbacks += [*[bool] * (len(commands) - 1), on_last]
        self.conversation.send("\r\n".join(commands))

    def _listen(self) -> None:
        conversation = self.conversation
        while (found := parse(conversation.received, 0)) is not None:
            reply, conversation.received = found[0], conversation.received[found[1] :]
            self._world.trace(f"{self.name} hears: {reply!r}")
            is_push = isinstance(reply, list) and reply[:1] in PUSHES
            (self.callbacks.popleft() if self.callbacks and not is_push else self.on_push)(reply)
            self.is_ready = not isinstance(reply, Refusal)
            if not self.is_ready:
                self.leave()
                return

    def leave(self) -> None:
        conversation = self.conversation
        conversation.on_data = None
        if not conversation.closed:
            conversation.closed = "the client has given up"
            conversation.hang_up()
