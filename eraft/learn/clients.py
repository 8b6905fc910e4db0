"""The requests of a lesson's simulated clients, and their outcomes.

A `scene_node.Node` creates and ends each request, and the recording shows it on the page.
"""

from dataclasses import dataclass
from enum import StrEnum


class Outcome(StrEnum):
    """The state of a request, as far as its client knows."""

    WAITS = "waits"
    DONE = "done"
    REFUSED = "refused"
    """The request was not executed, and never will be."""
    UNKNOWN = "unknown"
    """No answer will come. A write may be committed all the same."""


@dataclass(eq=False)
class Request:
    """A write such as `x=1`, or a read of x if `text` is empty."""

    text: str
    node: int
    """The node that was asked last."""
    outcome: Outcome = Outcome.WAITS
    answer: str = ""

    def end(self, outcome: Outcome, answer: str = "") -> None:
        """Let the client stop waiting."""
        self.outcome = outcome
        self.answer = answer
