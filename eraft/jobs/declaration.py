"""`Library`, the base class that describes a job library, and the records that it returns.

A subclass is the *declaration* of one library; see `libraries/`. It tells which keys reveal a queue
(`find`), which keys make up that queue (`layout`), what its workers do (`probe`), how a job is
shown (`summary`, `details`), and what a request means (`enqueues`, `urgency`).

A declaration only interprets data, which any client may have written. So callers run its methods
through `or_unknown`, and an exception in a method neither refuses a write nor stops a node.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, ClassVar, Final, NamedTuple

from eraft import limits
from eraft.jobs.details import Details
from eraft.jobs.reader import Command, Held, Reader
from eraft.jobs.sources import Source, State
from eraft.shardkv.urgency import Urgency

MAX_COUNT: Final = 2**53
"""The highest count that every reader of JSON can represent exactly."""
_NUMBER: Final = re.compile(rb"[\d.]{0,30}")
_NO_ESCAPE: Final = re.compile(r"\\(?![/bfnrt]|u[0-9a-fA-F]{4})")
"""Matches a backslash that begins no escape of JSON. Escaped backslashes and quotes are replaced
before it is used."""


class KeyPattern(NamedTuple):
    """Keys that may reveal a queue. Replicas match them as they store or load rows."""

    type: str
    text: bytes
    """The end of the keys."""
    anywhere: bool = False
    """Whether the text may also be elsewhere in a key."""
    transient: bool = False
    """Whether the deletion of a key matches too.

    If workers keep a queue empty, its key is deleted again before its row reaches the store.
    """

    def matches(self, key: bytes) -> bool:
        """Return whether a key has the text, whatever its type."""
        return self.text in key if self.anywhere else key.endswith(self.text)


class QueueId(NamedTuple):
    """All that a library needs to name the keys of a queue."""

    library: str
    prefix: bytes
    name: bytes | None
    """None for the keys that all queues with the prefix share."""
    variant: bytes = b""
    """Further bytes that the library needs for its keys. Each declaration defines their meaning."""

    @classmethod
    def from_fields(cls, library: str, prefix: str, name: str | None, variant: str) -> QueueId:
        """Return a queue from its fields in JSON, which have a character for each byte."""
        raw_name = None if name is None else name.encode("latin-1")
        return cls(library, prefix.encode("latin-1"), raw_name, variant.encode("latin-1"))


class Layout(NamedTuple):
    """The keys of a queue."""

    name: bytes
    """The name under which the queue is shown."""
    sources: tuple[Source, ...]
    signal: bytes | None = None
    """Another key on which its workers block."""

    @property
    def key(self) -> bytes:
        """The key that decides to which group the queue belongs, and who may see its name."""
        return self.sources[0].key


@dataclass(frozen=True, slots=True)
class Signs:
    """The state of a queue, beyond the lengths of its sources. None is unknown."""

    workers: int | None = None
    is_alive: bool = False
    """Whether a worker of the queue lives, although it does not block."""
    is_paused: bool = False
    counts: Mapping[State, int] = field(default_factory=dict)
    """The numbers of jobs, where the sources do not have them."""
    due_ms: int | None = None
    """Since when the next job has been due. It may have been stored in its key before that."""
    position: int | None = None
    """A number that changes when a worker takes a job. A library gives it if jobs also leave in
    other ways."""
    processed: int | None = None
    """The library's own counter of processed jobs, if no key shows the jobs that leave."""
    failures: int | None = None
    """The library's own counter of failed attempts."""
    are_all_idle: bool = False
    """Whether each worker is blocked on some queue. A library gives it if its `is_alive` cannot
    tell which queue a worker serves."""
    abandoned: Held | None = None
    """The jobs in progress whose worker has lost its lock, its lease or its heartbeat."""
    held: Held | None = None
    """All jobs in progress, if the library does not record which worker has them."""
    delivered_ms: list[int] | None = None
    """When the oldest jobs in progress were taken, if the library's workers give no sign of
    life."""
    unprotected_workers: int | None = None
    """The live workers that run without eraft's file for their library, and keep their jobs only
    in memory."""

    def __post_init__(self) -> None:
        numbers = self.workers, self.processed, self.failures, *self.counts.values()
        if not all(0 <= (it or 0) <= MAX_COUNT for it in numbers):
            raise ValueError("a client has stored a number that is no count")


class Job(NamedTuple):
    """A job as it is shown and searched."""

    id: bytes
    name: bytes
    text: bytes
    body: bytes = b""
    """The decoded base64 of the job, which a search covers too."""


class Stored(NamedTuple):
    """A job as it was read from its queue."""

    source: Source
    element: bytes
    body: Any
    """The reply to the command of `Source.body`, None if the source has no such command."""

    @property
    def key(self) -> bytes:
        """The key that has the job's content."""
        return self.source.body(self.element)[1] if self.source.body else self.source.key


