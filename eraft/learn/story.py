"""The events of a run, in sentences."""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field

TOGETHER_MS = 10
"""Nodes that do the same within this time share a sentence. A message takes longer, so a sentence
never comes after its consequence."""


def names(words: Iterable[object]) -> str:
    """Return `1`, `1 and 2`, or `1, 2 and 3`."""
    *others, last = map(str, words)
    return f"{', '.join(others)} and {last}" if others else last


@dataclass
class Event:
    """A sentence, and when it became true of all nodes that it names."""

    at_ms: int
    pattern: str
    """`{}` stands for the nodes, and `[is|are]` for a word that depends on their number.
    Without nodes, the pattern is plain text."""
    nodes: list[int]
    is_step: bool = False
    """Whether the scene itself says the sentence, to name a step."""
    first_ms: int = field(init=False)

    def __post_init__(self) -> None:
        self.first_ms = self.at_ms

    @property
    def text(self) -> str:
        if not self.nodes:
            return self.pattern
        words = re.sub(r"\[(.*?)\|(.*?)\]", r"\2" if len(self.nodes) > 1 else r"\1", self.pattern)
        return words.replace("{}", names(self.nodes))


class Story:
    """The events of a run, oldest first."""

    def __init__(self) -> None:
        self.events: list[Event] = []

    def name_step(self, now_ms: int, text: str) -> None:
        """Add a sentence of the scene's own."""
        self.events.append(Event(now_ms, text, [], is_step=True))

    def tell(self, now_ms: int, pattern: str, *nodes: int) -> None:
        """Add an event, or nodes to one that has just happened."""
        same = [it for it in self.events if it.pattern == pattern and it.nodes]
        if same and nodes and now_ms - same[-1].first_ms <= TOGETHER_MS:
            event = same[-1]
            self.events.remove(event)
            event.at_ms, event.nodes = now_ms, sorted({*event.nodes, *nodes})
        else:
            event = Event(now_ms, pattern, [*nodes])
        self.events.append(event)
