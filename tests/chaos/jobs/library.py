"""A job library in a run: how its guide's example gets other jobs, and in which keys jobs lie."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from redis import Redis

_READS = {
    b"none": lambda *_: [],
    b"list": lambda client, key: client.lrange(key, 0, -1),
    b"zset": lambda client, key: client.zrange(key, 0, -1),
    b"set": Redis.smembers,
    b"hash": Redis.hvals,
}


@dataclass(frozen=True)
class Library:
    guide: str
    install: Callable[[Path], Mapping[str, str]]
    """Prepares an application's directory and returns its variables, or raises `Missing`."""
    edits: Mapping[str, str]
    """Texts of the guide and their replacements, with which the worker runs the jobs of a run."""
    producer: str
    kinds: tuple[str, ...]
    errors: str
    """A pattern for the lines in which a worker logs an error of its client."""
    waiting: tuple[str, ...]
    """The keys from which running workers take jobs within seconds. All keys can have a `*`."""
    recovered: tuple[str, ...] = ()
    """The keys from which the library takes jobs back only after a long time.

    Workers are killed only if there are such keys.
    """
    failed: tuple[str, ...] = ()
    """The keys in which jobs stay until an operator requeues them."""
    impatient_edit: tuple[str, str] = ("", "")
    """A text and its replacement that shorten the timeouts, if the guide does not show them."""
    routes: tuple[str, ...] = ("sentinels", "balancer")
    """The ways to the nodes that the guide has."""
    payload: Callable[[Redis, str, bytes], bytes] = lambda _client, _key, element: element
    """Returns the text with the job's name for an element of a key."""
    needs_restart: bool = False
    """Whether a job that a worker has forgotten returns only after that worker has exited."""
    pass_time: Callable[[Redis], None] = lambda _: None
    """Makes that long time seem over to a worker that starts."""
    results: Callable[[Redis, Sequence[str]], Sequence[object]] | None = None
    """Returns the stored result of each job, which should be the job's name."""

    def jobs_in(self, client: Redis, patterns: Iterable[str]) -> dict[str, str]:
        """Return the key in which each job lies. All libraries store a job's name as plain text."""
        return {
            job.decode(): key
            for pattern in patterns
            for key in (map(bytes.decode, client.keys(pattern)) if "*" in pattern else [pattern])
            for element in _READS[client.type(key)](client, key)
            for job in re.findall(rb"job-\d+", self.payload(client, key, element))
        }


def backdate(client: Redis, key: str, until: float = math.inf) -> None:
    """Move the times of a sorted set, up to `until`, into the distant past."""
    for member in client.zrangebyscore(key, 0, until):
        client.zadd(key, {member: 1}, xx=True)
