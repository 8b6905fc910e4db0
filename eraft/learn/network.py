"""The simulated network of a lesson, in which messages take time, get lost or are held back.

A `Letter` is a message together with its journey. The `World` sends all messages through one
`Network`, which keeps every letter, so that the page can draw its position at any moment.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from random import Random

from eraft.learn.scene_clock import Clock
from eraft.types import Message

MESSAGE_MS = (27, 33)
"""The usual minimum and maximum delay of a message. That is slow enough to watch, and fast enough
for elections to succeed."""


@dataclass(frozen=True)
class Frame:
    """A message between the leaders of two groups about buckets that move."""

    sender: int
    to: int
    kind: int
    body: bytes


@dataclass(eq=False)
class Letter:
    """A message on its way from one node to another."""

    number: int
    message: Message | Frame
    takes_ms: int
    """The duration of the whole journey, without the time for which the letter is held back."""
    way: list[tuple[int, int]]
    """The letter's path as points (time, milliseconds travelled), with even speed between them."""
    state: str = "travels"
    """`travels`, `held`, `lost` or `arrived`."""

    @property
    def link(self) -> frozenset[int]:
        """The two nodes between which it travels."""
        return frozenset((self.message.sender, self.message.to))

    def halt(self, at_ms: int, state: str) -> None:
        """Stop the letter at its present position, for good or for a while."""
        # For a letter that travels, the last point is its planned arrival, which no longer holds.
        end_ms, end = self.way[-1]
        if self.state == "travels":
            self.way.pop()
        self.way.append((at_ms, end - max(0, end_ms - at_ms)))
        self.state = state


@dataclass
class Network:
    """The links between all nodes."""

    clock: Clock
    random: Random
    deliver: Callable[[Message | Frame], None]
    delay_ms: tuple[int, int] = MESSAGE_MS
    """The minimum and the maximum delay of a message."""
    cuts: set[frozenset[int]] = field(default_factory=set)
    letters: list[Letter] = field(default_factory=list)
    """All letters that were ever sent."""
    _arrivals: dict[tuple[int, int], int] = field(default_factory=dict)
    """The arrival time of the last message, by sender and receiver. No later one overtakes it."""

    def send(self, message: Message | Frame) -> None:
        """Send a message. On a cut link, it travels half of the way and is then lost."""
        now_ms = self.clock.now_ms
        ends = (message.sender, message.to)
        low, high = self.delay_ms
        due_ms = now_ms + self.random.randrange(low, high + 1)
        due_ms = max(due_ms, self._arrivals.get(ends, due_ms))
        self._arrivals[ends] = due_ms
        takes_ms = due_ms - now_ms
        letter = Letter(len(self.letters) + 1, message, takes_ms, [(now_ms, 0), (due_ms, takes_ms)])
        self.letters.append(letter)
        if letter.link in self.cuts:
            letter.halt(now_ms + takes_ms // 2, "lost")
        else:
            self.clock.after(takes_ms, lambda: self._arrive(letter))

    def _arrive(self, letter: Letter) -> None:
        # A letter that was held back for a while is due later, so its first timer does nothing.
        due_ms, _ = letter.way[-1]
        if letter.state == "travels" and due_ms == self.clock.now_ms:
            letter.state = "arrived"
            self.deliver(letter.message)

    def on_their_way(self) -> list[Letter]:
        """Return the messages that have neither arrived nor got lost, oldest first."""
        return [letter for letter in self.letters if letter.state in ("travels", "held")]

    def hold(self, number: int) -> None:
        """Hold a message back, or let it go on. Those that have arrived stay where they are."""
        now_ms = self.clock.now_ms
        letter = next((it for it in self.on_their_way() if it.number == number), None)
        if letter is None:
            return
        if letter.state == "travels":
            letter.halt(now_ms, "held")
            return
        _, gone = letter.way[-1]
        rest_ms = letter.takes_ms - gone
        letter.state = "travels"
        letter.way += [(now_ms, gone), (now_ms + rest_ms, letter.takes_ms)]
        self.clock.after(rest_ms, lambda: self._arrive(letter))

    def lose(self, sender: int, receivers: Collection[int]) -> None:
        """Lose the messages that are on their way from one node to these."""
        for letter in self.on_their_way():
            if letter.message.sender == sender and letter.message.to in receivers:
                letter.halt(self.clock.now_ms, "lost")

    def cut(self, link: frozenset[int]) -> None:
        """Cut a link. What is on its way there gets lost."""
        self.cuts.add(link)
        for letter in self.on_their_way():
            if letter.link == link:
                letter.halt(self.clock.now_ms, "lost")
