"""Warnings about a restore or an import that exceeds the size of a database.

The setting `database-sizes` limits each database. A restore and a live import suspend these limits,
so they bring all keys. The writes of any other import are subject to the limits, as those of a
client are.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from eraft import limits
from eraft.databases import BY_BUCKET
from eraft.metaserver import database_sizes
from eraft.metaserver.database_sizes import Policy, Size
from eraft.metaserver.users import Accounts
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal import layout, progress_line

_AFTER_ALL_KEYS: Final = "it gets all keys, and then refuses producers with OOM"
_HALFWAY: Final = "the import may stop with OOM"
_RAISE: Final = "raise its size in `database-sizes`"


@dataclass(frozen=True, slots=True)
class SizeLimits:
    """The databases that have a size, among those that get keys."""

    sizes: Mapping[int, Size] = field(default_factory=dict)
    used_bytes: Mapping[int, int] = field(default_factory=dict)
    """By database: the size of the keys that stay beside the new ones."""

    @classmethod
    def of_settings(cls, accounts: Accounts) -> SizeLimits:
        """Return the limits that settings give to empty databases."""
        declared = database_sizes.declared(accounts.database_sizes, accounts.cache_databases)
        return cls(dict(sorted(declared.items())))

    @classmethod
    def of_cluster(cls, nodes: Nodes, only: int | None, *, keeps_keys: bool) -> SizeLimits:
        """Return the present limits of one database, or of all for None.

        `keeps_keys` says that the present keys stay, and so count towards the sizes.
        """
        try:
            databases = nodes.ask("STATUS", "USAGE")["databases"]
        except admin.Refused:  # early releases tell no usage, and have no sizes
            return cls()
        wanted = {it["database"]: it for it in databases if only in (None, it["database"])}
        sizes = {at: size for at, it in wanted.items() if (size := _size_of(it))}
        used_bytes = {at: wanted[at]["size_bytes"] or 0 for at in sizes}
        return cls(sizes, used_bytes if keeps_keys else {})

    @property
    def caches(self) -> list[int]:
        """The databases that may evict the keys which they get."""
        return [at for at, it in self.sizes.items() if it.policy.evicts]

    def refuse_excess(self, lasting_bytes: Mapping[int, int]) -> None:
        """Raise CommandFailed if keys without a TTL cannot fit.

        `lasting_bytes` has a lower bound of their size, by database.
        """
        for database, size in self.sizes.items():
            needed_bytes = lasting_bytes.get(database, 0)
            # These two policies never evict a key without a TTL.
            keeps_them = size.policy in (Policy.NOEVICTION, Policy.VOLATILE)
            if keeps_them and needed_bytes > size.size_bytes:
                raise CommandFailed(
                    f"db{database} has a size of {_mib(size)}, but the keys without a TTL need at"
                    f" least {layout.size(needed_bytes)}: {_RAISE}; 0 keys were loaded"
                )

    def warn(self, new_bytes: Mapping[int, int] | None, *, brings_all: bool) -> None:
        """Print what the limits mean for the new keys.

        `new_bytes` estimates their size by database, and is None if that is unknown. `brings_all`
        says that the limits are suspended while the keys are loaded.
        """
        effect = _AFTER_ALL_KEYS if brings_all else _HALFWAY
        for database, size in self.sizes.items():
            if size.policy.evicts:
                text = _about_cache(size, self._excess(database, new_bytes), effect)
            elif new_bytes is None:
                used = layout.size(self.used_bytes.get(database, 0))
                text = f"has a size of {_mib(size)}, and holds {used}. If that fills up, {effect}"
            elif excess := self._excess(database, new_bytes):
                text = f"has a size of {_mib(size)}, but {excess}, so {effect}: {_RAISE}"
            else:
                continue
            progress_line.clear()
            print(f"eraft: db{database} {text}", file=sys.stderr)

    def _excess(self, database: int, new_bytes: Mapping[int, int] | None) -> str:
        """Return in words how large the new keys make a database, "" unless they overfill it."""
        if new_bytes is None or not new_bytes.get(database):
            return ""
        total_bytes = self.used_bytes.get(database, 0) + new_bytes[database]
        is_over = total_bytes > self.sizes[database].size_bytes
        return f"its keys will need about {layout.size(total_bytes)}" if is_over else ""


def by_database(bucket_bytes: Mapping[int, int]) -> dict[int, int]:
    """Return figures by database from those by bucket."""
    return {BY_BUCKET[at]: it for at, it in bucket_bytes.items() if at in BY_BUCKET}


def _about_cache(size: Size, excess: str, effect: str) -> str:
    text = f"is a cache, and keeps only {_mib(size)}"
    if not excess:
        return text
    text += f": {excess}, so some will be evicted"
    return text if size.policy is Policy.ALLKEYS else f"{text}. If too few may be evicted, {effect}"


def _mib(size: Size) -> str:
    return f"{size.size_bytes // limits.MIB:,} MiB"


def _size_of(database: Mapping[str, Any]) -> Size | None:
    """Return the size of a database of STATUS USAGE. Earlier releases tell only of caches."""
    if limit := database.get("limit"):
        return Size(limit["declared_bytes"], Policy(limit["policy"]))
    cache = database.get("cache")
    return Size(cache["declared_bytes"], Policy.CACHE_DATABASES) if cache else None
