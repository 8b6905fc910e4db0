"""Clients that repeat a request with the same token until it is answered: it takes effect once."""

from __future__ import annotations

from collections import deque

from eraft import limits
from tests.linear.checker import Operation
from tests.sim.check_state import Violation
from tests.sim.clients import MOVED, NO_ANSWERS, Histories
from tests.sim.commands import Refusal, parse
from tests.sim.conversation import Conversation, encoded
from tests.sim.portable_random import PortableRandom
from tests.sim.world import World

AGAIN_US = 1_500_000
"""After so long without a reply the client asks again, perhaps another node."""
PAUSE_US = 20_000
REPEATED = 0.3
"""How often the client repeats a request that was answered, in place of the next one."""
REMEMBERED = 10
COMMANDS = (
    (b"INCR",),
    (b"EVAL", b"return redis.call('incr', KEYS[1])", b"1"),
)


class TokenClient:
    """One client that increments numbers, each time until it knows the result."""

    def __init__(
        self, world: World, histories: Histories, number: int, rng: PortableRandom
    ) -> None:
        self.operation: Operation | None = None
        """The increment that is under way, or is repeated although its result is known."""
        self._world = world
        self._histories = histories
        self._number = number
        self._rng = rng
        self._count = 0
        self._node = rng.choice(world.ids)
        self._request = b""
        self._answered: deque[tuple[bytes, Operation]] = deque(maxlen=REMEMBERED)
        self._sent_us = 0
        self._conversation: Conversation | None = None
        self._clock_ms = 0
        self._first_sent: dict[bytes, tuple[bytes, int]] = {}
        """By request: its key, and the log's clock when it was first sent."""
        self._read_log_clock()

    def begin(self) -> None:
        """Begin with the next increment, or repeat an earlier one."""
        if self._answered and self._rng.random() < REPEATED:
            self._request, self.operation = self._rng.choice([*self._answered])
            self._send()
        else:
            self.increment(self._histories.numbers, self._node)

    def increment(self, keys: list[bytes], node_id: int) -> None:
        """Begin to increment one of these numbers, by a request to this node."""
        key = self._rng.choice(keys)
        self._count += 1
        token = b"%d.%d" % (self._number, self._count)
        command = (*self._rng.choice(COMMANDS), key)
        self._request = encoded(b"ERAFT.ONCE", key, token, *command)
        self._first_sent[self._request] = key, self._read_log_clock()
        self.operation = Operation("INCR", b"", self._histories.now())
        self._histories.of_key[key].append(self.operation)
        if node_id == self._node:
            self._send()
        else:
            self._ask_again(node_id)

    def look(self) -> None:
        """Ask again if the reply does not come."""
        if self.operation is None:
            return
        conversation, world = self._conversation, self._world
        lost = conversation is None or conversation.closed
        if lost or world.now_us - self._sent_us > AGAIN_US:
            self._ask_again(self._rng.choice(world.ids))

    def _ask_again(self, node_id: int) -> None:
        if self._conversation is not None:
            self._conversation.on_data = None
            self._conversation.hang_up()
            self._conversation = None
        self._node = node_id
        self._send()

    def _send(self) -> None:
        world = self._world
        self._sent_us = world.now_us
        if self._conversation is None:
            if self._node not in world.nodes:
                return
            self._conversation = world.connect(self._node)
            self._conversation.on_data = self._listen
        self._conversation.send(self._request)

    def _listen(self) -> None:
        conversation = self._conversation
        found = None if conversation is None else parse(conversation.received, 0)
        if conversation is None or found is None:
            return
        conversation.received = b""
        reply, operation = found[0], self.operation
        if operation is None:
            raise Violation(f"answers: a token client gets {reply!r} without a request")
        if isinstance(reply, Refusal) and reply.startswith(NO_ANSWERS):
            moved = MOVED.match(reply)
            node_id = int(moved[1]) if moved else self._rng.choice(self._world.ids)
            self._world.later(PAUSE_US, 0, self._advance, operation, node_id)
            return
        if not isinstance(reply, int):
            raise Violation(f"answers: {self._request!r} is answered {reply!r}")
        key, first_sent_ms = self._first_sent[self._request]
        if self._read_log_clock() - first_sent_ms >= limits.TOKEN_MS:
            # Wrong wall clocks have put the group's clock forward, so the token may have expired.
            self._histories.of_key[key].append(Operation("INCR", b"", operation.called))
        elif operation.known and reply != operation.result:
            first = operation.result
            raise Violation(f"answers: {self._request!r} was answered {first}, and then {reply}")
        if not operation.known:
            operation.result = reply
            operation.returned = self._histories.now()
            self._answered.append((self._request, operation))
        self.operation = None

    def _read_log_clock(self) -> int:
        """Return the newest timestamp that any replica was seen to have applied."""
        replicas = (it for node in self._world.nodes.values() for it in node.replicas.values())
        self._clock_ms = max([self._clock_ms, *(replica.clock_ms for replica in replicas)])
        return self._clock_ms

    def _advance(self, operation: Operation, node_id: int) -> None:
        if self.operation is operation:
            self._ask_again(node_id)
