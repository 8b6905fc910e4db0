"""The requeueing of dead jobs, for `eraft queues requeue`.

This code runs in the command's process, as an ordinary client. A script moves each job, and only if
the dead list still has that job at the expected place. So a job is never in both keys or in
neither, and a request whose outcome is unknown can be repeated.

A *place* is an index that counts from the right end, because jobs that are set aside meanwhile
arrive at the left. The job that was set aside last returns first, to the end where workers pop. So
the jobs leave the queue in their former order.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, NamedTuple, TypeAlias, TypeVar

from eraft import limits, quoting
from eraft.errors import EraftError
from eraft.jobs import browsing
from eraft.jobs.dead_jobs import InDeadList
from eraft.jobs.declaration import Library
from eraft.jobs.libraries.unknown import UNKNOWN
from eraft.jobs.reader import Command
from eraft.jobs.sources import InList, Reads

Call: TypeAlias = Callable[[Command], Any]
"""Returns the reply to a command, which it may send more than once."""
_T = TypeVar("_T")

_ROUNDS: Final = 3
"""The max number of attempts to move the jobs, if another client changes their places."""
_BATCH_JOBS: Final = 100
"""The max number of jobs that one call of the script moves."""
_BATCH_BYTES: Final = 4 * limits.MIB
"""The max size of those jobs together. A larger job is moved alone."""
_MOVE: Final = b"""
local dead, records, queue = KEYS[1], KEYS[2], KEYS[3]
-- A script that fails keeps its earlier writes, so the removal after a push must not fail.
if not (redis.acl_check_cmd("LREM", dead, 1, "") and redis.acl_check_cmd("HDEL", records, "")) then
  return redis.error_reply("NOPERM this user may not remove dead jobs with LREM and HDEL")
end
local moved = 0
for at = 1, #ARGV, 5 do
  local place, digest, command, score, has_older_twin = unpack(ARGV, at, at + 4)
  local job = redis.call("LINDEX", dead, "-" .. place)
  if not job or redis.sha1hex(job) ~= digest then break end
  local has_newer_twin = redis.call("LPOS", dead, job) < redis.call("LLEN", dead) - place
  if command == "ZADD" then
    redis.call(command, queue, score, job)
  else
    redis.call(command, queue, job)
  end
  redis.call("LREM", dead, 1, job)
  -- Equal jobs share a record. The key of the records may have a wrong type.
  if has_older_twin == "0" and not has_newer_twin then redis.pcall("HDEL", records, digest) end
  moved = moved + 1
end
return moved
"""
"""The script that moves jobs, and returns their number. It gets five arguments for each job. A
*twin* is an equal job in the same dead list."""
_NO_WAY_BACK: Final = "no record says where it came from"


class DeadJob(NamedTuple):
    """A job in a dead list."""

    source: InDeadList
    place: int
    """1 for the job at the right end."""
    id: str
    """As `eraft queues show` prints it."""
    sha1: str
    size_bytes: int
    command: str | None
    """The command that puts it back, None if that is not known."""
    score: str
    has_older_twin: bool
    """Whether an equal job is further right."""


class Refusal(EraftError):
    """The cluster has answered a `Call` with this error."""


class Outcome(NamedTuple):
    """The end of a requeue."""

    requeued: int
    """How many of the chosen jobs are no longer dead."""
    left: list[DeadJob]
    """All jobs that are dead now, also those that were not chosen or are new."""
    failures: dict[str, str]
    """Why a chosen job was not moved, by its SHA-1."""


class Requeuer:
    """Lists the dead jobs of one queue, and puts them back."""

    def __init__(self, call: Call, library: Library, sources: Sequence[InDeadList]) -> None:
        self._call = call
        self._library = library
        self._sources = sources

    def dead_jobs(self) -> list[DeadJob]:
        """Return the jobs of all dead lists, those of each list in the order of their places."""
        return [job for source in self._sources for job in self._jobs_in(source)]

    def requeue(self, chosen: Sequence[DeadJob]) -> Outcome:
        """Put some of the `dead_jobs` back."""
        failures = {it.sha1: _NO_WAY_BACK for it in chosen if it.command is None}
        # Places may change between the rounds, so a chosen job is found again by its SHA-1.
        wanted = {(it.source.key, it.sha1) for it in chosen}
        pending = list(chosen)
        for _ in range(_ROUNDS):
            is_done = self._move([it for it in pending if it.command], failures)
            left = self.dead_jobs()
            pending = [it for it in left if (it.source.key, it.sha1) in wanted]
            if is_done:
                break
        return Outcome(max(len(chosen) - len(pending), 0), left, failures)

    def _move(self, jobs: list[DeadJob], failures: dict[str, str]) -> bool:
        """Move jobs, and return whether each was at its place. Add refused ones to `failures`."""
        is_done = True
        for source in self._sources:
            newest_first = [it for it in reversed(jobs) if it.source is source]
            try:
                # `all` ends at the first job that has another place, and so keeps the order.
                is_done &= all(map(self._move_batch, _batches(newest_first)))
            except Refusal as error:
                why = quoting.printable(str(error).encode())
                failures.update(dict.fromkeys((it.sha1 for it in newest_first), why))
        return is_done

    def _move_batch(self, jobs: list[DeadJob]) -> bool:
        source = jobs[0].source
        command = [b"EVAL", _MOVE, b"3", source.key, source.records, source.origin.key]
        for it in jobs:
            words = it.place, it.sha1, it.command, it.score, "1" if it.has_older_twin else "0"
            command += (str(word).encode() for word in words)
        return bool(self._call(command) == len(jobs))

    def _jobs_in(self, source: InDeadList) -> Iterator[DeadJob]:
        seen = set[str]()
        for place, job in enumerate(self._shown(source), 1):
            command = job["command"] or self._usual_command(source)
            fields = job["id"], job["sha1"], job["size_bytes"], command, job["score"] or ""
            yield DeadJob(source, place, *fields, has_older_twin=job["sha1"] in seen)
            seen.add(job["sha1"])

    def _usual_command(self, source: InDeadList) -> str | None:
        """Return the command for a job without a record, if its library tells where workers pop."""
        if self._library.name == UNKNOWN or not isinstance(source.origin, InList):
            return None
        return "LPUSH" if source.origin.pops_left else "RPUSH"

    def _shown(self, source: InDeadList) -> Iterator[dict[str, Any]]:
        """Yield the JSON of each job in a dead list, from its right end on."""
        cursor: str | None = ""
        while cursor is not None:
            start = browsing.Position.parse(cursor)
            page = self._run(browsing.step(self._library, [source], start, b"", with_details=False))
            yield from page.jobs
            cursor = page.cursor

    def _run(self, reads: Reads[_T]) -> _T:
        """Execute the commands that a generator of reads yields, and return its result."""
        try:
            commands = next(reads)
            while True:
                commands = reads.send([self._call(it) for it in commands])
        except StopIteration as end:
            result: _T = end.value
            return result


def _batches(jobs: list[DeadJob]) -> Iterator[list[DeadJob]]:
    """Cut jobs into the parts that one script moves."""
    batch: list[DeadJob] = []
    size_bytes = 0
    for job in jobs:
        if batch and (len(batch) == _BATCH_JOBS or size_bytes + job.size_bytes > _BATCH_BYTES):
            yield batch
            batch = []
            size_bytes = 0
        batch.append(job)
        size_bytes += job.size_bytes
    if batch:
        yield batch
