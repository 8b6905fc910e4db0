"""Evidence."""

from dataclasses import dataclass
from math import inf

_BATCHES = 2  # of a database: the one under way, and that of the commands behind it


@dataclass(slots=True)
class Probe:
    """The message that follows a grace, and the batches that are awaited behind its answer."""

    asked_s: float
    batches: int = _BATCHES
    awaited_s: float = inf
    """The batches that began until then are awaited next."""


@dataclass(slots=True)
class Evidence:
    """What is known of a reply."""

    progress_s: float
    """When `acknowledged_bytes` last grew."""
    acknowledged_bytes: int = -1
    is_late: bool = False
    """Whether the reply was still on its way during the present grace."""
    excused_s: float = -inf
    """When a long command last delayed the job's group, which is no fault."""
    probe: Probe | None = None
    awaits_note: bool = False
    """Whether nothing else is missing. A stall from then on may be the worker's own."""
