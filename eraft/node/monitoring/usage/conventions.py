"""What the names of keys mean to the common job queues, where that changes what is shown."""

from typing import Final

_CELERY_PRIORITY: Final = b"\x06\x16"
_BULLMQ_MARKER: Final = b":marker"
_BULLMQ_QUEUES: Final = (b"wait", b"prioritized")
_SORTED_QUEUES: Final = (b":prioritized", b":queue")
"""Those of BullMQ and of arq."""


def signal_of(name: bytes) -> bytes | None:
    """Return another key on which the workers of a queue wait, None if there is none."""
    prefix, _, last = name.rpartition(b":")
    return prefix + _BULLMQ_MARKER if last in _BULLMQ_QUEUES else None


def queue_of(awaited: bytes) -> bytes | None:
    """Return the queue that workers at a key stand for, None if another key tells of them."""
    if awaited.endswith(_BULLMQ_MARKER):
        return awaited.removesuffix(_BULLMQ_MARKER) + b":" + _BULLMQ_QUEUES[0]
    return None if _CELERY_PRIORITY in awaited else awaited


def is_signal(name: bytes) -> bool:
    """Return whether a key only wakes the workers of another one."""
    return name.endswith(_BULLMQ_MARKER)


def is_polled_queue(name: bytes) -> bool:
    """Return whether a sorted set has jobs that are due, although no worker blocks on it."""
    return name.endswith(_SORTED_QUEUES)
