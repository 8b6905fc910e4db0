"""Clients that send commands on single keys, and record the history of every key.

Each client is a thread with its own connections, which waits for a reply before it goes on. It
repeats a command only if that was certainly not executed. A command stays in the history as unknown
if its connection broke, if no reply came, or if the reply was "outcome unknown". Its value is never
written again.
"""

from __future__ import annotations

import threading
import time
from collections import Counter, defaultdict
from collections.abc import Sequence
from random import Random
from typing import TYPE_CHECKING

from eraft._impl import hashing
from eraft.types import BUCKETS
from tests.cluster.nodes import Wire, command
from tests.linear.checker import Operation
from tests.sim.commands import Refusal, Reply, parse

if TYPE_CHECKING:
    from tests.chaos.load import Load

ANSWER_S = (0.3, 1.0, 3.0)
"""How long clients wait for a reply, each one of these. Nodes answer every command within 2.5 s."""
CONNECT_S = 0.3
BACK_OFF_S = 0.01
INTERVAL_S = 0.004
"""The pause between two batches of a client. It keeps histories short enough to check."""
KEYS = 6
KEY_OPERATIONS = 250
"""A key is replaced by a new one after so many operations, so that its history stays short."""
PIPELINE = 4
REFUSED_S = 60.0

NOT_EXECUTED = (b"-MOVED", b"-CLUSTERDOWN", b"-TRYAGAIN", b"-MISCONF", b"-LOADING")
UNKNOWN = b"-TIMEOUT"
REFUSALS = (b"EXECABORT", *(it[1:] for it in (*NOT_EXECUTED, UNKNOWN)))

Words = list[bytes]

COMMANDS = {
    "list": ["APPEND", "GET"],
    "register": ["SET", "SET", "APPEND", "GET", "GET", "GET"],
    "counter": ["INCR", "INCR", "GET"],
}


def kind_of(key: str) -> str:
    return key.partition(":")[0]


def group_of(key: str) -> int:
    """Return which of the first two groups owns the key, before buckets move."""
    return 1 if hashing.bucket_of(key.encode()) < BUCKETS // 2 else 2


class Keys:
    """A few keys at a time. Each is replaced by a new one after so many operations.

    Their names are kind:NAMEnumber.
    """

    def __init__(
        self,
        count: int = KEYS,
        name: str = "",
        kinds: Sequence[str] = tuple(COMMANDS),
        operations: int = KEY_OPERATIONS,
    ) -> None:
        self._name = name
        self._kinds = kinds
        self._operations = operations
        self._lock = threading.Lock()
        self._made = 0
        self._left = Counter[str]()
        self._current = [self._make() for _ in range(count)]

    def _make(self) -> str:
        kind = self._kinds[self._made % len(self._kinds)]
        self._made += 1
        key = f"{kind}:{self._name}{self._made}"
        self._left[key] = self._operations
        return key

    def draw(self, rng: Random, count: int) -> str:
        """Choose a key for `count` operations."""
        with self._lock:
            number = rng.randrange(len(self._current))
            key = self._current[number]
            self._left[key] -= count
            if self._left[key] <= 0:
                self._current[number] = self._make()
            return key


