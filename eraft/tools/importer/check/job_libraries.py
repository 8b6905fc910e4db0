"""The detection of job libraries in a Redis, so that `eraft check-redis` can name their guides.

`survey.py` offers each scanned key to `Candidates`. The declarations in `eraft/jobs` then recognize
the queues among these keys, as they do on a node.

A *declaration* describes the keys of one library. It has patterns for the names of keys that may
reveal a queue, and it inspects such a key through a `Reader`.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable
from typing import Any, Final, NamedTuple, NoReturn, TypeVar

from eraft.jobs import libraries
from eraft.jobs.declaration import KeyPattern
from eraft.jobs.reader import Reader, Unreadable
from eraft.tools.cluster_client import admin
from eraft.tools.times import now_ms

KEYS_PER_PATTERN: Final = 64
"""How many keys of a database that match one pattern are examined. Each costs several reads."""
EXAMINE_S: Final = 2.0
"""The longest time for the keys of one database."""

_PATTERNS: Final = frozenset((*libraries.PATTERNS, *libraries.ANCHORS))
_T = TypeVar("_T")


class Guide(NamedTuple):
    """The page of the manual for a job library."""

    title: str
    """The name of the library, as its makers spell it."""
    page: str


GUIDES: Final = {
    "arq": Guide("arq", "docs/reference/clients.md#arq"),
    "asynq": Guide("Asynq", "docs/reference/clients.md#connecting-in-production"),
    "bull": Guide("Bull", "docs/guides/bull.md"),
    "bullmq": Guide("BullMQ", "docs/guides/bullmq.md"),
    "celery": Guide("Celery", "docs/guides/celery.md"),
    "dramatiq": Guide("dramatiq", "docs/guides/dramatiq.md"),
    "huey": Guide("huey", "docs/guides/huey.md"),
    "laravel": Guide("Laravel", "docs/guides/laravel.md"),
    "rq": Guide("RQ", "docs/guides/rq.md"),
    "sidekiq": Guide("Sidekiq", "docs/guides/sidekiq.md"),
}
"""By the name of the declaration."""


class Candidates:
    """The keys of one database that may reveal a queue."""

    def __init__(self) -> None:
        self._keys: dict[bytes, int] = {}
        """For each key, the length of the longest pattern that it matches. Longer is more typical.
        """
        self._matches: Counter[KeyPattern] = Counter()

    def offer(self, key: bytes, kind: str) -> None:
        """Keep a key if it matches a pattern that has not had its share yet."""
        matches = [it for it in _PATTERNS if it.type == kind and _matches(it, key)]
        if any(self._matches[it] < KEYS_PER_PATTERN for it in matches):
            self._keys[key] = max(len(it.text) for it in matches)
            self._matches.update(matches)

    def examine(self, connection: admin.Connection, database: int) -> set[str]:
        """Return the libraries of `GUIDES` that have a queue. The database must be selected."""
        read = _SourceReader(connection, database)
        # Any list may be a queue. If time runs out, the keys with typical names have been seen.
        keys = sorted(self._keys, key=self._keys.__getitem__, reverse=True)
        queues = (it for key in keys for it in libraries.queues_of(read, key))
        found = {it.library for it in queues if it.library in GUIDES}
        if read.failure is not None:
            raise read.failure
        return found


def _matches(pattern: KeyPattern, key: bytes) -> bool:
    return pattern.text in key if pattern.anywhere else key.endswith(pattern.text)


class _SourceReader:
    """A `Reader` of a Redis. It knows only keys, and nothing of the clients or of the past."""

    def __init__(self, connection: admin.Connection, database: int) -> None:
        self.now_ms = now_ms()
        self.database = database
        self.failure: Exception | None = None
        """Why the connection cannot be used any more. `queues_of` hides all exceptions."""
        self._connection = connection
        self._deadline_s = time.monotonic() + EXAMINE_S
        self._results: dict[tuple[object, bytes], Any] = {}

    def call(self, name: bytes, key: bytes, *more: bytes) -> Any:
        if self.failure is not None or time.monotonic() > self._deadline_s:
            raise Unreadable("the search for job libraries is over")
        try:
            return self._connection.call(name, key, *more)
        except admin.Refused as error:
            raise Unreadable(str(error)) from None
        except Exception as error:
            self.failure = error
            raise

    def once(self, function: Callable[[Reader, bytes], _T], argument: bytes) -> _T:
        """Return a function's result for an argument. It is computed only the first time."""
        if (function, argument) not in self._results:
            self._results[function, argument] = function(self, argument)
        result: _T = self._results[function, argument]
        return result

    def _unknown(self, *_args: Any, **_named: Any) -> NoReturn:
        raise Unreadable("only a node of eraft knows that")

    arrivals = blocked = blocked_in = subscribers = groups = group = _unknown
