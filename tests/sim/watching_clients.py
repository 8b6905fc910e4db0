"""Clients that increment numbers with WATCH, GET, and a transaction with the new value.

Some watch another key of the bucket, which never exists. Only a move can foil their transactions.
"""

from __future__ import annotations

from tests.linear.checker import Operation
from tests.sim.check_state import Violation
from tests.sim.clients import MOVED, NOT_EXECUTED, Histories
from tests.sim.commands import Refusal, Reply, parse
from tests.sim.conversation import Conversation, encoded
from tests.sim.portable_random import PortableRandom
from tests.sim.world import World

PATIENCE_US = 8_000_000
HESITATIONS_US = (0, 0, 300_000, 1_500_000)
"""How long a client thinks at most before its transaction: much can happen meanwhile."""
SCRIPT = b"return redis.call(unpack(ARGV))"


class WatchingClient:
    """One client; a transaction that another client has foiled is no operation."""

    def __init__(self, world: World, histories: Histories, rng: PortableRandom) -> None:
        self.busy = False
        self.executed = 0
        self._world = world
        self._histories = histories
        self._rng = rng
        self._node = rng.choice(world.ids)
        self._key = self._watched = b""
        self.operation: Operation | None = None
        """The transaction, once it is sent."""
        self._next = 0
        """The number to write, while the client thinks."""
        self._replies: list[Reply] = []
        self._expected = 0
        self._sent_us = 0
        self._watched_us = 0
        """When it has heard that the key is watched."""
        self._conversation: Conversation | None = None

    def advance(self, key: bytes = b"") -> None:
        """Begin to increment a number, by default any, or notice that a reply does not come."""
        if self.busy:
            late = self._world.now_us - self._sent_us > PATIENCE_US
            if late or self._conversation is None or self._conversation.closed:
                self._give_up(self._rng.choice(self._world.ids))
            return
        self._key = key or self._rng.choice(self._histories.numbers)
        self._watched = key or self._rng.choice((self._key, b"{%b}never" % self._key))
        self.operation = None
        self._ask([b"WATCH", self._watched], [b"GET", self._key])

    def _ask(self, *commands: list[bytes]) -> None:
        world = self._world
        if self._conversation is None:
            if not world.nodes:
                return
            if self._node not in world.nodes:
                self._node = self._rng.choice([*world.nodes])
            self._conversation = world.connect(self._node)
            self._conversation.on_data = self._listen
        self.busy, self._sent_us = True, world.now_us
        self._replies, self._expected = [], len(commands)
        self._conversation.send(b"".join(encoded(*command) for command in commands))

    def _give_up(self, node_id: int) -> None:
        """Leave the connection; a transaction that was sent may take effect or not."""
        if self._conversation is not None:
            self._conversation.on_data = None
            self._conversation.hang_up()
        self._conversation, self._node, self.busy = None, node_id, False
        self._next = 0

    def _listen(self) -> None:
        conversation = self._conversation
        if conversation is None:
            return
        offset = 0
        while (found := parse(conversation.received, offset)) is not None:
            reply, offset = found
            self._replies.append(reply)
        conversation.received = conversation.received[offset:]
        if len(self._replies) < self._expected:
            return
        self.busy = False
        refusals = [reply for reply in self._replies if isinstance(reply, Refusal)]
        if self.operation is None and not refusals:
            self._watched_us = self._world.now_us
            value = self._replies[1]
            assert value is None or isinstance(value, bytes)
            self.busy, self._next = True, int(value or b"0") + 1
            thinks_us = self._rng.within((0, self._rng.choice(HESITATIONS_US)))
            self._world.later(thinks_us, 0, self.write)
        elif self.operation is not None:
            self._end(self.operation, self._replies[-1])
        if refusals:
            moved = [int(found[1]) for it in refusals if (found := MOVED.match(it))]
            self._give_up(moved[0] if moved else self._rng.choice(self._world.ids))

    def hurry(self) -> None:
        """Send the transaction before a move of the bucket ends, unless only that could foil it."""
        if self._watched == self._key:
            self.write()

    def write(self) -> None:
        """Send the transaction, if the client still thinks about it."""
        if not self._next:
            return
        number, self._next = b"%d" % self._next, 0
        self.operation = Operation("INCR", b"", self._histories.now())
        self._histories.of_key[self._key].append(self.operation)
        again = [[b"WATCH", self._watched]] * self._rng.randrange(2)  # the first one still counts
        write = [b"SET", self._key, number]
        if self._watched != self._key:
            write = [b"INCR", self._key]
        if self._rng.random() < 0.5:
            write = [b"EVAL", SCRIPT, b"1", self._key, *write]
        self._ask(*again, [b"MULTI"], write, [b"GET", self._key], [b"EXEC"])

    def _end(self, operation: Operation, reply: Reply) -> None:
        """Record the reply to EXEC: null if another client has changed the number."""
        history = self._histories.of_key[self._key]
        if isinstance(reply, list):
            number = int(reply[1])  # type: ignore[arg-type]
            if reply[0] not in (b"OK", number):
                raise Violation(f"answers: a transaction on {self._key!r} is answered {reply!r}")
            moved = self._world.checks.moves.arrived(self._key, self._watched_us, self._sent_us)
            was_absent = self._watched != self._key or number == 1
            if moved and not (was_absent and self._world.standalone):  # see `absent_keys.py`
                raise Violation(f"watch: {self._key!r} is with another group since it was watched")
            operation.result = number
            operation.returned = self._histories.now()
            self.executed += 1
        elif reply is None or (isinstance(reply, Refusal) and reply.startswith(NOT_EXECUTED)):
            history[:] = [it for it in history if it is not operation]
        elif not isinstance(reply, Refusal) or not reply.startswith(b"TIMEOUT"):
            raise Violation(f"answers: a transaction on {self._key!r} is answered {reply!r}")