class Client(threading.Thread):
    """One client. If it is pinned to a node, it only reads, and only there.

    Attributes:
        history: the operations by key, without those that were certainly not executed.
        answered: the number of operations with a known outcome, by group.
        refused: the number of commands that were certainly not executed, and sent again.
        counts: the number of operations with a known outcome that the run's summary names, by kind.
        failure: the error that ended the client, "" without one.
    """

    def __init__(self, load: Load, number: int, pinned: str = "") -> None:
        super().__init__(name=f"client {number}", daemon=True)
        self.stopping = load.stopping
        self.history: dict[str, list[Operation]] = defaultdict(list)
        self.answered = Counter[int]()
        self.refused = 0
        self.counts = Counter[str]()
        self.failure = ""
        self._load = load
        self._number = number
        self._chance = Random(f"{load.seed} {number}")
        self._batch = PIPELINE if number % 4 == 1 else 1
        self._pinned = pinned
        self._answer_s = ANSWER_S[number % 3]
        self._values = 0
        self._connections: dict[str, tuple[Wire, int]] = {}
        self._opened = 0
        self._positions = 0
        self._leaders: dict[int, str] = {}

    def run(self) -> None:
        try:
            self._load.enter()
            self._work()
        except Exception as error:
            self.failure = f"{self.name}: {error!r}"
        finally:
            self.close()

    def _work(self) -> None:
        """Send commands until the run ends."""
        while not self.stopping.wait(INTERVAL_S):
            key = self._load.keys.draw(self._chance, self._batch)
            self.execute(key, [self._draw(key) for _ in range(self._batch)])

    def read(self, key: str) -> None:
        """Read all that is at a key."""
        self.execute(key, [("GET", b"")])

    def close(self) -> None:
        for wire, _ in self._connections.values():
            wire.close()

    def _draw(self, key: str) -> tuple[str, bytes]:
        name = "GET" if self._pinned else self._chance.choice(COMMANDS[kind_of(key)])
        return name, self._value() if name in ("SET", "APPEND") else b""

    def _value(self) -> bytes:
        """Return a new value; none is the beginning of another."""
        self._values += 1
        return b"%d.%d>" % (self._number, self._values)

    def execute(self, key: str, commands: list[tuple[str, bytes]]) -> None:
        """Send commands on one key, and repeat those that were not executed.

        A pinned client does not repeat them.
        """
        give_up_s = time.monotonic() + REFUSED_S
        while commands := self._attempt(key, commands):
            self.refused += len(commands)
            if self._pinned or self.stopping.wait(BACK_OFF_S):
                return
            assert time.monotonic() < give_up_s, f"{commands} on {key} are refused for too long"

    def _attempt(self, key: str, commands: list[tuple[str, bytes]]) -> list[tuple[str, bytes]]:
        """Send the commands once. Return those that were certainly not executed."""
        gid = group_of(key)
        where = self._pinned or self._leaders.pop(gid, "")
        where = where or self._chance.choice(self._load.addresses)
        try:
            wire, connection = self._connect(where)
        except OSError:
            return commands
        operations = []
        for name, value in commands:
            self._positions += 1
            now_s = time.monotonic()
            operations.append(
                Operation(name, value, now_s, connection=connection, position=self._positions)
            )
        refused: list[Operation] = []
        try:
            wire.send(b"".join(encode(key, operation) for operation in operations))
            # A generator, so that `refused` is right up to the operation at which it may break.
            refused.extend(op for op in operations if not self._receive(wire, gid, op))
            if not refused:
                self._leaders[gid] = where
        except OSError:
            # Operations with a reply are known, all later ones are unknown.
            self._connections.pop(where)[0].close()
        self.history[key] += [op for op in operations if op not in refused]
        return [(op.name, op.value) for op in refused]

    def _receive(self, wire: Wire, gid: int, operation: Operation) -> bool:
        """Wait for the reply. Return False if the command was certainly not executed."""
        line = wire.line()
        if not line.endswith(b"\r\n"):
            raise ConnectionResetError("closed before the end of the reply")
        if line.startswith(NOT_EXECUTED):
            if line.startswith(b"-MOVED"):
                self._leaders[gid] = line.split()[2].decode()
            return False
        if line.startswith(UNKNOWN):
            operation.connection = 0  # it may take effect after later commands of the connection
            return True
        operation.result = result(wire, line)
        operation.returned = time.monotonic()
        self.answered[gid] += 1
        return True

    def ask(self, tag: str, commands: list[Words]) -> Reply:
        """Send commands on keys with this hash tag once. Return the last reply, or any refusal."""
        gid = group_of(tag)
        where = self._leaders.pop(gid, "") or self._chance.choice(self._load.addresses)
        try:
            wire, _ = self._connect(where)
        except OSError:
            return Refusal(b"CLUSTERDOWN there is no connection")
        try:
            wire.send(b"".join(command(*it) for it in commands))
            replies = self._replies(where, len(commands))
        except OSError:
            self._connections.pop(where)[0].close()
            return Refusal(UNKNOWN[1:])
        refusals = [it for it in replies if isinstance(it, Refusal)]
        if not refusals:
            self._leaders[gid] = where
            return replies[-1]
        if refusals[0].startswith(b"MOVED"):
            self._leaders[gid] = refusals[0].split()[2].decode()
        if commands[0][0] == b"WATCH":  # some of the keys may be watched
            self._connections.pop(where)[0].close()
        found = refusals[-1]
        assert found.startswith(REFUSALS), f"{commands} is answered {found!r}"
        return found

    def _replies(self, where: str, count: int) -> list[Reply]:
        return receive(self._connections[where][0], count)

    def _connect(self, where: str) -> tuple[Wire, int]:
        """Return the connection to a node, and its number, which is unique among all clients."""
        if where not in self._connections:
            wire = Wire(where, CONNECT_S)
            wire.socket.settimeout(self._answer_s)
            if self._pinned and not self._load.is_standalone and wire.ask("READONLY") != b"+OK\r\n":
                wire.close()
                raise ConnectionRefusedError("the node is new, and does not know the users yet")
            self._opened += 1
            self._connections[where] = wire, self._number * 1_000_000 + self._opened
        return self._connections[where]


def encode(key: str, operation: Operation) -> bytes:
    return command(operation.name, key, *([operation.value] if operation.value else []))


def result(wire: Wire, line: bytes) -> bytes | int | str | None:
    """Return the reply that begins with this line."""
    if line == b"+OK\r\n":
        return "OK"
    if line.startswith(b":"):
        return int(line[1:])
    assert line.startswith(b"$"), f"a command of the load was answered {line!r}"
    length = int(line[1:])
    if length < 0:
        return None
    body = wire.file.read(length + 2)
    if len(body) < length + 2:
        raise ConnectionResetError("closed before the end of the reply")
    return body[:-2]


def receive(wire: Wire, count: int) -> list[Reply]:
    """Wait for so many replies."""
    data, offset = b"", 0
    replies: list[Reply] = []
    while len(replies) < count:
        found = parse(data, offset)
        if found is not None:
            replies.append(found[0])
            offset = found[1]
        elif more := wire.socket.recv(65536):
            data += more
        else:
            raise ConnectionResetError("closed before the end of the replies")
    return replies
