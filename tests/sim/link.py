"""A simulated connection for applications that are generators, and poll for their replies."""

from __future__ import annotations

from collections.abc import Generator

from tests.sim.commands import Refusal, Reply, parse
from tests.sim.conversation import Conversation, encoded
from tests.sim.portable_random import PortableRandom
from tests.sim.world import World

TIMEOUT_US = 6_000_000


class Link:
    """A connection to a database at a random node, which is made when it is needed."""

    def __init__(self, world: World, rng: PortableRandom, database: int) -> None:
        self.node_id = 0
        """The node of the last connection."""
        self._world = world
        self._rng = rng
        self._database = database
        self._conversation: Conversation | None = None

    def ask(self, *commands: list[bytes]) -> Generator[None, None, list[Reply] | None]:
        """Return the replies. After an error or a timeout, hang up and return None."""
        if not (yield from self.connect()):
            return None
        replies = yield from self.exchange(*commands)
        if len(replies) < len(commands) or any(isinstance(it, Refusal) for it in replies):
            self.hang_up()
            return None
        return replies

    def connect(self) -> Generator[None, None, bool]:
        """Connect if that is needed. Return whether there is a connection."""
        world = self._world
        if self._conversation is None and world.nodes:
            self.node_id = self._rng.choice(list(world.nodes))
            self._conversation = world.connect(self.node_id)
            yield from self.ask([b"SELECT", b"%d" % self._database])
        return self._conversation is not None

    def exchange(self, *commands: list[bytes]) -> Generator[None, None, list[Reply]]:
        """Return the replies that come before a timeout or the end of the connection."""
        world, conversation = self._world, self._conversation
        assert conversation is not None, "`connect` comes first"
        timeout_us = world.now_us + TIMEOUT_US
        conversation.send(b"".join(encoded(*it) for it in commands))
        replies: list[Reply] = []
        while len(replies) < len(commands):
            if found := parse(conversation.received, 0):
                replies.append(found[0])
                conversation.received = conversation.received[found[1] :]
            elif conversation.closed or world.now_us > timeout_us:
                break
            else:
                yield
        return replies

    def hang_up(self) -> None:
        if self._conversation is not None:
            self._conversation.hang_up()
            self._conversation = None
