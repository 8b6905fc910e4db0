"""Requests on the keys of a database with a size, and the states that each key may have.

A key has one writer, which therefore knows each reply in advance, unless the key was evicted.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from tests.sim.check_state import Violation
from tests.sim.commands import Reply
from tests.sim.portable_random import PortableRandom

TYPES = ("string", "string", "list", "list", "hash", "set", "zset")
TTL_S = b"900000000"
"""No key expires, however the clocks jump. So a key that disappears was evicted."""
PADDING_BYTES = (10, 120)
SCRIPT = (
    b"local replies, at = {}, 1 while ARGV[at] do local last = at + ARGV[at]"
    b" replies[#replies + 1] = redis.call(unpack(ARGV, at + 1, last)) at = last + 1 end"
    b" return replies"
)
"""Calls commands, each of which follows the number of its words."""


class State(NamedTuple):
    """The elements of a key, or the pieces of a string, the oldest first."""

    items: tuple[bytes, ...] = ()
    has_ttl: bool = False


ABSENT = State()
Effect = Callable[[State], tuple[State, Reply]]
"""Returns the state after a command, and its reply."""


@dataclass(slots=True, frozen=True)
class Step:
    """One command."""

    words: list[bytes]
    effect: Effect
    grows: bool = False


@dataclass(slots=True, frozen=True)
class Request:
    """One command, or a transaction or a script with several, on one key."""

    key: Key
    steps: list[Step]
    form: str = "command"

    @property
    def commands(self) -> list[list[bytes]]:
        """The commands to send. The last reply is that of the request."""
        commands = [it.words for it in self.steps]
        if self.form == "script":
            args = (word for it in commands for word in (b"%d" % len(it), *it))
            return [[b"EVAL", SCRIPT, b"1", self.key.name, *args]]
        return [[b"MULTI"], *commands, [b"EXEC"]] if self.form == "transaction" else commands

    @property
    def grows(self) -> bool:
        return any(it.grows for it in self.steps)

    def outcome(self, state: State, reply: Reply) -> State | None:
        """Return the state afterwards, None if a key in `state` cannot give this reply."""
        replies = [reply] if self.form == "command" else reply
        for step, found in zip(self.steps, replies, strict=True):
            state, right = step.effect(state)
            if right != (sorted(found) if isinstance(found, list) else found):
                return None
        return state

    def __str__(self) -> str:
        commands = (b" ".join(word.rstrip(b".") for word in it.words) for it in self.steps)
        return f"{self.form} {b'; '.join(commands).decode()}"


class Key:
    """A key of one type, and all that its writer knows of it."""

    def __init__(self, name: bytes, rng: PortableRandom, ttl_share: float) -> None:
        self.name = name
        self.type = rng.choice(TYPES)
        self.is_known = True
        """False after a request whose outcome is unknown: that may take effect at any time."""
        self.was_refused = False
        """Whether a request was refused since the last one that was executed."""
        self._rng = rng
        self._ttl_share = ttl_share
        self._items = [b"none"]
        """All that were ever sent, in ascending order."""
        self._states = {ABSENT}
        self._seen_us = 0
        """When the last request was sent that has been executed."""

    # Requests

    def draw(self) -> Request:
        """Return a random request."""
        rng = self._rng
        form = rng.choice(("command", "command", "transaction", "script"))
        if form == "command":
            return Request(self, [self._step()])
        steps = [self._step() for _ in range(rng.choice((1, 2)))]
        if rng.random() < self._ttl_share and any(it.grows for it in steps):
            steps.append(self._expire())
        return Request(self, steps, form)

    def _step(self) -> Step:
        change_ttl = self._expire if self._rng.random() < self._ttl_share else self._persist
        changes = (self._remove, self.delete, self._persist, change_ttl, change_ttl)
        return self._rng.choice((*changes, *[self.read] * 3, *[self.add] * 7))()

    def add(self) -> Step:
        """Return a command that adds data."""
        rng, name = self._rng, self.name
        item = b"v%04d" % len(self._items) + b"." * rng.within(PADDING_BYTES)
        self._items.append(item)
        if self.type == "string" and rng.random() < 0.7:
            ttl = [b"EX", TTL_S] if rng.random() < self._ttl_share else []
            after = State((item,), bool(ttl))
            return Step([b"SET", name, item, *ttl], lambda _: (after, b"OK"), grows=True)
        words, reply_of = {
            "string": ([b"APPEND", name, item], lambda items: sum(map(len, items))),
            "list": ([b"RPUSH", name, item], len),
            "hash": ([b"HSET", name, item, b"1"], bool),
            "set": ([b"SADD", name, item], bool),
            "zset": ([b"ZADD", name, b"0", item], bool),
        }[self.type]
        return Step(words, partial(_add, item, reply_of), grows=True)

    def read(self) -> Step:
        """Return a command whose reply shows all elements."""
        if self.type == "string":
            return Step([b"GET", self.name], lambda it: (it, b"".join(it.items) or None))
        command, *args = {
            "list": (b"LRANGE", b"0", b"-1"),
            "hash": (b"HKEYS",),
            "set": (b"SMEMBERS",),
            "zset": (b"ZRANGE", b"0", b"-1"),
        }[self.type]
        return Step([command, self.name, *args], lambda it: (it, [*it.items]))

    def delete(self) -> Step:
        """Return a DEL."""
        return Step([b"DEL", self.name], lambda it: (ABSENT, it != ABSENT))

    def _remove(self) -> Step:
        if self.type == "string":
            return self.delete()
        if self.type == "list":
            return Step([b"LPOP", self.name], _pop)
        command = {"hash": b"HDEL", "set": b"SREM", "zset": b"ZREM"}[self.type]
        return Step([command, self.name, self._items[-1]], partial(_remove, self._items[-1]))

    def _expire(self) -> Step:
        words = [b"EXPIRE", self.name, TTL_S]
        return Step(words, lambda it: (State(it.items, it != ABSENT), it != ABSENT))

    def _persist(self) -> Step:
        return Step([b"PERSIST", self.name], lambda it: (State(it.items), it.has_ttl))

    # Replies

    def on_reply(
        self, request: Request, reply: Reply, sent_us: int, may_evict: Callable[[bool, int], bool]
    ) -> bool:
        """Check the reply to a request that was executed. Return whether it shows an eviction.

        `may_evict` tells whether a key, with or without a TTL, may have been evicted since a time.
        """
        states = {request.outcome(it, reply) for it in self._states} - {None}
        is_evicted = not states
        if any(may_evict(it.has_ttl, self._seen_us) for it in self._states):
            states |= {request.outcome(ABSENT, reply)} - {None}
        if not states:
            known = sorted(self._states)
            raise Violation(f"{self._broken(request, reply)}: {request} gets {reply} after {known}")
        self._states = states
        self._seen_us = sent_us
        self.was_refused = False
        return is_evicted

    def _broken(self, request: Request, reply: Reply) -> str:
        """Return the name of the check that a wrong reply fails."""
        if request.outcome(ABSENT, reply) is not None:
            return "evicted by the policy"
        return "refused without effect" if self.was_refused else "acknowledged values"


def _add(item: bytes, reply_of: Callable[..., Reply], state: State) -> tuple[State, Reply]:
    items = (*state.items, item)
    return State(items, state.has_ttl), reply_of(items)


def _remove(item: bytes | None, state: State) -> tuple[State, Reply]:
    items = tuple(it for it in state.items if it != item)
    return State(items, state.has_ttl and bool(items)), item in state.items


def _pop(state: State) -> tuple[State, Reply]:
    first = next(iter(state.items), None)
    return _remove(first, state)[0], first