class Library:
    """The declaration of a job library. Each default means that the library gives no such data."""

    name: ClassVar[str]
    patterns: ClassVar[tuple[KeyPattern, ...]] = ()
    """The keys that may reveal a queue of this library. Those that match are passed to `find`."""
    anchors: ClassVar[tuple[KeyPattern, ...]] = ()
    """Keys that stay in place while jobs move between keys, for a library whose `patterns` match no
    such key. Many unrelated keys may match them too."""
    internal: ClassVar[tuple[bytes, ...]] = ()
    """Substrings of the keys on which the library's clients block, but which are no job queues."""
    relative: ClassVar[str] = ""
    """Another library with the same keys, which can take a queue over."""
    shares_keys: ClassVar[bool] = False
    """Whether the queues of a prefix share keys. A `QueueId` without a name stands for those."""
    lists_active: ClassVar[bool] = True
    """Whether a search of all sources meets the jobs in progress, in any setup of the workers."""
    schedule_starts: ClassVar[tuple[bytes, ...]] = ()
    schedule_ends: ClassVar[tuple[bytes, ...]] = ()
    """Starts or ends of the keys from which a script takes due jobs, which then exist only in the
    memory of its client."""
    strings: ClassVar[tuple[bytes, ...]] = ()
    """The starts of the names of its string keys, after the queue's prefix."""
    collections: ClassVar[tuple[bytes, ...]] = ()
    """The starts of its other keys, unless `strings` or the sources of a queue cover them."""

    def find(self, read: Reader, key: bytes) -> Iterable[QueueId]:
        """Return the queues that a key reveals. Most keys that are passed belong to no library."""
        raise NotImplementedError

    def layout(self, queue: QueueId) -> Layout:
        """Return the keys of a queue."""
        raise NotImplementedError

    def string_starts(self, queue: QueueId) -> list[bytes]:
        """Return the starts of the strings that belong to a queue, which no cache may evict."""
        return [queue.prefix + it for it in self.strings]

    def key_starts(self, queue: QueueId) -> list[bytes]:
        """Return the starts of the keys that the clients of a queue write, beside its sources."""
        return [*self.string_starts(queue), *(queue.prefix + it for it in self.collections)]

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        """Return the state of a queue and its workers."""
        return Signs()

    def burst_probe(self, read: Reader, queue: QueueId) -> Command | None:
        """Return a read that answers nil once a script has promoted as many due jobs as it can.

        Return None if fewer jobs are due, or if the library's workers do not promote them.
        """
        return None

    def locks(self, read: Reader, queue: QueueId) -> list[bytes]:
        """Return the keys whose expiry would take jobs in progress away from their workers."""
        return []

    def enqueued_ms(self, read: Reader, queue: QueueId) -> float | None:
        """Return when the next job of a queue was enqueued, by the clock of its producer."""
        return None

    def summary(self, element: bytes, body: Any) -> Job:
        """Return a job; `body` is the reply to the command of `Source.body`, if there is one."""
        return Job(b"", b"", element)

    def detail_reads(self, job: Stored) -> list[Command]:
        """Return the further reads that `details` needs. They run only for a job that is shown."""
        return []

    def details(self, job: Stored, replies: list[Any]) -> Details:
        """Return a job's times, attempts and error. The reply to a read that has failed is None."""
        return Details()

    def is_job(self, element: bytes) -> bool:
        """Return whether an element is a whole job, with an id that no other job has."""
        return False

    def enqueues(self, writes: list[Command]) -> bool:
        """Return whether a request does nothing but add jobs that have ids. Keys may have a tag.

        The node takes a second, equal request of this kind for a repeat of the first. `writes` are
        the write commands of the request, and the tag is that of their database.
        """
        jobs = [added_by(it) for it in writes]
        return bool(jobs) and all(it and all(map(self.is_job, it)) for it in jobs)

    def canonical(self, request: bytes) -> bytes:
        """Return a request in RESP, without the parts that differ between attempts at one push."""
        return request

    def urgency(self, writes: list[Command]) -> Urgency | None:
        """Return the urgency of a request, judged by whether a producer or a worker has sent it.

        Return None to let the commands decide. A worker's writes rank higher, because a worker
        drops a job that it cannot write back. Any client can forge such a write, so an urgency is a
        hint and not a permission.
        """
        return None


def added_by(write: Command) -> list[bytes]:
    """Return the elements of a push or of a ZADD without options, and none for other commands."""
    if write[0] in (b"LPUSH", b"RPUSH"):
        return write[2:]
    return write[3::2] if write[0] == b"ZADD" else []


def parsed(payload: bytes) -> Any:
    """Return the JSON value in a payload; ValueError if it has none, or is too large."""
    if len(payload) > limits.JOB_PARSED_BYTES:
        raise ValueError("the payload is too large to parse")
    # orjson would refuse NaN and lone surrogates, which Python's libraries write.
    return json.loads(payload)


def unescaped(payload: bytes) -> bytes:
    """Return a payload with JSON's escapes decoded. The JSON may be cut, or amid other bytes."""
    if b"\\" not in payload:
        return payload
    # The whole payload becomes one string of JSON, so that no loop runs in the interpreter.
    string = payload.decode(errors="replace").replace(r"\\", r"\u005c").replace(r"\"", '"')
    string = r"\u005c".join(_NO_ESCAPE.split(string)).replace('"', r"\"")
    return text(json.loads(f'"{string}"', strict=False))


def number_in(payload: bytes, name: str) -> float:
    """Return a numeric field of a job in JSON, even if the job is too large to parse.

    In a large job the last field of that name counts, because libraries write their times after the
    arguments.
    """
    if len(payload) <= limits.JOB_PARSED_BYTES:
        return float(parsed(payload)[name])
    label = b'"%b":' % name.encode()
    match = _NUMBER.match(payload, payload.rindex(label) + len(label))
    return float(match[0] if match else b"")


def text(value: Any) -> bytes:
    """Return a JSON value as text: a string as it is, and None as nothing."""
    if not isinstance(value, str | None):
        value = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    return (value or "").encode(errors="backslashreplace")


def counter(read: Reader, key: bytes) -> int:
    """Return the number in a string, 0 without one."""
    return int(read.call(b"GET", key) or 0)


def named(prefix: bytes, name: bytes, default_prefix: bytes = b"") -> bytes:
    """Return the shown name of a queue. It includes the prefix, unless that is the default."""
    return name if prefix == default_prefix else prefix + name
