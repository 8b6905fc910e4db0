"""The story of a lesson's run: its events as sentences, which the page and the terminal show.

The `World` and its nodes call `Story.tell` with the patterns of `sentences.py` and similar modules.
If several nodes do the same at about the same time, the story merges their events into one
sentence, such as "Nodes 2 and 3 follow node 1".
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field

TOGETHER_MS = 10
"""Nodes that do the same within this time share a sentence. A message takes longer than this, so a
merged sentence is never placed after its own consequence."""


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
    """The time of the first node's event. `at_ms` moves on as further nodes are added."""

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
        """Add an event. If the same has just happened to other nodes, extend that event instead."""
        same = [it for it in self.events if it.pattern == pattern and it.nodes]
        if same and nodes and now_ms - same[-1].first_ms <= TOGETHER_MS:
            event = same[-1]
            self.events.remove(event)
            event.at_ms = now_ms
            event.nodes = sorted({*event.nodes, *nodes})
        else:
            event = Event(now_ms, pattern, [*nodes])
        self.events.append(event)
