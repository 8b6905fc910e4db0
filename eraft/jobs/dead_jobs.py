"""Dead jobs as operators see them: the dead lists of a queue, and the reasons in plain words.

A dead job is one that eraft has set aside. It waits in the dead list of the key from which it was
popped, its *origin*. A hash beside that list has a *record* with the reason, under the job's SHA-1.
The queue samples, the pages of jobs and `eraft queues requeue` read both through this module.

`eraft.shardkv.tickets.dead_lists` defines the keys. Any client can write them, so a record may be
missing or malformed. The job is then shown without it.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from eraft._impl import hashing
from eraft.jobs.declaration import MAX_COUNT, KeyPattern, Layout, parsed
from eraft.jobs.reader import or_unknown
from eraft.jobs.sources import Elements, InList, InSet, InSortedSet, Reads, Source, State
from eraft.shardkv.tickets import dead_lists
from eraft.shardkv.tickets.dead_lists import Reason

PATTERN: Final = KeyPattern("list", dead_lists.DEAD, anywhere=True)
"""Matches the keys of dead lists, so that a replica notices them as it stores rows."""
HANDLE_CHARS: Final = 12
"""A job that has no id is shown with this many hex digits of its SHA-1."""
_OWN_STARTS: Final = (dead_lists.DEAD, dead_lists.REASONS, b"eraft:returns:{")
_OWN_HASHES: Final = (b"eraft:notes", b"eraft:returns")
"""These names are repeated here because the modules that define them load RocksDB, which `eraft
queues` does not need."""
_WORDS: Final[dict[str, str]] = {
    Reason.UNREAD: "workers died or hung up while they read the job",
    Reason.UNNOTED: "workers of Celery popped the job, but never recorded it as theirs",
    Reason.CRASHED: "the job killed the process that ran it",
}
_NO_REASON: Final = "no known reason is recorded"


def is_own_key(key: bytes) -> bool:
    """Return whether eraft keeps dead jobs or the state of returns in a key."""
    return key.startswith(_OWN_STARTS) or key in _OWN_HASHES


def in_words(reasons: Iterable[str | None]) -> str:
    """Return some reasons as a part of a sentence."""
    return "; ".join(_WORDS[it] for it in reasons if it in _WORDS) or _NO_REASON


class Recorded(NamedTuple):
    """The valid fields of a record. The JSON of a dead job has their names."""

    reason: str | None = None
    returns: int | None = None
    """How often the job had returned to its queue before it was set aside."""
    at_ms: int | None = None
    command: str | None = None
    """The command that puts the job back. None if it is unknown, or a ZADD without a score."""
    score: str | None = None

    @classmethod
    def parse(cls, record: bytes | None) -> Recorded:
        """Return whatever can be read of a record."""
        fields = or_unknown(parsed, record) if record else None
        if not isinstance(fields, dict):
            return cls()
        reason = next((it.value for it in Reason if it == fields.get("reason")), None)
        command = fields.get("command")
        score = _score(fields.get("score")) if command == "ZADD" else None
        if command not in dead_lists.COMMANDS or (command == "ZADD" and score is None):
            command = None
        returns = _count(fields.get("returns"))
        return cls(reason, returns, _count(fields.get("at_ms")), command, score)


def _count(value: object) -> int | None:
    return value if type(value) is int and 0 <= value <= MAX_COUNT else None


def _score(value: object) -> str | None:
    number = or_unknown(float, value) if isinstance(value, str) else None
    return None if number is None or math.isnan(number) else repr(number)


@dataclass(frozen=True, slots=True, kw_only=True)
class InDeadList(InList):
    """The dead list of another source. The job that was set aside first comes first."""

    origin: Source
    records: bytes
    """The key of the hash with the records."""

    @property
    def eraft_keys(self) -> tuple[bytes, ...]:
        return self.key, self.records

    def fetch(self, position: bytes, count: int, *, newest_first: bool) -> Reads[Elements]:
        """Read a single job: its size may be why it is dead, and a few could overfill a reply."""
        return InList.fetch(self, position, 1, newest_first=newest_first)

    def amend(self, job: dict[str, Any], element: bytes) -> Reads[dict[str, Any]]:
        digest = dead_lists.field_of(element)
        # An HGET on a key of another type would fail the whole page.
        (kind,) = yield [[b"TYPE", self.records]]
        (record,) = (yield [[b"HGET", self.records, digest]]) if kind == b"hash" else [None]
        recorded = Recorded.parse(record)
        return job | {
            "id": job["id"] or digest[:HANDLE_CHARS].decode(),
            "sha1": digest.decode(),
            "why": in_words([recorded.reason]),
            **recorded._asdict(),
        }


def sources_of(layout: Layout, *, standalone: bool) -> list[InDeadList]:
    """Return the dead lists that a queue can have, one for each key from which jobs are popped."""
    return [
        InDeadList(
            State.DEAD,
            dead_lists.dead_key(it.key, standalone=standalone),
            it.body,
            origin=it,
            records=dead_lists.reasons_key(it.key, standalone=standalone),
        )
        for it in origins_in(layout, standalone=standalone)
    ]


def origins_in(layout: Layout, *, standalone: bool) -> list[Source]:
    """Return the sources whose dead jobs count as those of a queue.

    In cluster mode, one node shows all of them, so they have to be in one bucket.
    """
    bucket = hashing.bucket_of(layout.key)
    return [
        it
        for it in layout.sources
        if isinstance(it, InList | InSortedSet | InSet)
        and (standalone or hashing.bucket_of(it.key) == bucket)
    ]
