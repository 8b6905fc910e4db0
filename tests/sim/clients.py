"""Clients that follow redirections and record their operations for the linearizability checker."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from math import inf

from eraft import databases
from tests.linear.checker import DECLARED, Operation
from tests.shardkv.random_commands import on_key
from tests.sim.checks import Violation
from tests.sim.commands import Refusal, Reply, in_transaction, parse, result_of, words_of
from tests.sim.conversation import Conversation, encoded
from tests.sim.portable_random import PortableRandom
from tests.sim.world import START_MS, World

NOT_EXECUTED = (
    b"EXECABORT",
    b"MOVED",
    b"CLUSTERDOWN",
    b"TRYAGAIN",
    b"MISCONF",
    b"READONLY",
    b"LOADING",
)
TOO_EARLY = b"ERR Protocol error: invalid multibulk length"
"""A node that has just started takes ten arguments until it knows its users."""
NO_ANSWERS = (*NOT_EXECUTED, TOO_EARLY, b"TIMEOUT")
"""All other errors are answers, which a command may give."""
ABORTED = b"; nothing was executed"
"""The end of the error of a script or transaction that has met a limit."""
PATIENCE_US = 12_000_000
"""Every pipeline must be answered in this time, also one whose commands wait for one another."""
RELAYED_PATIENCE_US = 60_000_000
"""The same for relayed pops and for commands behind long ones, which never time out."""

MOVED = re.compile(rb"MOVED \d+ 10\.0\.0\.(\d+):")

TRANSACTIONS = 0.3
"""The share of operations that are sent as a transaction, of those that can be."""
SCRIPTS = 0.2
"""The share of declared commands that a script calls."""
WRITES = frozenset(("SET", "SETNX", "SETXX", "SETPX", "APPEND", "GETSET"))
"""Commands that write a value."""
MOMENTS_PER_US = 1000
LIFETIMES_MS = (50, 500, 500, 3000)


@dataclass(slots=True)
class Histories:
    """The operations of all clients on each key, in the order of their calls and replies."""

    world: World
    texts: list[bytes]
    numbers: list[bytes]
    pairs: list[bytes]
    """Each `{...}` stands for two keys that are written and read together."""
    others: list[bytes]
    """On these keys clients use all declared commands."""
    early_us: int = 0
    late_us: int = 0
    """How much earlier or later than its time to live a key may expire."""
    wall_clocks: bool = True
    """Whether wall clocks are right. Only then can absolute expiry times be checked."""
    time_lost: list[tuple[int, int]] = field(default_factory=list)
    """Moments at which the leader of a group did not know how much time had passed, each after the
    one since when it did not."""
    patience_us: int = PATIENCE_US
    scripts: bool = False
    """Whether clients also use scripts for numbers. Then several of an entry have the same key."""
    paddings: tuple[int, ...] = (0,)
    """The numbers of bytes that may be added to a value."""
    of_key: dict[bytes, list[Operation]] = field(default_factory=dict)
    pipelined: dict[bytes, list[Operation]] = field(default_factory=dict)
    """The same for the keys of `pipelining_clients.py`, which other clients only flush."""
    moment: int = 0

    def __post_init__(self) -> None:
        self.of_key = {key: [] for key in (*self.texts, *self.numbers, *self.pairs, *self.others)}

    @property
    def of_all_keys(self) -> dict[bytes, list[Operation]]:
        """The histories that have to be linearizable."""
        return self.of_key | self.pipelined

    def now(self) -> int:
        """Return a moment that follows simulated time and is later than all others."""
        self.moment = max(self.moment + 1, self.world.now_us * MOMENTS_PER_US)
        return self.moment

    def lose_time(self, clock_ms: int) -> None:
        """Record that a leader knows only that it is later than the group's last entry."""
        now, since = self.now(), (clock_ms - START_MS) * 1000 * MOMENTS_PER_US
        self.time_lost.append((min(since, now), now))

    def expiry_window(self, called: float, lifetime_ms: int) -> tuple[float, float]:
        """Return the earliest and the latest moment at which a key that is set at once expires."""
        end_us = lifetime_ms * 1000
        return (
            called + max(0, end_us - self.early_us) * MOMENTS_PER_US,
            called + (end_us + self.late_us) * MOMENTS_PER_US,
        )

    def widen_lifetimes(self) -> None:
        """Let keys expire at any time if their leader did not know the time meanwhile."""
        for operation in {id(op): op for history in self.touched(b"") for op in history}.values():
            if operation.lapses is not None:
                called, latest = operation.called, operation.lapses[1]
                if any(called <= end and start <= latest for start, end in self.time_lost):
                    operation.lapses = (called, inf)

    def touched(self, key: bytes) -> list[list[Operation]]:
        """Return the histories that get an operation on the key; an empty key stands for all."""
        return [self.of_all_keys[key]] if key else list(self.of_all_keys.values())

    def remove(self, key: bytes, operation: Operation) -> None:
        """Remove an operation that was certainly not executed."""
        for history in self.touched(key):
            history[:] = [op for op in history if op is not operation]


