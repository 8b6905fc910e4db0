"""The loads of job queues and scripts, for `eraft bench` and for the comparisons with Redis.

Some words of their commands are replaced: KEY by a prefix and a drawn number, VALUE by a value,
RANDOM by a random number of nine digits, and ID by the id of the stream entry in the last reply.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from random import Random
from typing import Final

from eraft._impl import hashing
from eraft.tools.bench.load_generator import Command
from eraft.tools.cluster_client import admin

TAG: Final = "{bench}:"
"""The start of the jobs' keys. `eraft bench` appends the name of its run."""
WAITING: Final = "waiting"
"""Behind the tag, this names the list in which the scripts keep the ids of their jobs."""
JOB_START: Final = "job:"
"""Behind the tag, this starts the key of each job of the scripts."""
WAIT_S: Final = 20
"""The timeout of a worker. It ends the run of one whose job was never pushed."""
BACKLOG: Final = 10_000
"""The length of a stream, and the members that wait in the sorted set."""
_ID_LINE: Final = 7
"""The line of a reply to XREADGROUP that has the id of its first entry."""

LIMITER: Final = (
    "local hits = redis.call('INCR', KEYS[1]) "
    "if hits == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end "
    "return hits"
)
# The scripts imitate those of a job library, which keeps each job in a hash and its id in a list.
_PRELUDE: Final = f"""
local ids, waiting, active, delayed, stalled, marker, events, meta = unpack(KEYS)
local prefix, trimming, now = ARGV[1], ARGV[2], 1800000000000
local function emit(event, id)
  redis.call('XADD', events, 'MAXLEN', trimming, {BACKLOG}, '*', 'event', event, 'jobId', id)
end
"""
_ADD_JOB: Final = f"""{_PRELUDE}
local id = redis.call('INCR', ids)
redis.call('HMSET', prefix .. id,
  'name', 'report', 'data', ARGV[3], 'opts', '{{"attempts":5}}', 'timestamp', now, 'delay', 0)
emit('added', id)
if redis.call('HEXISTS', meta, 'paused') == 0 then
  redis.call('LPUSH', waiting, id)
  redis.call('ZADD', marker, 0, '0')
end
emit('waiting', id)
return id
"""
_DO_JOB: Final = f"""{_PRELUDE}
redis.call('ZRANGEBYSCORE', delayed, 0, now, 'LIMIT', 0, 1000)
redis.call('HMGET', meta, 'paused', 'concurrency')
local id = redis.call('RPOPLPUSH', waiting, active)
if not id then return redis.error_reply('ERR no job is waiting') end
local job, lock, token = prefix .. id, prefix .. id .. ':lock', ARGV[3]
redis.call('SET', lock, token, 'PX', 30000)
emit('active', id)
redis.call('HMSET', job, 'processedOn', now)
redis.call('HINCRBY', job, 'attemptsStarted', 1)
local fields = redis.call('HGETALL', job)
if redis.call('EXISTS', job) == 1 and redis.call('GET', lock) == token then
  redis.call('DEL', lock)
end
redis.call('SREM', stalled, id)
redis.call('LREM', active, -1, id)
redis.call('DEL', job)
emit('completed', id)
return fields
"""
_SCRIPT_KEYS: Final = [
    TAG + it for it in ("ids", WAITING, "active", "delayed", "stalled", "marker", "events", "meta")
]


@dataclass(slots=True, frozen=True)
class Job:
    """The commands that count as one job."""

    first: str
    then: str = ""
    """Sent after the reply to the first. ID can only be its last word."""
    push: str = ""
    """Sent on another connection, directly after the first, which blocks until then."""
    before: tuple[str, ...] = ()
    """The commands that prepare a run, whatever an earlier one has left."""
    scripts: tuple[str, ...] = ()
    """The scripts that the servers need in their caches."""
    prefix: str = TAG
    """That of KEY, whose bucket is that of all the job's keys."""
    keys: int = 0
    """How many KEYs there are; 0 for as many as the load has."""

    def with_tag(self, tag: str) -> Job:
        """Return the same job on keys that begin with another tag."""
        return replace(
            self,
            first=self.first.replace(TAG, tag),
            then=self.then.replace(TAG, tag),
            push=self.push.replace(TAG, tag),
            before=tuple(it.replace(TAG, tag) for it in self.before),
            prefix=self.prefix.replace(TAG, tag),
        )

    def words(self) -> list[str]:
        """Return the words of all its commands."""
        return " ".join((self.first, self.then, self.push, *self.before)).split()


