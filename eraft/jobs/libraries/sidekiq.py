"""The declaration of the job library Sidekiq.

A queue is the list `queue:NAME`, which holds whole jobs as JSON. All queues share the sorted sets
`schedule`, `retry` and `dead`.

Sidekiq itself keeps a running job only in memory. eraft's *fetch class* (`eraft sidekiq-fetch`)
keeps it in a *working list* instead. Each process has one such list for each of its queues, and
registers its lists in the sorted set `eraft:working`.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

from eraft import limits
from eraft.jobs.declaration import (
    Job,
    KeyPattern,
    Layout,
    Library,
    QueueId,
    Signs,
    Stored,
    counter,
    number_in,
    parsed,
    text,
)
from eraft.jobs.details import Details, count, time_ms
from eraft.jobs.reader import (
    Command,
    Held,
    Reader,
    Unreadable,
    first_element,
    members,
    or_unknown,
    splits,
)
from eraft.jobs.sources import Elements, InList, InSortedSet, Reads, Source, State
from eraft.shardkv.urgency import Urgency

_IN_MS: Final = 1e11
"""Higher times are in milliseconds, as Sidekiq 8 writes them. Lower ones are in seconds."""
_DELAYED_MS: Final = 1000
"""A job that is pushed so long after its creation comes from the scheduler, or a slow producer."""
_WORKING: Final = b"eraft:working"
"""The registry of the lists in which eraft's fetch class keeps the jobs in progress."""
_LISTS_FETCHED: Final = 16
"""The max number of working lists in one fetch. Each holds about one job for each thread."""
_REGISTERS_S: Final = 5
"""The fetch class registers its lists within this time from the start of its process."""


class _Process(NamedTuple):
    """A live process."""

    busy: int
    """The number of its threads that run a job."""
    queues: frozenset[bytes]
    is_quiet: bool
    is_registered: bool
    """Whether it has working lists, and so runs eraft's fetch class."""
    is_new: bool
    """Whether the process is so new that it may not have registered its lists yet."""


class _Processes(NamedTuple):
    """The live processes with a prefix."""

    all: list[_Process]
    by_queue: dict[bytes, list[_Process]]
    is_whole: bool
    """Whether these are all live processes. A sample reads only a bounded number of them."""


@dataclass(frozen=True, slots=True)
class _InWorkingLists(Source):
    """The jobs that eraft's fetch class holds. The key is the registry of its lists."""

    type = "zset"

    queue: bytes | None = None
    """None for the jobs of all queues."""

    @property
    def eraft_keys(self) -> tuple[bytes, ...]:
        return (self.key,)

    def count(self, read: Reader) -> int:
        by_queue = read.once(_working, self.key)
        found = [it for name, it in by_queue.items() if self.queue in (None, name)]
        if not found or read.call(b"ZCARD", self.key) > limits.QUEUE_UNACKED:
            raise Unreadable("no worker has the fetch class, or there are too many lists")
        return sum(sum(it.values()) for it in found)

    def fetch(self, position: bytes, count: int, *, newest_first: bool) -> Reads[Elements]:
        """Read whole lists, since each job that ends shifts the ranks of others."""
        (keys,) = yield [[b"ZRANGE", self.key, b"0", b"%d" % (limits.QUEUE_UNACKED - 1)]]
        # Sort the lists by name, because each heartbeat changes their order in the registry.
        own = sorted(it for it in keys if (of := _split(it)) and self.queue in (None, of[1]))
        start = int(position.partition(b"-")[0] or 0)
        end = start + _LISTS_FETCHED
        oldest = b"-%d" % limits.JOBS_SEARCHED
        lists = yield [[b"LRANGE", it, oldest, b"-1"] for it in own[start:end]]
        jobs = [job for each in lists for job in reversed(each)]
        return jobs, b"%d" % end if end < len(own) else None


