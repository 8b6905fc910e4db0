"""Clients of standalone mode that repeat nothing, and know each reply in advance.

Each connection has keys of its own, with the same names in two databases. So a request that takes
effect twice, out of order, in the wrong database or after its refusal shows in the next reply.
"""

from __future__ import annotations

from collections import deque
from itertools import count

from eraft import limits
from tests.sim.check_state import Violation
from tests.sim.check_tickets import Moment
from tests.sim.clients import NOT_EXECUTED, RELAYED_PATIENCE_US, TOO_EARLY, Histories
from tests.sim.commands import Refusal, parse
from tests.sim.conversation import encoded
from tests.sim.ledger import CERTAIN, STEPS, Ledger, Step, transaction
from tests.sim.portable_random import PortableRandom
from tests.sim.world import World

DATABASES = (1, 4)
"""The bucket of 4 is near that of 0, which other clients flush."""
PAUSE_US = (10_000, 500_000)
LENGTHS = (1, 1, 2, 4, 8)
SELECT_SHARE = 0.1
TRANSACTION_SHARE = 0.15
_AFTER_HOLD = (b"TIMEOUT", b"CLUSTERDOWN")
_UNKNOWN = (b"TIMEOUT", b"LOADING", TOO_EARLY)
"""After these errors the state of the keys or of the connection is unknown."""


class LedgerClient:
    """One connection."""

    def __init__(self, world: World, node_id: int, name: str, resp3: bool) -> None:
        self.errors: list[bytes] = []
        self.pending: deque[tuple[Step, float]] = deque()
        """The unanswered requests, each with the time of the node when it was sent."""
        self._world = world
        self._node_id = node_id
        self._name = f"ledger {name} at node {node_id}"
        self._ledgers = {number: Ledger(f"{name}:".encode(), resp3) for number in DATABASES}
        self._database = 0
        self._replies = 0
        """The number of replies so far to the commands of the first pending request."""
        self._since_us = 0
        self._opened = Moment.of(world, node_id)
        self._conversation = world.connect(node_id)
        self._conversation.on_data = self._listen
        hello = Step([[b"HELLO", b"3" if resp3 else b"2"]], lambda reply: reply)
        self.send([hello, self._select(DATABASES[0])])

    @property
    def closed(self) -> bool:
        """Whether either end has closed the connection."""
        return bool(self._conversation.closed)

    def pipeline(self, rng: PortableRandom) -> list[Step]:
        """Draw the next requests."""
        return [self._draw(rng) for _ in range(rng.choice(LENGTHS))]

    def audit(self) -> list[Step]:
        """Return requests whose replies show all keys."""
        return [
            step
            for number, ledger in self._ledgers.items()
            for step in (self._select(number), transaction([make(ledger) for make in CERTAIN]))
        ]

    def send(self, steps: list[Step]) -> None:
        """Send requests as one pipeline."""
        world = self._world
        if not self.pending:
            self._since_us = world.now_us
        self.pending += [(step, self._now_s) for step in steps]
        commands = [words for step in steps for words in step.commands]
        world.trace(f"{self._name} asks: {b', '.join(map(b' '.join, commands)).decode()}")
        self._conversation.send(b"".join(encoded(*words) for words in commands))

    def look(self) -> None:
        """Raise Violation if a reply takes too long."""
        if self.closed or not self.pending or self._node_id in self._world.paused:
            self._since_us = self._world.now_us
        elif self._world.now_us - self._since_us > RELAYED_PATIENCE_US:
            raise Violation(f"answers: {self._name} gets no reply to {self.pending[0][0].commands}")

    @property
    def _now_s(self) -> float:
        return self._world.clocks(self._node_id)[1]

    def _draw(self, rng: PortableRandom) -> Step:
        ledger = self._ledgers[self._database]
        if rng.random() < SELECT_SHARE:
            return self._select(rng.choice(DATABASES))
        if rng.random() < TRANSACTION_SHARE:
            return transaction([make(ledger) for make in rng.sample(CERTAIN, 3)])
        return rng.choice(STEPS)(ledger)

    def _select(self, database: int) -> Step:
        self._database = database
        return Step([[b"SELECT", b"%d" % database]], lambda _: b"+OK\r\n")

    def _listen(self) -> None:
        conversation = self._conversation
        while not self.closed and (found := parse(conversation.received, 0)) is not None:
            reply, end = found
            data, conversation.received = conversation.received[:end], conversation.received[end:]
            self._world.trace(f"{self._name} hears: {data!r}")
            if not self.pending:
                raise Violation(f"answers: {self._name} gets {data!r} without a request")
            step, sent_s = self.pending[0]
            self._since_us = self._world.now_us
            self._replies = (self._replies + 1) % len(step.commands)
            if not self._replies:
                self.pending.popleft()
            if isinstance(reply, Refusal):
                self._on_error(step, reply, self._now_s - sent_s)
            elif not self._replies and data != (right := step.execute(data)):
                self._on_surprise(step, data, right)

    def _on_surprise(self, step: Step, data: bytes, right: bytes) -> None:
        """Give up if a job that this client has got may have returned.

        Whether a front may give a job back is checked with the workers of `workers.py`.
        """
        front = self._opened
        if not (step.uses_jobs and (front.has_failed_since() or front.has_returned_since())):
            raise Violation(
                f"exactly once: {self._name} gets {data!r} for {step.commands}, not {right!r}"
            )
        self._give_up()

    def _give_up(self) -> None:
        self._conversation.closed = "the client has given up"
        self._conversation.hang_up()

    def _on_error(self, step: Step, error: bytes, waited_s: float) -> None:
        self.errors.append(error)
        what = f"{self._name} gets {error!r} for {step.commands}"
        hold_s = limits.HOLD_LONGEST_S + self._conversation.client.session.patience_s
        if error.startswith(_AFTER_HOLD) and waited_s < hold_s - limits.TICK_S:
            raise Violation(f"early error: {what} after {waited_s:.2f} s")
        if not error.startswith((*_UNKNOWN, *NOT_EXECUTED)):
            raise Violation(f"answers: {what}")
        if error.startswith(_UNKNOWN) or step.blocks:  # its job may be in a ticket for a while
            self._give_up()


