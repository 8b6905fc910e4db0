"""The survey of a running Redis for `eraft check-redis`, which changes nothing there.

It reads the statistics, settings and users of each master, and scans keys for a limited time. A
command that the Redis refuses is noted, and the survey goes on. `findings.py` judges the result.

A `Flaw` is a reason why reading the source may miss keys or writes. `SOURCES` has the commands that
read each type. A `PAGED_STRING` is a string that is too large for one value, and that eraft stores
in parts.
"""

from __future__ import annotations

import heapq
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from eraft import limits
from eraft.databases import TAGS
from eraft.shardkv.types import pieces
from eraft.shardkv.types.value_types import PAGED_STRING
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed, restated
from eraft.tools.importer import source
from eraft.tools.importer.check.job_libraries import Candidates
from eraft.tools.importer.destination import fits
from eraft.tools.importer.redis_collections import SOURCES, as_dict
from eraft.tools.importer.soundness import servers
from eraft.tools.importer.soundness.flaws import Flaw
from eraft.tools.importer.source import Info, Server

LARGEST_KEYS: Final = 3
"""How many keys each list of samples keeps."""


class Sample(NamedTuple):
    """A key that was looked at."""

    size_bytes: int
    """As MEMORY USAGE estimates it."""
    database: int
    key: bytes
    type: str


@dataclass(slots=True)
class Survey:
    """The sums over all masters."""

    flaws: list[Flaw]
    infos: list[Info] = field(default_factory=list)
    calls: Counter[str] = field(default_factory=Counter)
    """The number of calls of each command, by its name in upper case."""
    sizes: Counter[int] = field(default_factory=Counter)
    """The number of keys in each database."""
    settings: dict[str, str] = field(default_factory=dict)
    modules: set[str] = field(default_factory=set)
    users: list[list[bytes]] = field(default_factory=list)
    """The name and the rules of each."""
    psync_refusal: str = ""
    """Why the source would refuse to replicate to an importer, "" if no reason is known."""
    types: Counter[str] = field(default_factory=Counter)
    """The number of scanned keys of each type."""
    largest: list[Sample] = field(default_factory=list)
    """The largest scanned keys, as a heap."""
    too_large: list[Sample] = field(default_factory=list)
    """The first keys that eraft cannot hold."""
    large_strings: list[Sample] = field(default_factory=list)
    """The first strings that eraft can hold, but that are too large for a SET."""
    job_libraries: set[tuple[str, int]] = field(default_factory=set)
    """Each library that has a queue, with the database of that queue."""
    refused: dict[str, str] = field(default_factory=dict)
    """By command: why the source has not answered it."""


def take(server: Server, duration_s: float, on_progress: Callable[[float], None]) -> Survey:
    """Read all masters, and look at their keys for about so long."""
    masters, flaws = servers.inspect(server)
    survey = Survey(flaws)
    began_s = time.monotonic()
    share_s = duration_s / len(masters)
    for number, master in enumerate(masters):
        with source.connect(master, server) as connection:
            reader = _Reader(connection, survey)
            sizes = reader.read_facts(server)
            reader.deadline_s = time.monotonic() + share_s
            for share in reader.look_at_keys(sizes):
                by_time = (time.monotonic() - began_s) / duration_s
                on_progress(max(by_time, (number + share) / len(masters)))
    return survey