class Sidekiq(Library):
    """The prefix is a namespace with its colon, or empty."""

    name = "sidekiq"
    patterns = (KeyPattern("set", b"queues"), KeyPattern("list", b"queue:", anywhere=True))
    strings = (b"stat:",)
    collections = (b"queue:", b"queues", b"processes")
    shares_keys = True
    lists_active = False
    schedule_ends = (b"schedule", b"retry")

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        # The key is either the list of one queue, or the set `queues` with the names of all.
        for prefix, name in splits(key, b"queue:"):
            queue = QueueId(self.name, prefix, name)
            job = read.once(first_element, key)
            if b'"jid"' in job and b'"queue":"%b"' % name in job:
                return [queue]
            is_known = name and read.call(b"SISMEMBER", prefix + b"queues", name)
            if (is_known or name in read.once(_processes, prefix).by_queue) and _is_sidekiq(
                read, queue
            ):
                return [queue]
        names = members(read, key, limits.QUEUES_REGISTERED) if key.endswith(b"queues") else []
        queues = [QueueId(self.name, key.removesuffix(b"queues"), it) for it in names]
        return queues if queues and _is_sidekiq(read, queues[0]) else []

    def layout(self, queue: QueueId) -> Layout:
        prefix = queue.prefix
        held = _held(queue)
        if queue.name is not None:
            return Layout(prefix + queue.name, (InList(State.WAITING, _key(queue)), held))
        sources = (
            InSortedSet(State.SCHEDULED, prefix + b"schedule", score_per_s=1),
            InSortedSet(State.SCHEDULED, prefix + b"retry", score_per_s=1),
            InSortedSet(State.FAILED, prefix + b"dead"),
            held,
        )
        return Layout(prefix + b"*", sources)

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        processes = read.once(_processes, queue.prefix)
        own = processes.all if queue.name is None else processes.by_queue.get(queue.name, [])
        held = or_unknown(_held(queue).count, read)
        # A process without working lists keeps its jobs only in memory. A new one is not counted,
        # because it may still register its lists.
        unprotected = sum(not (it.is_registered or it.is_new) for it in own)
        # A quiet process has been told to take no more jobs, so it does not attend a queue.
        if processes.is_whole:
            signs = Signs(len(own), any(it.queues and not it.is_quiet for it in own))
        else:
            signs = Signs(is_alive=bool(processes.all))
        if unprotected or held is not None:
            signs = replace(signs, unprotected_workers=unprotected)
        if queue.name is not None:
            return replace(signs, abandoned=_abandoned(read, queue.prefix, queue.name))
        # The working lists also have the jobs of dead processes, and are newer than a heartbeat.
        unlisted = sum(it.busy for it in own if held is None or not it.is_registered)
        return replace(
            signs,
            counts={State.ACTIVE: (held or 0) + unlisted} if processes.is_whole else {},
            processed=counter(read, queue.prefix + b"stat:processed"),
            failures=counter(read, queue.prefix + b"stat:failed"),
        )

    def enqueued_ms(self, read: Reader, queue: QueueId) -> float | None:
        return _ms(parsed(read.call(b"LINDEX", _key(queue), b"-1"))["enqueued_at"])

    def summary(self, element: bytes, body: Any) -> Job:
        job = parsed(element)
        shown = b" ".join(text(job[it]) for it in ("args", "error_message") if it in job)
        return Job(text(job["jid"]), text(job.get("wrapped") or job["class"]), shown)

    def details(self, job: Stored, replies: list[Any]) -> Details:
        """Sidekiq's first failure sets `failed_at`, and `retry_count` to 0.

        Later failures set `retried_at`.
        """
        fields = parsed(job.element)
        retries = count(fields.get("retry_count"))
        error = (text(fields.get(it)) for it in ("error_class", "error_message"))
        return Details(
            created_ms=_time_ms(fields.get("created_at")),
            enqueued_ms=_time_ms(fields.get("enqueued_at")),
            ended_ms=_time_ms(fields.get("retried_at") or fields.get("failed_at")),
            attempts=0 if retries is None else retries + 1,
            error=b": ".join(filter(None, error)),
        )

    def is_job(self, element: bytes) -> bool:
        if len(element) > limits.JOB_PARSED_BYTES:
            return element.startswith(b"{") and b'"jid":"' in element and b'"class":"' in element
        job = parsed(element)
        return bool(job["jid"] and job["class"])

    def enqueues(self, writes: list[Command]) -> bool:
        return super().enqueues([it for it in writes if not _registers_queue(it)])

    def urgency(self, writes: list[Command]) -> Urgency | None:
        name, key, *_, payload = writes[-1]
        if name == b"ZADD" and key == _WORKING:
            return Urgency.DRAIN  # a worker fetches only while its lists are registered
        if _registers_queue(writes[-1]):
            return Urgency.EXCHANGE  # it comes before each push, and adds nothing
        if name not in (b"LPUSH", b"RPUSH", b"ZADD") or b'"jid"' not in payload:
            return None
        if name == b"RPUSH" and b"queue:" in key:
            return Urgency.EXCHANGE  # a worker that stops puts its jobs back
        is_large = len(payload) > limits.JOB_PARSED_BYTES
        # A job with this field has failed before, so the write belongs to a retry.
        if b'"retry_count":' in payload and (is_large or "retry_count" in parsed(payload)):
            return Urgency.EXCHANGE
        if name == b"ZADD":
            return Urgency.PUSH if key.endswith(b"schedule") else None
        # Sidekiq's scheduler has already removed a due job from the schedule when it pushes that
        # job. So such a push ranks above that of a new job.
        created_ms, pushed_ms = (
            _ms(number_in(payload, it)) for it in ("created_at", "enqueued_at")
        )
        return Urgency.TRANSACTION if pushed_ms - created_ms >= _DELAYED_MS else None


