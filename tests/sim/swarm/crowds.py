"""Crowds: many like requests at one moment, as the workers of a queue send them."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import StrEnum, auto
from itertools import groupby
from typing import NamedTuple

from tests.shardkv.commands.frames import Frame
from tests.sim.conversation import encoded
from tests.sim.swarm.operations import NOTE, Effect, Operation

TAG = b"{q}"
"""Of all keys, so one group has them in either mode."""
ELEMENT_MARK = b"<"
TASK_MARK = b'{"body": "'
BACK_OFF = 0.9
"""Each request asks for this share of the count before it. So if a limit refuses the first ones,
a later one passes just below that limit."""
SCRIPT = b"""
local replies, at = {}, 1
while at <= #ARGV do
  local last = at + ARGV[at]
  replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, last))
  at = last + 1
end
return replies
"""
"""Runs the commands in its arguments, each of which follows its number of words."""


class Form(StrEnum):
    """How commands are sent."""

    BARE = auto()
    MULTI = auto()
    SCRIPT = auto()
    ONCE = auto()


class Call(NamedTuple):
    """An operation on the two keys of a type."""

    type_name: str
    operation: Operation
    is_reversed: bool

    @property
    def text(self) -> str:
        """That of the operation, with its keys filled in."""
        text, suffixes = self.operation.text, "213" if self.is_reversed else "123"
        for word, suffix in zip(("key", "other", "copy"), suffixes, strict=True):
            text = text.replace(word, f"{TAG.decode()}{self.type_name}{suffix}")
        return text

    @property
    def adds_several(self) -> bool:
        return self.operation.text.endswith(("elements", "scored", "fields"))

    @property
    def adds_one(self) -> bool:
        return not {"element", "value", "task"}.isdisjoint(self.operation.text.split())


@dataclass
class Request:
    """Commands that take effect together or not at all."""

    form: Form
    calls: tuple[Call, ...]
    commands: list[list[bytes]] = field(default_factory=list)
    effects: list[Effect] = field(default_factory=list)
    """One for each command."""
    elements: list[bytes] = field(default_factory=list)
    """Those that it adds."""
    reply: Frame | None = None
    note: Request | None = None
    """The note for the task in its reply, if its client has stayed until then."""

    def __str__(self) -> str:
        return f"{self.form} {_listed(self.calls)}"

    @property
    def reply_count(self) -> int:
        """How many replies it gets. Only the last one is kept."""
        return len(self.commands) + 2 if self.form is Form.MULTI else 1

    @property
    def task(self) -> bytes | None:
        """The task of Celery that it has got from a blocking pop, and that a group may hold."""
        is_pop = self.form is Form.BARE and self.calls[0].operation.blocks
        last = self.reply.items[-1].text if is_pop and self.reply and self.reply.items else b""
        return last if last.startswith(TASK_MARK) else None

    def note_of(self, task: bytes, form: Form) -> Request:
        """Return the note for its task."""
        tag = json.loads(task)["properties"]["delivery_tag"].encode()
        command = [b"HSET", TAG + b"unacked", tag, b'[%b, "", "q"]' % task]
        return Request(form, (self.calls[0]._replace(operation=NOTE),), [command], [NOTE.effect])

    def encode(self, token: bytes) -> bytes:
        match self.form:
            case Form.BARE:
                return encoded(*self.commands[0])
            case Form.ONCE:
                return encoded(b"ERAFT.ONCE", TAG, token, *self.commands[0])
            case Form.MULTI:
                return b"".join(encoded(*it) for it in ([b"MULTI"], *self.commands, [b"EXEC"]))
            case Form.SCRIPT:
                words = (word for it in self.commands for word in (b"%d" % len(it), *it))
                return encoded(b"EVAL", SCRIPT, b"1", TAG, *words)


@dataclass(frozen=True)
class Crowd:
    """Clients that make the same calls."""

    calls: tuple[Call, ...]
    form: Form = Form.BARE
    requests: int = 1
    """How often the calls are made."""
    size_bytes: int = 0
    """Of each new element or value."""
    width: int = 1
    """The number of new elements in a command that takes several."""
    count: int = 1
    node: int = 0
    """See `Cluster.node_at`."""
    is_pipeline: bool = True
    """Whether all is sent on the one connection that such crowds share, or each on a new one."""
    hangs_up: bool = False
    """Whether the clients leave at once, without waiting for their replies."""
    pause_us: int | None = None
    """Until the next step. With None, that waits for all replies."""

    def __str__(self) -> str:
        details = ", ".join(f"{name}={it}" for name, it in list(vars(self).items())[3:] if it)
        return f"{self.requests} x {self.form} {_listed(self.calls)} ({details})"

    @property
    def added(self) -> int:
        """The number of new elements and values."""
        return self.requests * sum(it.adds_one + it.adds_several * self.width for it in self.calls)

    def requests_of(self, client: int, serials: Iterator[int]) -> Iterator[Request]:
        """Yield the requests of one client. Its elements get their numbers from `serials`."""
        if self.form in (Form.MULTI, Form.SCRIPT):
            requests = [Request(self.form, self.calls)]
        else:
            requests = [Request(self._form_of(it.operation), (it,)) for it in self.calls]
        for request in requests:
            for call in request.calls:
                for text in call.text.split(";"):
                    words = (self._fill(it, request, client, serials) for it in text.split())
                    request.commands.append([word for some in words for word in some])
                    request.effects.append(call.operation.effect)
            yield request

    def _form_of(self, operation: Operation) -> Form:
        if ";" in operation.text:
            return Form.MULTI
        return Form.BARE if operation.effect is Effect.READS else self.form

    def _fill(
        self, word: str, request: Request, client: int, serials: Iterator[int]
    ) -> list[bytes]:
        """Return the arguments for a word of an operation."""

        def new(count: int, size_bytes: int = self.size_bytes) -> list[bytes]:
            names = (b"%b%d>" % (ELEMENT_MARK, next(serials)) for _ in range(count))
            request.elements += (it.ljust(size_bytes, b".") for it in names)
            return request.elements[-count:]

        match word:
            case "element":
                return new(1)
            case "task":
                request.elements.append(_task(next(serials), self.size_bytes))
                return request.elements[-1:]
            case "elements":
                return new(self.width)
            case "scored":
                return [arg for it in new(self.width) for arg in (b"%a" % (next(serials) / 7), it)]
            case "fields":
                return [arg for it in new(self.width) for arg in (b"%d" % next(serials), it)]
            case "id":
                return new(1, 0)
            case "job":
                return [TAG + request.elements[-1]]
            case "jobs":
                return [TAG + b"*"]
            case "value":
                return [b"v" * self.size_bytes]
            case "size":
                return [b"%d" % self.size_bytes]
            case "count":
                return [b"%d" % max(self.count * BACK_OFF**client, 1)]
            case "timeout":
                return [b"0.1"]
        return [word.encode()]


def _task(number: int, size_bytes: int) -> bytes:
    end = b'", "headers": {"task": "t"}, "properties": {"delivery_tag": "%036d"}}' % number
    return (b"%b%d" % (TASK_MARK, number)).ljust(size_bytes - len(end), b".") + end


def _listed(calls: tuple[Call, ...]) -> str:
    runs = ((call.text, len(list(run))) for call, run in groupby(calls))
    return " ".join(f"[{text}]" + (f"*{count}" if count > 1 else "") for text, count in runs)