class _Reader:
    def __init__(self, connection: admin.Connection, survey: Survey) -> None:
        self.deadline_s = 0.0
        self._connection = connection
        self._survey = survey

    def _ask(self, *words: str) -> Any:
        """Return the reply to a command. If the source refuses it, note that, and return []."""
        try:
            return self._connection.call(*words)
        except admin.Refused as error:
            self._survey.refused[" ".join(words[:2])] = str(error)
            return []

    def read_facts(self, server: Server) -> dict[int, int]:
        """Add what the server tells of itself; return its keys by database."""
        survey = self._survey
        call = self._connection.call
        with restated(
            admin.Refused, CommandFailed, "the source refuses INFO, which the check needs"
        ):
            info = Info.read(call("INFO", "all"))
        sizes = {it: keys for it, keys in info.sizes.items() if server.database in (None, it)}
        survey.infos.append(info)
        survey.sizes.update(sizes)
        for name, counts in info.records("cmdstat_").items():
            survey.calls[name.upper()] += int(counts.get("calls", 0))
        settings = as_dict(self._ask("CONFIG", "GET", "*")).items()
        survey.settings |= {name.decode(): it.decode(errors="replace") for name, it in settings}
        modules = map(as_dict, self._ask("MODULE", "LIST"))
        survey.modules.update(it[b"name"].decode(errors="replace") for it in modules)
        survey.users = [line.split(b" ")[1:] for line in self._ask("ACL", "LIST")]
        with suppress(admin.Refused):
            if call("COMMAND", "INFO", "psync") == [None]:
                survey.psync_refusal = "it has no PSYNC"
            answer = call("ACL", "DRYRUN", server.login.user or "default", "PSYNC", "?", "-1")
            if isinstance(answer, bytes) and answer != b"OK":
                survey.psync_refusal = "this user needs +psync and +replconf"
        with suppress(admin.Refused):  # from Redis 7.2 on, so that eviction does not notice
            call("CLIENT", "NO-TOUCH", "ON")
        return sizes

    def look_at_keys(self, sizes: dict[int, int]) -> Iterator[float]:
        """Look at keys, the small databases first; yield the share that is done."""
        done = 0
        try:
            for database in sorted(sizes, key=sizes.__getitem__):
                if any(sizes):  # a Redis Cluster, or a proxy, has only database 0 and no SELECT
                    self._connection.call("SELECT", database)
                candidates = Candidates()
                for names in source.scan(self._connection):
                    self._look_at(database, names, candidates)
                    done += len(names)
                    yield done / max(sum(sizes.values()), done)
                    if time.monotonic() > self.deadline_s:
                        break
                began_s = time.monotonic()
                found = candidates.examine(self._connection, database)
                # The search for job libraries does not count against the time for the scan.
                self.deadline_s += time.monotonic() - began_s
                self._survey.job_libraries.update((it, database) for it in found)
        except admin.Refused as error:
            self._survey.refused["SCAN"] = str(error)

    def _look_at(self, database: int, names: list[bytes], candidates: Candidates) -> None:
        survey = self._survey
        commands = [it for name in names for it in (("TYPE", name), ("MEMORY", "USAGE", name))]
        replies = source.ask_all(self._connection, commands)
        for name, kind, size_bytes in zip(names, replies[::2], replies[1::2], strict=True):
            for command, reply in (("TYPE", kind), ("MEMORY USAGE", size_bytes)):
                if isinstance(reply, admin.Refused):
                    survey.refused[command] = str(reply)
            if not isinstance(kind, bytes) or kind == b"none":
                continue
            size_bytes = size_bytes if isinstance(size_bytes, int) else 0
            sample = Sample(size_bytes, database, name, kind.decode(errors="replace"))
            survey.types[sample.type] += 1
            candidates.offer(name, sample.type)
            add = heapq.heappush if len(survey.largest) < LARGEST_KEYS else heapq.heappushpop
            add(survey.largest, sample)
            # eraft stores a key behind its database's tag. The last database has the longest tag.
            if len(TAGS[-1] + name) > limits.KEY_SIZE_BYTES:
                _keep(survey.too_large, sample)
            elif size_bytes > limits.LARGEST_VALUE_BYTES and kind in pieces.TYPES:
                with suppress(admin.Refused):  # it has changed meanwhile
                    self._read_large(sample)

    def _read_large(self, sample: Sample) -> None:
        """Look for an element beyond the limits, as long as there is time."""
        value_type = pieces.TYPES[sample.type.encode()]
        ask = self._connection.call
        first: Any = ask(*SOURCES[value_type].first(sample.key))
        if value_type is PAGED_STRING:
            if first > limits.LARGEST_VALUE_BYTES:
                fits_in_pages = first <= limits.PAGED_STRING_BYTES
                _keep(
                    self._survey.large_strings if fits_in_pages else self._survey.too_large, sample
                )
            return
        for element in SOURCES[value_type].elements(ask, sample.key, first):
            if not fits(value_type, element, limits.LARGEST_VALUE_BYTES):
                _keep(self._survey.too_large, sample)
                return
            if time.monotonic() > self.deadline_s:
                self._survey.refused["all elements of large keys"] = "raise --seconds"
                return


def _keep(samples: list[Sample], sample: Sample) -> None:
    if len(samples) < LARGEST_KEYS:
        samples.append(sample)