class SimulatedClient:
    """One client. It never repeats a command that may have been executed."""

    def __init__(
        self,
        world: World,
        histories: Histories,
        number: int,
        rng: PortableRandom,
        readonly: bool = False,
    ) -> None:
        """Make a client. With `readonly` it only reads, from the node that it is connected to."""
        self.world = world
        self.histories = histories
        self.number = number
        self.rng = rng
        self.readonly = readonly
        self.executed = 0
        self.waiting: list[tuple[bytes, Operation | None]] = []
        """The key and the operation for each reply to come, None for those before that to EXEC."""
        self._orders = 0
        """Counts the connections, and also the writes that have timed out: commands that are sent
        after a timeout are no longer ordered behind that write."""
        self._count = 0
        self._node = 0
        self._since_us = 0
        self._has_handshake = True
        """Whether the node has answered READONLY, if the client has sent that."""
        self._conversation: Conversation | None = None

    def send(self, commands: list[tuple[str, bytes]]) -> None:
        """Send a pipeline of commands, each a name and a key."""
        conversation = self._connected()
        if conversation is None:
            return
        if not self.waiting:
            self._since_us = self.world.now_us
        said = []
        called = self.histories.now()
        connection = self._connection
        for name, key in commands:
            self._count += 1
            value = self._value() if name in WRITES else b""
            operation = Operation(name, value, called, connection=connection, position=self._count)
            parts: list[list[bytes]] = []
            if name in DECLARED:
                operation.tag = databases.TAGS[0] if self.world.standalone else b""
                args = on_key(self.rng, key, reads_only=name == "READ")
                if self.rng.random() < TRANSACTIONS:
                    parts = [args, on_key(self.rng, key, reads_only=name == "READ")]
                    operation.parts = tuple(map(tuple, parts))
                else:
                    operation.args = tuple(args)
                    operation.in_lua = self.rng.random() < SCRIPTS
                    if operation.in_lua:
                        script = b"EVAL_RO" if name == "READ" else b"EVAL"
                        args = [script, b"return redis.pcall(unpack(ARGV))", b"1", key, *args]
            else:
                args = words_of(operation, key, self._lifetime(operation))
                by_script = self.histories.scripts and key in self.histories.numbers
                if by_script and not self.readonly and self._count % 2:
                    script = b"return redis.call(ARGV[1], KEYS[1])"
                    args = [b"EVAL", script, b"1", key, name.encode()]
                if key[:1] == b"{" and name != "SETNX" and self.rng.random() < TRANSACTIONS:
                    parts = in_transaction(name, args)
            sent = [[b"MULTI"], *parts, [b"EXEC"]] if parts else [args]
            said += sent
            self.waiting += [(key, None)] * (len(sent) - 1)
            self.waiting.append((key, operation))
            for history in self.histories.touched(key):
                history.append(operation)
            if name == "FLUSHSOME":
                self._flushes_twice(operation)
        self._transmit(conversation, said)

    @property
    def unanswered(self) -> list[Operation]:
        """The operations whose replies are still to come."""
        return [it for _, it in self.waiting if it is not None]

    @property
    def _connection(self) -> int:
        """The number that operations share if they take effect in their order."""
        return self.number * 100_000 + self._orders

    def _transmit(self, conversation: Conversation, said: list[list[bytes]]) -> None:
        """Send commands in up to two pieces."""
        data = b"".join(encoded(*args) for args in said)
        if self.world.trace_lines is not None:
            asked = ", ".join(" ".join(map(shown, args)) for args in said)
            self.world.trace(f"client {self.number} asks node {self._node}: {asked}")
        cut = self.rng.randrange(len(data) + 1)
        conversation.send(*(part for part in (data[:cut], data[cut:]) if part))

    def _flushes_twice(self, operation: Operation) -> None:
        """Let a flush count twice: a key may move on to another group that the node leads."""
        operation.connection = 0  # neither of the two has to come first
        for history in self.histories.touched(b""):
            history.append(operation)

    def _value(self) -> bytes:
        """Return a new value; no value is the beginning of another."""
        padding = b"-" * self.rng.choice(self.histories.paddings)
        return b"<%d.%d%b>" % (self.number, self._count, padding)

    def _lifetime(self, operation: Operation) -> tuple[bytes, bytes]:
        """Return the option for the time to live of a SETPX, and its argument."""
        if operation.name != "SETPX":
            return b"", b""
        lifetime_ms = self.rng.choice(LIFETIMES_MS)
        operation.lapses = self.histories.expiry_window(operation.called, lifetime_ms)
        if self.rng.random() < 0.5:
            return b"PX", b"%d" % lifetime_ms
        if not self.histories.wall_clocks:
            operation.lapses = (operation.called, inf)
        return b"PXAT", b"%d" % (START_MS + self.world.now_us // 1000 + lifetime_ms)

    def _connected(self) -> Conversation | None:
        world = self.world
        if self._conversation is None and world.nodes:
            if self._node not in world.nodes:
                self._node = self.rng.choice(list(world.nodes))
            self._orders += 1
            self._conversation = world.connect(self._node)
            self._conversation.on_data = self.listen
            if self.readonly and not world.standalone:
                self._has_handshake = False
                self._conversation.send("READONLY")
        return self._conversation

    def go_to(self, node_id: int) -> None:
        """Send the next commands to this node."""
        if self._node != node_id or self._conversation is None:
            self.leave("to connect to another node")
            self._node = node_id

    def leave(self, why: str) -> None:
        """Close the connection, or notice that it is closed. Unanswered commands stay unknown."""
        conversation, self._conversation = self._conversation, None
        if conversation is None:
            return
        self.world.trace(f"client {self.number} leaves node {self._node}: {why}")
        conversation.on_data = None
        conversation.hang_up()
        self._has_handshake = True
        self._node = 0 if self.rng.random() < 0.5 else self._node
        self.waiting.clear()

    def look(self) -> None:
        """Notice a closed connection. Violation if a reply takes too long."""
        conversation = self._conversation
        if conversation is None:
            return
        self._since_us = max(self._since_us, self.world.resumed_us.get(self._node, 0))
        if conversation.closed:
            self.leave(conversation.closed)
        elif self.waiting and self._node in self.world.paused:
            self._since_us = self.world.now_us
        elif self.waiting and self.world.now_us - self._since_us > self.histories.patience_us:
            raise Violation(
                f"answers: client {self.number} gets no reply from node {self._node}:"
                f" {self.waiting[0][1]}"
            )

    def listen(self) -> None:
        """Record the replies that have come."""
        conversation = self._conversation
        if conversation is None:
            return
        moved = 0
        offset = 0
        data = conversation.received
        moment = self.histories.now()
        while (found := parse(data, offset)) is not None:
            reply, offset = found
            if not self._has_handshake:
                if reply != b"OK" and not reply.startswith(b"LOADING"):  # a node that is new
                    raise Violation(f"answers: client {self.number} gets {reply!r} for READONLY")
                self._has_handshake = True
                continue
            if not self.waiting:
                raise Violation(f"answers: client {self.number} gets {data!r} without a request")
            key, operation = self.waiting.pop(0)
            if operation is None:
                found_node = MOVED.match(reply) if isinstance(reply, Refusal) else None
                moved = int(found_node[1]) if found_node else moved
            else:
                moved = self._told(key, operation, moment, reply) or moved
            self._since_us = self.world.now_us
        conversation.received = data[offset:]
        if moved and not self.waiting:
            self.leave("moved")
            # A client that reads from followers tries any node, not always the leader.
            self._node = self.rng.choice(self.world.ids) if self.readonly else moved

    def _told(self, key: bytes, operation: Operation, moment: int, reply: Reply) -> int:
        """Record a reply. Return the node to go on with, 0 to stay."""
        if self.world.trace_lines is not None:
            self.world.trace(
                f"client {self.number} hears from node {self._node}: {operation.name}"
                f" {key.decode()} {operation.value.decode()} -> {shown(reply)}"
            )
        declared = operation.args or operation.parts
        if declared and isinstance(reply, Refusal) and reply.endswith(ABORTED):
            self.histories.remove(key, operation)
            self.executed += 1  # it would get the same reply again
            return 0
        if isinstance(reply, Refusal) and (not declared or reply.startswith(NO_ANSWERS)):
            return self._refused(key, operation, reply)
        operation.returned = moment
        if operation.lapses is not None:
            earliest, latest = operation.lapses
            operation.lapses = (earliest, latest + moment - operation.called)
        self.executed += 1
        operation.result = result_of(operation, key, reply)
        # A conditional write that has had no effect need not be in the log.
        is_declined = operation.name in ("SETNX", "SETXX") and operation.result == 0
        if operation.value and not is_declined:
            self.world.checks.commits.acknowledged(operation.value, f"client {self.number}")
        return 0

    def _refused(self, key: bytes, operation: Operation, error: bytes) -> int:
        """Record an error. Return the node to go on with, 0 to stay."""
        if error.startswith((*NOT_EXECUTED, TOO_EARLY)):
            if operation.value:
                self.world.checks.commits.refused(operation.value, f"client {self.number}")
            self.histories.remove(key, operation)
            found = MOVED.match(error)
            return int(found[1]) if found else int(self.rng.choice(self.world.ids))
        only_reads = operation.name == "GET" and key in self.histories.texts
        if error != b"TIMEOUT outcome unknown" or (only_reads and not self.world.standalone):
            raise Violation(f"answers: {operation} is answered {error!r}")
        # Reads that were sent behind this command no longer wait for it (seed 98).
        operation.connection = 0
        self._orders += 1
        return 0


def shown(reply: Reply) -> str:
    """Return a reply, or an argument, as the trace shows it."""
    if isinstance(reply, list):
        return " and ".join(map(shown, reply))
    if isinstance(reply, bytes):
        return reply.decode(errors="backslashreplace")
    return "nothing" if reply is None else str(reply)
