"""Sources: the keys in which a queue has its jobs.

A `Source` is one key with the jobs of one state, and each Redis type has a subclass. The
declaration of a library lists the sources of a queue in its `Layout`. The queue samples count them
through a `Reader`. `browsing.py` reads them page by page, through the methods that return `Reads`.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, ClassVar, TypeAlias, TypeVar

from eraft import limits
from eraft.jobs import details
from eraft.jobs.reader import Command, Reader

_T = TypeVar("_T")
Reads: TypeAlias = Generator[list[Command], list[Any], _T]
"""A generator that yields pipelines of read commands, and is sent their replies in RESP2 form."""
Elements: TypeAlias = tuple[list[bytes], bytes | None]
"""Some elements, and the position of the next one. The position is None after the last element."""


class MayFail(list[Command]):
    """A pipeline whose errors do not end its `Reads`. None stands for each error reply."""

    excused: ClassVar[bytes] = b""
    """The start of the errors to which that applies."""


class OfAnyType(MayFail):
    """A pipeline that gets None for each key of a wrong type. Other errors end its `Reads`."""

    excused = b"WRONGTYPE"


class State(StrEnum):
    """The state of a job."""

    WAITING = "waiting"
    ACTIVE = "active"
    SCHEDULED = "scheduled"
    FAILED = "failed"
    DEAD = "dead"
    """Set aside by eraft. The failed jobs are those that their library has given up."""


@dataclass(frozen=True, slots=True)
class Source:
    """A key with jobs of one state."""

    type: ClassVar[str]

    state: State
    key: bytes
    body: Callable[[bytes], Command] | None = None
    """Returns the command that reads the job with an id. None if the elements are whole jobs."""

    @property
    def eraft_keys(self) -> tuple[bytes, ...]:
        """Its keys that are eraft's own, and not those of the library."""
        return ()

    def count(self, read: Reader) -> int:
        """Return the number of jobs."""
        raise NotImplementedError

    def count_due(self, read: Reader, time_ms: int) -> int:
        """Return the number of scheduled jobs that were due at a time, as far as that is known."""
        return 0

    def arrivals(self, read: Reader) -> int:
        """Return a number that rises with each job that arrives."""
        return read.arrivals(self.key)

    def fetch(self, position: bytes, count: int, *, newest_first: bool) -> Reads[Elements]:
        """Read about `count` elements from a position on. The first position is empty.

        Each pop shifts the ranks that count from the workers' end, so a reader from that end can
        skip jobs. With `newest_first`, it misses no job that stays in the queue.
        """
        raise NotImplementedError

    def due_ms(self, element: bytes) -> Reads[int | None]:
        """Read when a job is due, None if this source does not store that."""
        yield from ()
        return None

    def amend(self, job: dict[str, Any], element: bytes) -> Reads[dict[str, Any]]:
        """Return the JSON of a job, with the fields that only this kind of source knows."""
        yield from ()
        return job


def _rank(position: bytes) -> int:
    """Return the rank in a position. A cursor may also hold a stream id, whose rest is ignored."""
    return int(position.partition(b"-")[0] or 0)


def _behind(elements: list[bytes], start: int, count: int) -> Elements:
    """Return a page with the next rank, or with None if a short page shows that it is the last."""
    return elements, b"%d" % (start + count) if len(elements) == count else None


@dataclass(frozen=True, slots=True)
class InList(Source):
    """A list."""

    type = "list"

    pops_left: bool = False

    def count(self, read: Reader) -> int:
        return int(read.call(b"LLEN", self.key))

    def fetch(self, position: bytes, count: int, *, newest_first: bool) -> Reads[Elements]:
        start = _rank(position)
        # Read from the left (1) or the right (-1). The oldest job is at the end where workers pop.
        step = 1 if self.pops_left != newest_first else -1
        ends = (start, start + count - 1) if step > 0 else (-start - count, -start - 1)
        (elements,) = yield [[b"LRANGE", self.key, *(b"%d" % it for it in ends)]]
        return _behind(elements[::step], start, count)