def _registers_queue(write: Command) -> bool:
    return write[0] == b"SADD" and write[1].endswith(b"queues")


def _held(queue: QueueId) -> Source:
    """Return the source with a queue's jobs in progress, which are in the working lists."""
    return _InWorkingLists(State.ACTIVE, queue.prefix + _WORKING, queue=queue.name)


def _key(queue: QueueId) -> bytes:
    return queue.prefix + b"queue:" + (queue.name or b"")


def _ms(time: float) -> float:
    return time if time > _IN_MS else 1000 * time


def _time_ms(value: Any) -> int | None:
    return time_ms(or_unknown(_ms, value))


def _is_sidekiq(read: Reader, queue: QueueId) -> bool:
    """Return whether there is evidence of Sidekiq beyond the key names, which Resque shares."""
    if queue.prefix.endswith(b"resque:"):
        return False
    if any(read.call(b"EXISTS", queue.prefix + it) for it in (b"processes", b"stat:processed")):
        return True
    return b'"jid"' in (read.call(b"LINDEX", _key(queue), b"-1") or b"")


def _split(key: bytes) -> tuple[bytes, bytes] | None:
    """Return the process and the queue of a working list, None for any other key."""
    # The key has the form `eraft:working|PROCESS|QUEUE`.
    match key.split(b"|", 2):
        case _, process, queue:
            return process, queue
    return None


def _working(read: Reader, registry: bytes) -> dict[bytes, dict[bytes, int]]:
    """Return the lengths of the working lists by queue and process. Dead ones are read first."""
    found = defaultdict[bytes, dict[bytes, int]](dict)
    for key in read.call(b"ZRANGE", registry, b"0", b"%d" % (limits.QUEUE_UNACKED - 1)):
        if parts := _split(key):
            process, queue = parts
            found[queue][process] = read.call(b"LLEN", key)
    return found


def _abandoned(read: Reader, prefix: bytes, name: bytes) -> Held | None:
    """Return the numbers of jobs in the working lists of a queue's dead processes."""
    if (lists := read.once(_working, prefix + _WORKING).get(name)) is None:
        return None
    return {it: jobs for it, jobs in lists.items() if jobs and not read.call(b"EXISTS", it)}


def _processes(read: Reader, prefix: bytes) -> _Processes:
    """Return the live processes.

    The hash of a process expires a minute after its death, but only a live one cleans the set.
    """
    found = _Processes([], {}, read.call(b"SCARD", prefix + b"processes") <= limits.QUEUE_WORKERS)
    left_bytes = limits.JOB_PARSED_BYTES
    for name in members(read, prefix + b"processes", limits.QUEUE_WORKERS):
        fields = read.call(b"HMGET", prefix + name, b"info", b"busy", b"quiet", b"beat")
        if (info := fields[0]) is None:
            continue
        if (left_bytes := left_bytes - len(info)) < 0:
            # Its queues stay unknown, but it is a sign of life.
            found.all.append(_Process(0, frozenset(), False, False, is_new=True))
            return found._replace(is_whole=False)
        process = _process(read, prefix, name, fields)
        found.all.append(process)
        for queue in process.queues:
            found.by_queue.setdefault(queue, []).append(process)
    return found


def _process(read: Reader, prefix: bytes, name: bytes, fields: list[Any]) -> _Process:
    info, busy, quiet, beat = fields
    described = parsed(info)
    queues = frozenset(it.encode() for it in described["queues"])
    # The fetch class registers the lists of all its queues at once, so one of them tells.
    working_list = b"|".join((_WORKING, name, min(queues, default=b"")))
    is_registered = read.call(b"ZSCORE", prefix + _WORKING, working_list) is not None
    # Both times are by the clock of the process.
    age_s = or_unknown(lambda: float(beat) - described["started_at"]) or 0
    is_new = age_s < _REGISTERS_S or not queues
    return _Process(int(busy or 0), queues, quiet == b"true", is_registered, is_new)
