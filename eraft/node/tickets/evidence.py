"""The observations about one reply, from which its verdict follows.

A verdict can take many ticks. `Verdicts` keeps what it has seen so far in `Grace.evidence`. Most
graces end with the client's next pop, and never get any.
"""

from dataclasses import dataclass
from math import inf

_BATCHES = 2  # a worker's command is in the batch under way or in the next, so both must end


@dataclass(slots=True)
class Probe:
    """A message that the front sends after a grace, to learn whether the group still answers."""

    asked_s: float
    batches: int = _BATCHES
    """How many relayed batches still have to end, once the message is answered."""
    awaited_s: float = inf
    """`batches` counts down once every batch that began by this time has ended."""


@dataclass(slots=True)
class Evidence:
    """The progress of a reply, and of the commands that its worker may have sent since."""

    progress_s: float
    """When `acknowledged_bytes` last grew."""
    acknowledged_bytes: int = -1
    is_late: bool = False
    """Whether the reply was still on its way during the present grace."""
    excused_s: float = -inf
    """When a long command last delayed the job's group, which is no fault."""
    probe: Probe | None = None
    was_turned_away: bool = False
    """Whether this node has failed clients or stalled before the kernel had all of the reply."""
    awaits_note: bool = False
    """Whether only Celery's note may be missing. A delay is then the worker's, and no stall."""
