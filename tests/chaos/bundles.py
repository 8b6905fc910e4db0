"""Clients that send transactions, scripts and requests with tokens.

All of these use a bundle: a few keys of one bucket, which have one history together. A request with
a token is sent again until it is answered, also after its answer was lost.
"""

from __future__ import annotations

import time
from dataclasses import dataclass

from tests.chaos.clients import (
    BACK_OFF_S,
    INTERVAL_S,
    REFUSED_S,
    UNKNOWN,
    Client,
    Words,
    group_of,
)
from tests.linear.checker import Operation
from tests.sim.commands import Refusal

BUNDLE = "bundle"
BUNDLE_OPERATIONS = 100
NAMES = ("a", "b", "c")
MAX_COMMANDS = 3
SCRIPTED = 0.3
"""The share of a transaction's commands that a script executes."""

CALL = b"return redis.call(unpack(ARGV))"
CALL_ALL = b"""
local replies, place = {}, 1
while ARGV[place] do
  local last = place + ARGV[place]
  replies[#replies + 1] = redis.call(unpack(ARGV, place + 1, last))
  place = last + 1
end
return replies
"""
"""Executes several commands. Before each one is the number of its words."""
COPY = b"""
local value = redis.call('get', KEYS[1])
return value and redis.call('set', KEYS[2], value) and 1 or 0
"""
"""Does by a read and a write what the command COPY does."""


@dataclass(slots=True)
class Request:
    """An operation, and the commands that have it executed. The last one has its reply."""

    kinds: tuple[str, ...]
    """What the summary of a run counts it as."""
    operation: Operation
    commands: list[Words]
    repeats: bool = False
    """Whether it may be sent twice, mostly as it has a token."""


class BundleClient(Client):
    """A client that has several commands executed at once."""

    def _work(self) -> None:
        draws = (self._transaction, self._script, self._command, self._watch)
        while not self.stopping.wait(INTERVAL_S):
            bundle = self._load.bundles.draw(self._chance, 1)
            request = self._chance.choice(draws)(bundle, keys_of(bundle))
            if request is not None:
                self.perform(bundle, request)

    def read(self, key: str) -> None:
        words = [b"MGET", *keys_of(key)]
        operation = Operation("ANY", b"", 0.0, args=tuple(words))
        self.perform(key, Request((), operation, [words], repeats=True))

    # Requests

    def _words(self, keys: list[bytes]) -> Words:
        """Return a command, whose reply mostly tells what it has found."""
        key, other = self._chance.sample(keys, 2)
        commands = (
            [b"MGET", *keys],
            [b"GET", key],
            [b"GETSET", key, self._value()],
            [b"APPEND", key, self._value()],
            [b"MSET", key, self._value(), other, self._value()],
            [b"COPY", key, other, b"REPLACE"],
            [b"DEL", key],
        )
        return self._chance.choice(commands)

    def _some(self, keys: list[bytes]) -> tuple[Operation, list[Words]]:
        """Return some commands, and the operation that they are together."""
        count = self._chance.randint(1, MAX_COMMANDS)
        commands = [self._words(keys) for _ in range(count)]
        return Operation("ANY", b"", 0.0, parts=tuple(map(tuple, commands))), commands

    def _token(self, keys: list[bytes]) -> Words:
        return [b"ERAFT.ONCE", keys[0], self._value()]

    def _transaction(self, _: str, keys: list[bytes]) -> Request:
        operation, commands = self._some(keys)
        sent = [by_script(it) if self._chance.random() < SCRIPTED else it for it in commands]
        once = [self._token(keys)] * self._chance.randrange(2)
        kinds = ("transactions", *["tokens"] * len(once))
        return Request(kinds, operation, [[b"MULTI"], *once, *sent, [b"EXEC"]], bool(once))

    def _script(self, _: str, keys: list[bytes]) -> Request:
        operation, commands = self._some(keys)
        operation.in_lua = True
        args = [word for it in commands for word in (b"%d" % len(it), *it)]
        once = self._token(keys) * self._chance.randrange(2)
        words = [*once, b"EVAL", CALL_ALL, b"%d" % len(keys), *keys, *args]
        return Request(("scripts", *["tokens"] * bool(once)), operation, [words], bool(once))

    def _command(self, _: str, keys: list[bytes]) -> Request:
        words = self._words(keys)
        operation = Operation("ANY", b"", 0.0, args=tuple(words))
        return Request(("tokens",), operation, [[*self._token(keys), *words]], True)

    def _watch(self, bundle: str, keys: list[bytes]) -> Request | None:
        """Watch and read all keys. Return a transaction, None if this was refused."""
        read = [b"MGET", *keys]
        values = self.ask(bundle, [[b"WATCH", *keys], read])
        if isinstance(values, Refusal):
            return None
        operation, commands = self._some(keys)
        operation.watched = tuple(read), values
        return Request(("watched",), operation, [[b"MULTI"], *commands, [b"EXEC"]])

    # Replies

    def perform(self, bundle: str, request: Request) -> None:
        """Have a request executed, and record its operation."""
        operation, history = request.operation, self.history[bundle]
        operation.called = time.monotonic()
        give_up_s = operation.called + REFUSED_S
        unknown = False
        while isinstance(reply := self.ask(bundle, request.commands), Refusal):
            lost = reply.startswith(UNKNOWN[1:])
            unknown = unknown or lost
            self.refused += not lost
            watches = operation.watched is not None
            if watches or (lost and not request.repeats) or self.stopping.wait(BACK_OFF_S):
                break
            assert time.monotonic() < give_up_s, f"{request} gets no reply for too long"
        else:
            if reply is None and operation.watched is not None:
                self.counts["foiled"] += 1
                return
            with_token = request.repeats and len(request.commands) > 1
            operation.result = reply[1:] if with_token else reply  # ERAFT.ONCE has a reply too
            operation.returned = time.monotonic()
            self.answered[group_of(bundle)] += 1
            self.counts.update(request.kinds)
            self.counts["repeated"] += unknown
        if operation.known or unknown:
            history.append(operation)


def keys_of(bundle: str) -> list[bytes]:
    return [f"{{{bundle}}}{name}".encode() for name in NAMES]


def by_script(words: Words) -> Words:
    """Return a script that does what a command does."""
    if words[0] == b"COPY":
        return [b"EVAL", COPY, b"2", *words[1:3]]
    return [b"EVAL", CALL, b"1", words[1], *words]
