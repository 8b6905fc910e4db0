"""The rule that decides which databases have a known job queue.

The policies `allkeys` and `volatile` could evict jobs, so such a database must not have them.
`QueueSampler` calls `databases_of` after each sample of a leader, and reports the result.

The samples remember a queue for a day. This rule goes by the present instead, so that a refusal or
an alert ends as soon as the queue has been moved away and its keys are deleted.
"""

from __future__ import annotations

import re
from collections.abc import Generator
from typing import Final

from eraft.jobs import libraries
from eraft.jobs.libraries.arq import Arq
from eraft.jobs.libraries.unknown import REGISTERED, UNKNOWN
from eraft.jobs.reader import Reader, or_unknown
from eraft.node.monitoring.queues.replica_reader import Readers
from eraft.node.monitoring.queues.watch_list import WatchList
from eraft.node.monitoring.queues.watched_queue import WatchedQueue

_OF_LOCK: Final = re.compile(rb"(?<![a-z])(locks?|mutex|semaphore)(?![a-z])", re.IGNORECASE)
"""Matches the key of a lock. Its waiters pop each signal at once, like idle workers, so only the
name tells a lock from a queue."""


def databases_of(queues: WatchList, readers: Readers) -> Generator[None, None, frozenset[int]]:
    """Return the databases that have a known queue. Yield after the reads for each queue."""
    found = {
        database
        for (database, _, _), it in queues.known()
        if queues.name_of(database, it) or _is_in_use(it)
    }
    for (database, _, _), queue in queues.watched.items():
        if database not in found and not _is_home_made(queue):
            if or_unknown(_has_keys, readers(database), queue):
                found.add(database)
            yield
    return frozenset(found)


def _is_home_made(queue: WatchedQueue) -> bool:
    """Return whether a queue belongs to no library, and is in no registry."""
    return queue.id.library == UNKNOWN and queue.id.variant != REGISTERED


def _is_in_use(queue: WatchedQueue) -> bool:
    """Return whether the last sample has found jobs or workers."""
    it = queue.figures
    if queue.is_doubtful:
        return False
    if _is_home_made(queue) and _OF_LOCK.search(queue.layout.key):
        return (it.waiting or 0) > 1  # a lock has one signal at most
    return any((it.waiting, it.active, it.scheduled, it.failed, it.workers, it.idle_workers))


def _has_keys(read: Reader, queue: WatchedQueue) -> bool:
    """Return whether an idle queue still has a key, such as its entry in a registry."""
    if queue.origin and read.call(b"EXISTS", queue.origin):
        return queue.id in libraries.queues_of(read, queue.origin)
    if queue.id.library == Arq.name:  # its default queue is recognised even without any key
        return False
    return queue.id in libraries.queues_of(read, queue.layout.key)