@dataclass(frozen=True, slots=True)
class InSortedSet(Source):
    """A sorted set, whose lowest score is next. Of failed jobs, the last one is shown first."""

    type = "zset"

    score_per_s: int = 0
    """The units of a score in one second, if the scores are due times. Otherwise 0."""

    def count_due(self, read: Reader, time_ms: int) -> int:
        score = b"%d" % (time_ms * self.score_per_s // 1000)
        return int(read.call(b"ZCOUNT", self.key, b"-inf", score)) if self.score_per_s else 0

    def due_ms(self, element: bytes) -> Reads[int | None]:
        if not self.score_per_s or len(element) > limits.JOB_PARSED_BYTES:
            return None
        (score,) = yield MayFail([[b"ZSCORE", self.key, element]])
        return details.time_ms(score, self.score_per_s)

    def count(self, read: Reader) -> int:
        return int(read.call(b"ZCARD", self.key))

    def fetch(self, position: bytes, count: int, *, newest_first: bool) -> Reads[Elements]:
        start = _rank(position)
        name = b"ZREVRANGE" if newest_first or self.state is State.FAILED else b"ZRANGE"
        (elements,) = yield [[name, self.key, b"%d" % start, b"%d" % (start + count - 1)]]
        return _behind(elements, start, count)


@dataclass(frozen=True, slots=True)
class InSet(Source):
    """The members of a set, in no order."""

    type = "set"

    def count(self, read: Reader) -> int:
        return int(read.call(b"SCARD", self.key))

    def fetch(self, position: bytes, count: int, *, newest_first: bool) -> Reads[Elements]:
        ((cursor, found),) = yield [[b"SSCAN", self.key, position or b"0", b"COUNT", b"%d" % count]]
        return found, None if cursor == b"0" else cursor


@dataclass(frozen=True, slots=True)
class InHash(Source):
    """The values of a hash, in no order."""

    type = "hash"

    def count(self, read: Reader) -> int:
        return int(read.call(b"HLEN", self.key))

    def fetch(self, position: bytes, count: int, *, newest_first: bool) -> Reads[Elements]:
        ((cursor, items),) = yield [[b"HSCAN", self.key, position or b"0", b"COUNT", b"%d" % count]]
        return items[1::2], None if cursor == b"0" else cursor


@dataclass(frozen=True, slots=True)
class InGroup(Source):
    """The unread entries of a consumer group, or if ACTIVE its pending ones.

    An element is an id and its fields, with spaces between them.
    """

    type = "stream"

    group: bytes = b""

    def count(self, read: Reader) -> int:
        position = read.group(self.key, self.group)
        return position.pending if self.state is State.ACTIVE else position.lag

    def arrivals(self, read: Reader) -> int:
        return read.group(self.key, self.group).entries_added

    def fetch(self, position: bytes, count: int, *, newest_first: bool) -> Reads[Elements]:
        key = self.key
        limit = b"%d" % count
        if self.state is State.ACTIVE:
            (rows,) = yield [[b"XPENDING", key, self.group, b"(" + (position or b"0"), b"+", limit]]
            found = yield [[b"XRANGE", key, it[0], it[0]] for it in rows]
            entries = [entry for each in found for entry in each]
        else:
            position = position or (yield from self._last_id())
            (rows,) = yield [[b"XRANGE", key, b"(" + position, b"+", b"COUNT", limit]]
            entries = rows
        elements = [b" ".join((entry_id, *fields)) for entry_id, fields in entries]
        return elements, rows[-1][0] if len(rows) == count else None

    def _last_id(self) -> Reads[bytes]:
        (groups,) = yield [[b"XINFO", b"GROUPS", self.key]]
        described = (dict(zip(it[::2], it[1::2], strict=True)) for it in groups)
        ids = (it[b"last-delivered-id"] for it in described if it[b"name"] == self.group)
        return next(ids, b"0")