def _call(script: str, keys: list[str], *arguments: str) -> str:
    sha1 = hashlib.sha1(script.encode()).hexdigest()
    return " ".join(("EVALSHA", sha1, str(len(keys)), *keys, *arguments))


def _later_members(first: int) -> str:
    """Return a ZADD of 100 members that no job pops: their scores are above every RANDOM."""
    numbers = range(10**9 + first, 10**9 + first + 100)
    # The digits are reversed so that the members lie among those of the jobs.
    return f"ZADD {TAG}zset " + " ".join(f"{it} {str(it)[::-1]}" for it in numbers)


JOBS: Final = {
    "list": Job(
        f"BRPOP {TAG}list {WAIT_S}", push=f"LPUSH {TAG}list VALUE", before=(f"DEL {TAG}list",)
    ),
    "stream": Job(
        f"XREADGROUP GROUP workers KEY COUNT 1 BLOCK {WAIT_S * 1000} STREAMS {TAG}stream >",
        then=f"XACK {TAG}stream workers ID",
        push=f"XADD {TAG}stream MAXLEN ~ {BACKLOG} * job VALUE",
        before=(
            f"XADD {TAG}stream * job none",  # DESTROY needs the key
            f"XGROUP DESTROY {TAG}stream workers",
            f"XGROUP CREATE {TAG}stream workers $",
        ),
        keys=32,
    ),
    "zset": Job(
        f"ZADD {TAG}zset RANDOM RANDOM",
        then=f"ZPOPMIN {TAG}zset",
        before=(f"DEL {TAG}zset", *map(_later_members, range(0, BACKLOG, 100))),
    ),
    "scripts": Job(
        _call(_ADD_JOB, _SCRIPT_KEYS, TAG + JOB_START, "~", "VALUE"),
        then=_call(_DO_JOB, _SCRIPT_KEYS, TAG + JOB_START, "~", "RANDOM"),
        scripts=(_ADD_JOB, _DO_JOB),
    ),
    "limiter": Job(_call(LIMITER, ["KEY"], "60000"), scripts=(LIMITER,), prefix="hits:"),
}


def prepare(job: Job, connection: admin.Connection) -> None:
    """Prepare a run at a server that leads keys of the job."""
    for script in job.scripts:
        connection.call("SCRIPT", "LOAD", script)
    for command in job.before:
        connection.call(*command.split())


@dataclass(slots=True, frozen=True)
class JobEncoder:
    """The commands of a job, for the load generator."""

    job: Job
    value_bytes: int
    chance: Random

    def commands(self, order: Iterable[int]) -> Iterator[Command]:
        """Yield the first command of a job, and the next one, for each key number."""
        job = self.job
        first = self._encoder(job.first)
        then = self._encoder(job.then)
        needs_id = job.then.endswith(" ID")
        for number in order:
            key = b"%b%d" % (job.prefix.encode(), number % job.keys if job.keys else number)
            following = then(key) if job.then else b""
            yield hashing.bucket_of(key), first(key), _with_id(following) if needs_id else following

    def pushes(self) -> Iterator[Command]:
        """Yield the push of a job for ever."""
        key = self.job.prefix.encode()
        push = self._encoder(self.job.push)
        while True:
            yield hashing.bucket_of(key), push(key), b""

    def _encoder(self, command: str) -> Callable[[bytes], bytes]:
        """Return a function that encodes a command for a KEY. It leaves the ID out."""
        fillers: dict[str, Callable[[bytes], bytes]] = {
            "KEY": admin.bulk,
            "VALUE": lambda _: admin.bulk(self.chance.randbytes(self.value_bytes)),
            "RANDOM": lambda _: admin.bulk(self.chance.randrange(10**8, 10**9)),
            "ID": lambda _: b"",
        }
        words = command.split()
        form = admin.encode(more=len(words))
        form += b"".join(b"%b" if word in fillers else admin.bulk(word) for word in words)
        gaps = [fillers[word] for word in words if word in fillers]
        return lambda key: form % tuple([fill(key) for fill in gaps])


def _with_id(start: bytes) -> Callable[[bytes], bytes]:
    return lambda reply: start + admin.bulk(reply.split(b"\r\n", _ID_LINE + 1)[_ID_LINE])
