"""Urgencies of writes: the order in which a group refuses them as its disks fill.

Redis at `maxmemory` refuses all that grows at once. But workers write too: Celery pops a job, and
only then notes it in a hash. If that were refused, the job would be lost. So producers are refused
first, and the space that they leave is for the workers.
"""

from enum import IntEnum


class Urgency(IntEnum):
    """The lower its urgency, the earlier a write is refused. The values are sent between nodes."""

    PUSH = 1
    """A request that pushes to a list or stream and removes nothing, or a large command."""
    COMMAND = 2
    """A small command that *grows*, which means that it may add data, such as the SET of a lock."""
    TRANSACTION = 3
    """A transaction or script that grows and removes nothing."""
    EXCHANGE = 4
    """A transaction or script that grows and removes, such as one that finishes a job."""
    DRAIN = 5
    """A write that does not grow."""
