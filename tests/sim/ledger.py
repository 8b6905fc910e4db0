"""A model of keys that only one connection uses, so that each byte of each reply is known."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from tests.sim.conversation import encoded

INCREMENT = b"return redis.call('INCR', ARGV[1] .. 'count')"
"""A script that puts its key together, as those of BullMQ do."""
IF_ODD = b"if (redis.call('GET', KEYS[1]) or 0) %% 2 == 1 then %b end return 0" % INCREMENT
"""A script that may only read at one attempt, and write at another."""
SHARED = b"shared"
"""The only key that all connections use."""


@dataclass(slots=True, frozen=True)
class Step:
    """A request. The reply to its last command is that of the request."""

    commands: list[list[bytes]]
    execute: Callable[[bytes], bytes]
    """Takes the reply that has come, changes the model, and returns the right reply."""

    @property
    def blocks(self) -> bool:
        """Whether it takes a ticket."""
        return self.commands[0][0] == b"BLPOP"

    @property
    def uses_jobs(self) -> bool:
        """Whether its reply depends on the list of jobs."""
        return any(word.endswith(b":jobs") for words in self.commands for word in words)


class Ledger:
    """The keys with one prefix in one database. They have different hash slots."""

    def __init__(self, prefix: bytes, resp3: bool) -> None:
        self._prefix = prefix
        self._resp3 = resp3
        self._count = self._score = self._field = self._length = self._pushes = 0
        self._jobs: list[bytes] = []
        self._null = b"_\r\n" if resp3 else b"$-1\r\n"

    def read(self) -> Step:
        """Return a fast-path read."""
        return self._step("GET .count", lambda _: _bulk(self._count) if self._count else self._null)

    def increment(self) -> Step:
        """Return a fast-path write."""
        return self._step("INCR .count", self._incremented)

    def append(self) -> Step:
        """Return a write that copies its value."""

        def execute(_: bytes) -> bytes:
            self._length += 1
            return b":%d\r\n" % self._length

        return self._step("APPEND .text x", execute)

    def score(self) -> Step:
        """Return a write whose reply is a double in RESP3."""

        def execute(_: bytes) -> bytes:
            self._score += 1
            return b",%d\r\n" % self._score if self._resp3 else _bulk(self._score)

        return self._step("ZINCRBY .scores 1 member", execute)

    def change_hash(self) -> Step:
        """Return a write of the hash."""

        def execute(_: bytes) -> bytes:
            self._field += 1
            return b":%d\r\n" % self._field

        return self._step("HINCRBY .hash field 1", execute)

    def read_hash(self) -> Step:
        """Return a slow read, whose reply is a map in RESP3."""

        def execute(_: bytes) -> bytes:
            size = min(self._field, 1)
            head = b"%%%d\r\n" % size if self._resp3 else b"*%d\r\n" % (2 * size)
            return head + (b"$5\r\nfield\r\n" + _bulk(self._field)) * size

        return self._step("HGETALL .hash", execute)

    def list_keys(self) -> Step:
        """Return a read of the whole database, whose reply has the name of a key."""
        key = self._prefix + b"text"
        return self._step("KEYS .t*", lambda _: encoded(key) if self._length else encoded())

    def push(self) -> Step:
        """Return a write that adds a new job."""
        self._pushes += 1
        job = f"job{self._pushes}"

        def execute(_: bytes) -> bytes:
            self._jobs.append(job.encode())
            return b":%d\r\n" % len(self._jobs)

        return self._step(f"RPUSH .jobs {job}", execute)

    def pop(self) -> Step:
        """Return a blocking pop, whose reply has the name of a key."""

        def execute(_: bytes) -> bytes:
            if self._jobs:
                return encoded(self._prefix + b"jobs", self._jobs.pop(0))
            return self._null.replace(b"$", b"*")

        return self._step("BLPOP .none .jobs 0.05", execute)

    def script(self) -> Step:
        """Return a script that writes."""
        return Step([[b"EVAL", INCREMENT, b"0", self._prefix]], self._incremented)

    def conditional_script(self) -> Step:
        """Return a script that writes or not, as other connections decide."""
        return Step(
            [[b"EVAL", IF_ODD, b"1", SHARED, self._prefix]],
            lambda reply: reply if reply == b":0\r\n" else self._incremented(reply),
        )

    def toggle(self) -> Step:
        """Return a write that changes what conditional scripts do."""
        return Step([[b"INCR", SHARED]], lambda reply: b":" + reply[1:])

    def _incremented(self, _: bytes) -> bytes:
        self._count += 1
        return b":%d\r\n" % self._count

    def _step(self, text: str, execute: Callable[[bytes], bytes]) -> Step:
        """Return a step for a command whose keys begin with a dot."""
        return Step([text.encode().replace(b" .", b" " + self._prefix).split()], execute)


CERTAIN = (
    *(Ledger.read, Ledger.increment, Ledger.append, Ledger.score, Ledger.change_hash),
    *(Ledger.read_hash, Ledger.list_keys, Ledger.push, Ledger.pop, Ledger.script),
)
"""The steps whose replies depend on no other connection."""
STEPS = (*CERTAIN, Ledger.conditional_script, Ledger.toggle)


def transaction(steps: list[Step]) -> Step:
    """Return a transaction of `CERTAIN` steps."""
    return Step(
        [[b"MULTI"], *(step.commands[0] for step in steps), [b"EXEC"]],
        lambda _: b"*%d\r\n" % len(steps) + b"".join(step.execute(b"") for step in steps),
    )


def _bulk(number: int) -> bytes:
    return b"$%d\r\n%d\r\n" % (len(str(number)), number)
