"""The check of published messages: each subscriber gets a piece of one order, without holes."""

from __future__ import annotations

from dataclasses import dataclass
from math import inf

from tests.sim.check_state import Violation


@dataclass(eq=False)
class Message:
    """A message of one database, and what clients have learnt of it."""

    publisher: bytes
    number: int
    sent_us: int
    writes: bool = False
    """Whether it follows a write of its number to the key of its publisher."""
    refused: bool = False
    """Whether it certainly has no effect."""
    known_us: float = inf
    """When it was first acknowledged or delivered."""
    successor: Message | None = None
    """The next one, for the subscribers that have got both."""

    def __str__(self) -> str:
        return f"{self.publisher.decode()}:{self.number}"

    def precedes(self, other: Message) -> bool:
        """Return whether it is certainly in the log before another one."""
        is_earlier = self.publisher == other.publisher and self.number < other.number
        return self.known_us < (inf if is_earlier else other.sent_us)


class Inbox:
    """The messages of one subscription."""

    def __init__(self, name: str, asked_us: int, since_us: int) -> None:
        self._name = name
        self._asked_us = asked_us
        self._since_us = since_us
        self._got: list[Message] = []

    def add(self, message: Message, now_us: int) -> None:
        """Take the next message; Violation if it comes twice or out of order."""
        if message in self._got:
            raise Violation(f"events: {self._name} gets {message} twice")
        if message.known_us < self._asked_us:
            raise Violation(f"events: {self._name} gets {message} from before its SUBSCRIBE")
        message.known_us = min(message.known_us, now_us)
        for last in self._got[-1:]:
            if last.sent_us > self._since_us:
                last.successor = last.successor or message
                if last.successor is not message:
                    raise Violation(f"events: both {message} and {last.successor} follow {last}")
            if message.precedes(last):
                raise Violation(f"events: {self._name} gets {message} after {last}")
        self._got.append(message)

    def missing(self, published: list[Message]) -> list[Message]:
        """Return the committed messages since the subscription that have not come."""
        due = (it for it in published if it.sent_us > self._since_us and it.known_us < inf)
        return [it for it in due if it not in self._got]

    def check_reply(self, published: list[Message], asked_us: int) -> None:
        """Raise Violation if a reply has overtaken a message from before its command."""
        for message in self.missing(published):
            if message.known_us < asked_us:
                raise Violation(f"events: a reply to {self._name} has overtaken {message}")

    def check(self, published: list[Message], is_open: bool) -> None:
        """Raise Violation at a hole or a refused message. Only a closed one may lack the last."""
        for message in self.missing(published):
            if is_open or any(map(message.precedes, self._got)):
                raise Violation(f"events: {self._name} has missed {message}")
        for message in self._got:
            if message.refused:
                raise Violation(f"events: {self._name} has got {message}, which had no effect")
