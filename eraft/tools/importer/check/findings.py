"""The findings of `eraft check-redis`: what will fail or differ for an application on eraft.

`survey.py` has read the facts from the application's Redis. This module only judges them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from enum import StrEnum
from typing import Final, NamedTuple

import eraft.node.node  # noqa: F401  declares all commands
from eraft import limits
from eraft.databases import CLUSTER, DATABASES, STANDALONE
from eraft.errors import ProtocolError
from eraft.metaserver.database_sizes import Policy
from eraft.quoting import counted, escaped, shown
from eraft.shardkv.command_table.missing_commands import WAY_OUT
from eraft.shardkv.command_table.specs import ALL_COMMANDS, CommandSpec, Kind
from eraft.shardkv.types import pieces
from eraft.tools import maxmemory
from eraft.tools.importer import users
from eraft.tools.importer.check.survey import Sample, Survey
from eraft.tools.terminal import layout

_OF_OPERATORS: Final = frozenset(
    {"SAVE", "BGSAVE", "LASTSAVE", "BGREWRITEAOF", "SHUTDOWN", "DEBUG", "LOLWUT", "MODULE"}
    | {"MEMORY", "LATENCY", "COMMANDLOG", "PFDEBUG", "PFSELFTEST", "CLIENT"}
)
"""Commands and containers that applications do not need."""
_OF_REPLICATION: Final = frozenset(
    ("PSYNC", "SYNC", "REPLCONF", "REPLICAOF", "SLAVEOF", "FAILOVER", "CLUSTER", "RESTORE-ASKING")
)
"""The servers send these to each other, and Raft takes their place."""
_KEY_BYTES: Final = 40
_DISK_FACTOR: Final = 3
_DISK_BASE_BYTES: Final = 2048 * limits.MIB
"""A node needs this much disk, plus `_DISK_FACTOR` times its data, with `_KEY_BYTES` for each key.
See docs/reference/data-directory.md.
"""
_NAMES: Final = 6
"""How many names one finding lists."""
_FREQUENT_SHARE: Final = 0.05
_FREQUENT_CALLS: Final = 1000
"""An expensive command is reported if it has this many calls, and `_FREQUENT_SHARE` of all. Then it
may cost as much as all other commands together.
"""


class Level(StrEnum):
    """What a finding means for the move."""

    FAILS = "fails"
    """The application or its data will not work as they are."""
    DIFFERS = "differs"
    """Somebody has to do something, or know it."""
    UNKNOWN = "unknown"


class Finding(NamedTuple):
    """One fact, and what to do about it."""

    level: Level
    what: str
    advice: str


def mode_for(survey: Survey) -> str:
    """Return the mode in which the clients work as they are."""
    return CLUSTER if survey.infos[0].number("cluster_enabled") else STANDALONE


def data_bytes(survey: Survey) -> int:
    """Return about how large keys and values are."""
    return sum(it.number("used_memory_dataset") or it.number("used_memory") for it in survey.infos)


def disk_bytes(survey: Survey) -> int:
    """Return the disk space with which a node that has all the data never runs out."""
    live_bytes = data_bytes(survey) + _KEY_BYTES * survey.sizes.total()
    return _DISK_FACTOR * live_bytes + _DISK_BASE_BYTES


def why_not_followed(survey: Survey) -> str:
    """Return why `eraft import --follow` will not work, "" if nothing is known against it."""
    if mode_for(survey) == CLUSTER:
        return "it is a Redis Cluster"
    return "it is older than Redis 7" if survey.infos[0].is_before_7 else survey.psync_refusal


def is_known(command: str) -> bool:
    """Return whether eraft has a command, or does not need it because Raft replicates."""
    return command.encode() in ALL_COMMANDS or command in _OF_REPLICATION


def find(survey: Survey) -> list[Finding]:
    """Return all findings, the worst first."""
    found = [
        *_flaws(survey),
        *_commands(survey),
        *_expensive_commands(survey),
        *_keys(survey),
        *_memory_limit(survey),
        *_settings(survey),
        *_users(survey),
    ]
    found += _unknown(survey)
    return sorted(found, key=lambda it: [*Level].index(it.level))


def _listed(names: list[str]) -> str:
    rest = f" and {len(names) - _NAMES} more" if len(names) > _NAMES else ""
    return ", ".join(names[:_NAMES]) + rest


def _flaws(survey: Survey) -> Iterator[Finding]:
    """Yield the flaws of the source. They may stop an import, or leave this report incomplete."""
    for waiver, what, advice in survey.flaws:
        # A flaw has a `waiver` if an import refuses the source unless it gets that flag.
        level = Level.FAILS if waiver else Level.UNKNOWN
        yield Finding(level, escaped(what.encode()), escaped(advice.encode()))


def _commands(survey: Survey) -> Iterator[Finding]:
    missing: defaultdict[tuple[Level, str], list[str]] = defaultdict(list)
    for name, calls in survey.calls.most_common():
        container = name.partition("|")[0]
        if calls and not is_known(name) and container not in _OF_REPLICATION:
            way_out = WAY_OUT.get(name.encode(), b"eraft lacks it: keep this part on Redis")
            level = Level.DIFFERS if container in _OF_OPERATORS else Level.FAILS
            shown_name = escaped(name.replace("|", " ").encode())
            missing[level, way_out.decode()].append(f"{shown_name} ({calls:,} calls)")
    for (level, advice), names in missing.items():
        yield Finding(level, _listed(names), advice)


def _is_expensive(spec: CommandSpec) -> bool:
    """Return whether a call costs ten SETs or GETs, even on small keys."""
    # Such a command gathers elements of collections, and stores them in another key.
    combines = spec.fills_key and spec.elements is not None
    # `work` marks a command that costs more than copying, and KEYSPACE one that covers all keys.
    return combines or spec.group == "geo" or spec.work is not None or spec.kind is Kind.KEYSPACE


def _expensive_commands(survey: Survey) -> Iterator[Finding]:
    total = survey.calls.total()
    names = [
        f"{name} ({calls / total:.0%} of all calls)"
        for name, calls in survey.calls.most_common()
        if calls >= max(_FREQUENT_SHARE * total, _FREQUENT_CALLS)
        and (spec := ALL_COMMANDS.get(name.encode()))
        and _is_expensive(spec)
    ]
    if names:
        advice = "in eraft each costs as much as ten or more SETs, so measure your load there first"
        yield Finding(Level.DIFFERS, _listed(names), advice)


def _named(samples: list[Sample]) -> str:
    return ", ".join(f"{shown(it.key)} in database {it.database}" for it in samples)


def _keys(survey: Survey) -> Iterator[Finding]:
    for kind, count in survey.types.items():
        if kind.encode() not in pieces.TYPES:
            what = f"{counted(count, 'key', grouped=True)} of type {escaped(kind.encode())}"
            yield Finding(
                Level.FAILS, what, "eraft lacks that type: convert them, or keep them in Redis"
            )
    if survey.too_large:
        what = f"names or elements beyond eraft's limits: {_named(survey.too_large)}"
        yield Finding(Level.FAILS, what, "split them: a name has up to 64 KiB, an element 16 MiB")
    if survey.large_strings:
        what = f"strings of more than 16 MiB: {_named(survey.large_strings)}"
        yield Finding(
            Level.DIFFERS,
            what,
            "eraft imports them, but only APPEND, SETRANGE and SETBIT can create such strings",
        )
    if high := sorted(it for it in survey.sizes if it >= DATABASES):
        what = f"keys in database {_listed([*map(str, high)])}"
        yield Finding(Level.FAILS, what, "eraft has only 0 to 15: use --database N --into M")
    if survey.modules:
        what = f"modules: {_listed(sorted(escaped(it.encode()) for it in survey.modules))}"
        yield Finding(
            Level.DIFFERS, what, "eraft has no modules; this matters only if they are used"
        )


def _memory_limit(survey: Survey) -> Iterator[Finding]:
    info = survey.infos[0]
    evicted = sum(it.number("evicted_keys") for it in survey.infos)
    name = escaped(info.get("maxmemory_policy", "noeviction").encode())
    policy = maxmemory.matching_policy(name)
    if not (info.number("maxmemory") or (evicted and policy.evicts)):
        return
    what = f"maxmemory-policy {name} has evicted {evicted:,} keys"
    if not policy.evicts:
        what = f"maxmemory refuses writes above {layout.size(info.number('maxmemory'))}"
    if mode_for(survey) == STANDALONE:
        yield Finding(Level.DIFFERS, what, _advice_on_sizes(survey, policy))
    elif policy.evicts:
        advice = "cluster mode evicts nothing, so the disk would fill: give cached keys a TTL"
        yield Finding(Level.FAILS if evicted else Level.DIFFERS, what, advice)
    else:
        yield Finding(Level.DIFFERS, what, "cluster mode refuses writes only when its disks fill")


def _advice_on_sizes(survey: Survey, policy: Policy) -> str:
    """Give each database the whole limit: the source does not tell how they share it."""
    size_bytes = survey.infos[0].number("maxmemory") or data_bytes(survey)
    used = sorted(it for it in survey.sizes if it < DATABASES) or [0]
    with_queues = sorted({it for _, it in survey.job_libraries if it < DATABASES})
    policies: dict[int | str, Policy] = dict.fromkeys(used, policy)
    advice = "eraft has a size and a policy for each database"
    if policy.evicts and with_queues:
        policies |= dict.fromkeys(with_queues, Policy.NOEVICTION)
        if policy not in policies.values():
            # All used databases have queues. The advice shows a placeholder for the cache's own.
            policies["DATABASE"] = policy
        advice = (
            f"job queues must not be evicted, so keep cached keys out of database"
            f" {_listed([*map(str, with_queues)])}"
        )
    elif policy.evicts:
        advice += ", and one with job queues needs noeviction"
    words = (maxmemory.declaration(at, size_bytes, it) for at, it in policies.items())
    return f'{advice}: run CONFIG SET database-sizes "{" ".join(words)}"'


def _settings(survey: Survey) -> Iterator[Finding]:
    if flags := escaped(survey.settings.get("notify-keyspace-events", "").encode()):
        lacking = "; eraft does not report misses (m)" if "m" in flags else ""
        advice = f"run CONFIG SET notify-keyspace-events {flags.replace('m', '')} once{lacking}"
        yield Finding(Level.DIFFERS, "keyspace notifications are on", advice)


def _users(survey: Survey) -> Iterator[Finding]:
    for name, *rules in survey.users:
        try:
            users.as_user(rules)
        except ProtocolError as error:
            yield Finding(Level.FAILS, f"the user {shown(name)}", escaped(str(error).encode()))


def _unknown(survey: Survey) -> Iterator[Finding]:
    if (seen := survey.types.total()) < (keys := survey.sizes.total()) * 0.99:
        what = f"{keys - seen:,} of {keys:,} keys were not scanned"
        yield Finding(Level.UNKNOWN, what, "raise --seconds")
    if survey.refused:
        why = escaped(next(iter(survey.refused.values())).encode())
        yield Finding(Level.UNKNOWN, f"not read: {_listed([*survey.refused])}", why)
