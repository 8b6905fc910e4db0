"""The registry of the job libraries, and functions that put a question to all of them.

Each other module of this package declares one library, as a subclass of
`eraft.jobs.declaration.Library`. The node calls the functions here to find queues (`queues_of`), to
recognize a repeated push (`enqueues`, `canonical`), and to rank writes for a filling disk or
database (`urgency_of`).
"""

from __future__ import annotations

from typing import Final

from eraft.jobs import benchmark, dead_jobs
from eraft.jobs.declaration import KeyPattern, Layout, Library, QueueId
from eraft.jobs.libraries.arq import Arq
from eraft.jobs.libraries.asynq import Asynq
from eraft.jobs.libraries.bullmq import Bull, BullMQ
from eraft.jobs.libraries.celery import Celery
from eraft.jobs.libraries.dramatiq import Dramatiq
from eraft.jobs.libraries.huey import Huey
from eraft.jobs.libraries.laravel import Laravel
from eraft.jobs.libraries.rq import RQ
from eraft.jobs.libraries.sidekiq import Sidekiq
from eraft.jobs.libraries.streams import Streams
from eraft.jobs.libraries.unknown import Unknown
from eraft.jobs.reader import Command, Reader, or_unknown
from eraft.shardkv.urgency import Urgency

_DECLARED: Final = (Celery, RQ, Asynq, Sidekiq, BullMQ, Bull, Laravel, Dramatiq, Huey, Arq)
_KINDS: Final = (*_DECLARED, Streams, Unknown)
LIBRARIES: Final[dict[str, Library]] = {it.name: it() for it in _KINDS}
"""The declarations by name. The first one that recognizes a key or a request decides."""
PATTERNS: Final[tuple[KeyPattern, ...]] = (
    *(it for kind in _KINDS for it in kind.patterns),
    dead_jobs.PATTERN,
)
ANCHORS: Final = tuple(it for kind in _KINDS for it in kind.anchors)
SCHEDULE_STARTS: Final = tuple(it for kind in _KINDS for it in kind.schedule_starts)
SCHEDULE_ENDS: Final = tuple(it for kind in _KINDS for it in kind.schedule_ends)
_INTERNAL: Final = tuple(it for kind in _KINDS for it in kind.internal)


def queues_of(read: Reader, key: bytes) -> list[QueueId]:
    """Return the queues that a key reveals, with the shared keys of their prefix first."""
    if dead_jobs.is_own_key(key):
        return []  # a dead list looks like its queue, behind another prefix
    if key.startswith(benchmark.QUEUE_START):
        return []
    for library in LIBRARIES.values():
        if found := or_unknown(_find, library, read, key):
            return [*filter(None, [shared_by(found[0])]), *found]
    return []


def _find(library: Library, read: Reader, key: bytes) -> list[QueueId]:
    """Consume the result of `find`, so that `or_unknown` also catches a generator's errors."""
    return list(library.find(read, key))


def shared_by(queue: QueueId) -> QueueId | None:
    """Return the id of the keys that a queue shares with others, or None if it shares none."""
    has_shared = queue.name is not None and LIBRARIES[queue.library].shares_keys
    return QueueId(queue.library, queue.prefix, None) if has_shared else None


def layout_of(queue: QueueId) -> Layout:
    """Return the keys of a queue."""
    layout = LIBRARIES[queue.library].layout(queue)
    is_ambiguous = queue.name == b"*" and shared_by(queue)  # the shared keys have that name
    return layout._replace(name=layout.name + b" (queue)") if is_ambiguous else layout


def string_starts(queues: list[QueueId]) -> set[bytes]:
    """Return the starts of the strings that belong to some queues.

    The jobs of arq are strings themselves, so they count even before their queue is found.
    """
    return {*Arq.strings, *(it for of in queues for it in LIBRARIES[of.library].string_starts(of))}


def is_internal(key: bytes) -> bool:
    """Return whether a library or the benchmark blocks on a key that is no job queue."""
    return benchmark.QUEUE_START in key or any(it in key for it in _INTERNAL)


def are_scheduled(key: bytes, elements: list[bytes]) -> bool:
    """Return whether a key is the schedule of a library, and all elements are its jobs."""
    return any(
        or_unknown(all, map(it.is_job, elements))
        for it in LIBRARIES.values()
        if key.startswith(it.schedule_starts) or key.endswith(it.schedule_ends)
    )


def enqueues(writes: list[Command]) -> bool:
    """Return whether a request only adds jobs of a library, so that an equal one is a repeat."""
    return any(or_unknown(it.enqueues, writes) for it in LIBRARIES.values())


def canonical(request: bytes) -> bytes:
    """Return the form of a request in RESP that all attempts at one push have in common.

    A library may change a part of a job when it sends that job again, such as Celery's delivery
    tag.
    """
    for library in LIBRARIES.values():
        request = library.canonical(request)
    return request


def urgency_of(writes: list[Command]) -> Urgency | None:
    """Return the urgency that a library gives to a request, None if none knows it."""
    return next(filter(None, (or_unknown(it.urgency, writes) for it in LIBRARIES.values())), None)