class LedgerClients:
    """Two clients at each node, of RESP2 and RESP3. They send together, and so share batches."""

    def __init__(self, histories: Histories, rng: PortableRandom) -> None:
        self.limits: dict[str, object] = {}
        self._world = histories.world
        self._rng = rng
        self._clients: dict[tuple[int, bool], LedgerClient] = {}
        self._numbers = count()
        self._stopped = self._audited = False

    def start(self) -> None:
        """Send pipelines until `stop`."""
        world, rng = self._world, self._rng
        if self._stopped:
            return
        for client in self._clients.values():
            client.look()
        node_id = rng.choice(world.ids)
        if node_id in world.nodes and node_id not in world.checks.destroyed:
            for resp3 in rng.sample((False, True), rng.choice((1, 2))):
                client = self._client(node_id, resp3)
                if len(client.pending) < max(LENGTHS):
                    client.send(client.pipeline(rng))
        world.later(rng.within(PAUSE_US), 0, self.start)

    def stop(self) -> None:
        """Send no more pipelines."""
        self._stopped = True

    def finish(self) -> bool:
        """Read all keys once more; return whether all replies have come."""
        world = self._world
        clients = [
            client
            for (node_id, _), client in self._clients.items()
            if not client.closed and node_id in world.others(*world.checks.destroyed)
        ]
        for client in () if self._audited else clients:
            client.send(client.audit())
        self._audited = True
        return not any(client.pending for client in clients)

    def check(self) -> None:
        """Do nothing: each reply was checked when it came."""

    def _client(self, node_id: int, resp3: bool) -> LedgerClient:
        client = self._clients.get((node_id, resp3))
        if client is None or client.closed:
            client = LedgerClient(self._world, node_id, str(next(self._numbers)), resp3)
            self._clients[node_id, resp3] = client
        return client
