"""Clients that send any commands: alone, as a transaction, or through a script."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any

from eraft.shardkv.types.budget import EXCEEDED
from tests.linear.checker import Operation
from tests.linear.collection_model import Command, Error, Request, canonical
from tests.sim.check_state import Violation
from tests.sim.clients import ABORTED, MOVED, NO_ANSWERS, SimulatedClient, shown
from tests.sim.commands import Refusal, Reply

SCRIPT = (
    b"local replies, at = {}, 1 "
    b"while at <= #ARGV do "
    b"local last = at + ARGV[at] "
    b"replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, last)) "
    b"at = last + 1 "
    b"end return replies"
)
"""Executes commands, each behind the number of its words."""
WITHOUT_TICKET = b"redis.call('PERSIST', KEYS[1] .. '.none') " + SCRIPT
"""Does the same. Its pop is never its only write, so no element of it returns."""


class Form(Enum):
    """How commands are sent."""

    ALONE = auto()
    TRANSACTION = auto()
    SCRIPT = auto()


@dataclass(slots=True)
class Call(Request):
    """A request, and what has become of it."""

    form: Form = Form.ALONE
    script: bytes = field(default=SCRIPT, repr=False)
    refused: bool = False
    """Whether it was certainly not executed."""
    on_executed: Callable[[Call], None] | None = field(default=None, repr=False)

    @classmethod
    def of(cls, commands: Sequence[Command], form: Form = Form.ALONE) -> Call:
        """Return a call that is not sent yet."""
        return cls("ANY", b"", 0, commands=tuple(commands), form=form)

    def sent(self, key: bytes) -> list[list[bytes]]:
        """Return the commands on the connection; `key` is any key of the bucket."""
        commands = [list(command) for command in self.commands]
        if self.form is Form.SCRIPT:
            words = [word for args in commands for word in (b"%d" % len(args), *args)]
            return [[b"EVAL_RO" if self.reads else b"EVAL", self.script, b"1", key, *words]]
        return commands if self.form is Form.ALONE else [[b"MULTI"], *commands, [b"EXEC"]]


class Caller(SimulatedClient):
    """A client of one bucket. It goes where redirections say, and repeats nothing."""

    over_budget = 0
    """How many of its calls the memory budget has refused."""

    @property
    def node_id(self) -> int:
        """The node that it is connected to, or tries next; 0 for any."""
        return self._node

    def call(self, key: bytes, calls: Sequence[Call]) -> None:
        """Send a pipeline on the bucket of a key."""
        conversation = self._connected()
        if conversation is None:
            for call in calls:
                call.refused = True
            return
        if not self.waiting:
            self._since_us = self.world.now_us
        called = self.histories.now()
        said = []
        for call in calls:
            self._count += 1
            call.called, call.connection, call.position = called, self._connection, self._count
            sent = call.sent(key)
            said += sent
            self.waiting += [*[(key, None)] * (len(sent) - 1), (key, call)]
        self._transmit(conversation, said)

    def _told(self, key: bytes, operation: Operation, moment: int, reply: Reply) -> int:
        call = operation
        assert isinstance(call, Call)
        if self.world.trace_lines is not None:
            self.world.trace(f"client {self.number} hears from node {self._node}: {shown(reply)}")
        self.over_budget += isinstance(reply, Refusal) and reply.startswith(EXCEEDED)
        if isinstance(reply, Refusal) and (reply.startswith(NO_ANSWERS) or reply.endswith(ABORTED)):
            return self._not_answered(call, reply)
        replies = [reply] if call.form is Form.ALONE else reply
        if not isinstance(replies, list) or len(replies) != len(call.commands):
            raise Violation(f"answers: {call} is answered {reply!r}")
        if EXCEEDED in replies:  # the checker then proves that it has had no effect
            if call.form is not Form.ALONE:
                raise Violation(f"answers: only a part of {call} is refused")
            call.refused = True
            return 0
        call.returned, call.result = moment, list(map(_result, call.commands, replies))
        self.executed += 1
        if call.on_executed is not None:
            call.on_executed(call)
        return 0

    def _not_answered(self, call: Call, error: bytes) -> int:
        """Record an error that is not the command's own. Return the node to go on with."""
        if error.startswith(b"TIMEOUT"):
            call.connection = 0
            self._orders += 1
            return 0
        call.refused = True
        found = MOVED.match(error)
        if found:
            return int(found[1])
        return 0 if error.startswith(b"TRYAGAIN") else int(self.rng.choice(self.world.ids))


def _result(command: Command, reply: Reply) -> Any:
    return Error(reply.split()[0]) if isinstance(reply, Refusal) else canonical(command, reply)
