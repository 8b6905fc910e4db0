"""The keys of one run of `eraft bench`: their names, and their deletion at the end.

Each key contains a random name of the run. So a run neither overwrites nor deletes the keys of an
application, or those of another run. That name follows a fixed prefix such as `key:`, which the ACL
rules of a user can match. A run notes the keys that it uses, because a SCAN for them would have to
read all keys of the cluster.

A `Job` is the set of commands that counts as one operation of a queue or a script. Most jobs have
fixed keys, which begin with one hash tag. Other operations draw numbered keys.
"""

from __future__ import annotations

import secrets
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import partial
from itertools import compress, islice
from typing import Final, cast

from eraft._impl import hashing
from eraft.jobs.benchmark import RUN_START
from eraft.tools.bench import jobs
from eraft.tools.bench.jobs import Job
from eraft.tools.bench.load_generator import Topology
from eraft.tools.bench.operations import Operation
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.elections import through_elections

_RANDOM_BYTES: Final = 6
_DELETED_AT_ONCE: Final = 1000
"""So many keys are deleted in one round of pipelines."""
_PATIENCE_S: Final = 20.0
"""The deletion gives up if one round has failed for so long."""


class RunKeys:
    """Gives the keys of a load their names in this run, and deletes them afterwards."""

    def __init__(self, count: int) -> None:
        """`count` is the number of keys from which an operation draws."""
        self.name = RUN_START + secrets.token_hex(_RANDOM_BYTES)
        self._tag = f"{jobs.TAG}{self.name}:"
        self._count = count
        self._is_used: dict[bytes, bytearray] = {}
        """For each format of numbered keys: whether the key with each number was drawn."""
        self._of_jobs: set[str] = set()
        """The keys of the job loads that have no number."""

    @property
    def of_jobs(self) -> list[str]:
        """The keys that the run has used for jobs. Only from these does it pop."""
        return sorted(self._of_jobs)

    def operation(self, operation: Operation) -> Operation:
        """Return an operation on the keys of this run."""
        return replace(operation, key=operation.key.replace(b"%d", f"{self.name}:%d".encode()))

    def job(self, job: Job) -> Job:
        """Return a job on the keys of this run, and note those that have no number."""
        own = job.with_tag(self._tag)
        self._of_jobs.update(it for it in own.words() if it.startswith(self._tag))
        # A job with a prefix of its own has numbered keys, which need the run's name too.
        return own if own.prefix == self._tag else replace(own, prefix=f"{own.prefix}{self.name}:")

    def noting(self, key_format: bytes, numbers: Iterable[int]) -> Iterator[int]:
        """Yield the numbers of some keys, and note each key for the deletion."""
        is_used = self._is_used.setdefault(key_format, bytearray(self._count))
        for number in numbers:
            is_used[number] = True
            yield number

    def delete(self, topology: Topology) -> None:
        """Delete all keys that the run may have written; EraftError if that fails."""
        keys = self._names(topology)
        while batch := list(islice(keys, _DELETED_AT_ONCE)):
            _call_each(topology, "DEL", batch)

    def _names(self, topology: Topology) -> Iterator[bytes]:
        # A job of the scripts has a hash of its own for as long as its id waits in a list.
        if (waiting := self._tag + jobs.WAITING) in self._of_jobs:
            (job_ids,) = _call_each(topology, "LRANGE", [waiting.encode()], "0", "-1")
            start = (self._tag + jobs.JOB_START).encode()
            yield from (start + it for it in cast("list[bytes]", job_ids))
        yield from map(str.encode, self._of_jobs)
        for key_format, is_used in self._is_used.items():
            yield from (key_format % it for it in compress(range(self._count), is_used))


def _call_each(topology: Topology, name: str, keys: list[bytes], *rest: str) -> list[admin.Reply]:
    """Send an idempotent command for each key, and repeat all of them if a leader changes."""
    return through_elections(partial(_attempt, topology, name, keys, rest), timeout_s=_PATIENCE_S)


def _attempt(
    topology: Topology, name: str, keys: list[bytes], rest: tuple[str, ...]
) -> list[admin.Reply]:
    topology.learn()
    by_node = defaultdict[str, list[bytes]](list)
    for key in keys:
        by_node[topology.owners[hashing.bucket_of(key)]].append(admin.encode(name, key, *rest))
    replies = []
    for where, commands in by_node.items():
        with admin.Connection(topology.direct.get(where, where)) as connection:
            for reply in connection.pipeline(b"".join(commands), len(commands)):
                if isinstance(reply, admin.Refused):
                    raise reply
                replies.append(reply)
    return replies
