"""The problems of databases that have a size limit, from the `databases` of STATUS USAGE.

A limit with the policy `noeviction` is a *quota*: the full database refuses writes. Any other
policy makes the database a *cache*, which evicts keys. `usage_problems.py` and `eraft status` call
this module.

Nodes of earlier releases report only the field `cache` of a database, and not its `limit`.

The older setting `cache-databases` counts as a policy of its own. It *spares* the keys that may be
jobs, which means that it never evicts them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, TypeAlias

from eraft import limits
from eraft.diagnosis.problems import Level, Problem
from eraft.metaserver.database_sizes import Policy

Json: TypeAlias = Mapping[str, Any]

_DRAIN: Final = "Add workers, delete keys, or raise `database-sizes`"
_FULL: Final = "see docs/runbooks/database-full.md."
_WHY_FULL: Final[dict[str, str]] = {
    Policy.ALLKEYS: "Its evictions lag behind its writers.",
    Policy.VOLATILE: "It has no key with a TTL left to evict, or its evictions lag behind.",
    Policy.CACHE_DATABASES: "`cache-databases` spares its keys, or its evictions lag behind.",
}
_UNITS: Final = {"gb": 1024 * limits.MIB, "mb": limits.MIB, "": 1}


def refusals(databases: Sequence[Json]) -> list[Problem]:
    """Return a problem for each database that refuses writes, those that stop workers first."""
    refusing = [it for it in databases if it.get("limit") and it["limit"]["refuses"]]
    refusing.sort(key=lambda it: (not it["limit"]["refuses_workers"], not _is_quota(it)))
    return [_of_full_quota(it) if _is_quota(it) else _of_full_cache(it) for it in refusing]


def warnings(databases: Sequence[Json]) -> Iterator[Problem]:
    """Yield the problems that refuse no write yet."""
    for it in databases:
        if _is_quota(it):
            yield from _of_quota(it)
        elif it.get("cache"):
            yield from _of_cache(it)


def of_old_setting(databases: Sequence[Json]) -> Iterator[Problem]:
    """Yield the notes that advise `database-sizes` in place of `cache-databases`."""
    sized = {it["database"]: it["limit"] for it in databases if it.get("limit")}
    for number, it in sized.items():
        if it["overrides_cache_databases"]:
            what = f"Database {number} is in both `database-sizes` and `cache-databases`."
            why = "Only `database-sizes` counts for it."
            yield Problem(Level.NOTE, what, why, "Remove it from `cache-databases`.")
    if old := [f"db{at}" for at, it in sized.items() if it["policy"] == Policy.CACHE_DATABASES]:
        what = f"`cache-databases` has to guess which keys of {', '.join(old)} are jobs."
        why = (
            "Use `database-sizes`. Its policy `allkeys` may evict any key, so move queues out"
            " first. With Symfony, or with Laravel's tags, choose `volatile`. Otherwise invalidated"
            " items can still be served."
        )
        value = " ".join(_word_for(*it) for it in sized.items())
        command = f'CONFIG SET database-sizes "{value}" cache-databases ""'
        yield Problem(Level.NOTE, what, why, "Send this with redis-cli", command)


def _word_for(database: int, limit: Json) -> str:
    """Return the item for `database-sizes` with a database's present size: `3=2gb:allkeys`."""
    size_bytes = limit["declared_bytes"]
    unit = next(name for name, it in _UNITS.items() if size_bytes % it == 0)
    policy = Policy.ALLKEYS if limit["policy"] == Policy.CACHE_DATABASES else limit["policy"]
    return f"{database}={size_bytes // _UNITS[unit]}{unit}:{policy}"


def _policy_of(database: Json) -> str | None:
    if limit := database.get("limit"):
        return str(limit["policy"])
    return Policy.CACHE_DATABASES if database.get("cache") else None


def _is_quota(database: Json) -> bool:
    return _policy_of(database) == Policy.NOEVICTION


def _mib(size_bytes: int) -> str:
    return f"{size_bytes // limits.MIB:,} MiB"


def _of_quota(database: Json) -> Iterator[Problem]:
    quota_bytes = database["limit"]["declared_bytes"]
    share = (database["size_bytes"] or 0) / quota_bytes
    if share >= limits.QUOTA_WARNED_SHARE and not database["limit"]["refuses"]:
        what = f"Database {database['database']} is nearly full."
        why = (
            f"It uses {share:.0%} of its quota of {_mib(quota_bytes)}. At 100% it refuses new jobs."
        )
        yield Problem(Level.RISK, what, why, f"{_DRAIN}.")


def _of_full_quota(database: Json) -> Problem:
    name = f"Database {database['database']}"
    quota = _mib(database["limit"]["declared_bytes"])
    if database["limit"]["refuses_workers"]:
        what = f"{name} refuses the writes of workers too."
        why = f"The reserve above its quota of {quota} is used up, so jobs can be lost."
        return Problem(Level.READ_ONLY, what, why, f"Raise `database-sizes` now: {_FULL}")
    why = f"In the last minute, its quota of {quota} had no room for them. Workers can go on."
    return Problem(Level.READ_ONLY, f"{name} refuses new jobs.", why, f"{_DRAIN}: {_FULL}")


def _of_full_cache(database: Json) -> Problem:
    limit = database["limit"]
    what = f"The cache db{database['database']} refuses writes."
    if limit["allowed_bytes"] < limit["declared_bytes"]:
        why = "The disks are short, and their room is kept for jobs."
        todo = "Add disk space: see docs/runbooks/disk-short.md."
        return Problem(Level.READ_ONLY, what, why, todo)
    cure = "Set TTLs, delete" if limit["policy"] == Policy.VOLATILE else "Delete"
    todo = f"{cure} keys, or give it a larger size: {_FULL}"
    return Problem(Level.READ_ONLY, what, _WHY_FULL.get(limit["policy"], ""), todo)


def _of_cache(database: Json) -> Iterator[Problem]:
    cache = database["cache"]
    name = f"The cache db{database['database']}"
    policy = _policy_of(database)
    spares = policy == Policy.CACHE_DATABASES
    if cache["has_queue"]:
        why = f"Its policy `{policy}` can evict the queue's keys, and then jobs are lost."
        if spares:
            why = "So it evicts only strings that are not the queue's, and may become full."
        todo = "Give the queue a database of its own: see docs/runbooks/queue-in-cache.md."
        yield Problem(Level.RISK, f"{name} has a job queue.", why, todo)
    elif spares and database["size_bytes"] > limits.CACHE_EXCESS * cache["declared_bytes"]:
        why = "`cache-databases` evicts no list, sorted set or stream."
        todo = "If this lasts, give such keys a TTL, or delete them."
        yield Problem(Level.NOTE, f"{name} exceeds its size.", why, todo)
    if cache["allowed_bytes"] < cache["declared_bytes"]:
        what = f"{name} is held to {_mib(cache['allowed_bytes'])}."
        why = "A disk lacks the room for its declared size beside that for jobs."
        setting = "cache-databases" if spares else "database-sizes"
        yield Problem(Level.NOTE, what, why, f"Add disk space, or lower `{setting}`.")
