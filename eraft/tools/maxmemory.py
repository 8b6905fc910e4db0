"""Redis's `maxmemory` and its policy, in the words of the setting `database-sizes`."""

from eraft import limits
from eraft.metaserver.database_sizes import Policy


def matching_policy(redis_policy: str) -> Policy:
    """Return the policy that may evict the same keys as a `maxmemory-policy`."""
    family = redis_policy.partition("-")[0]
    return Policy(family) if family in (Policy.ALLKEYS, Policy.VOLATILE) else Policy.NOEVICTION


def declaration(database: int | str, size_bytes: int, policy: Policy) -> str:
    """Return one word of the setting, with a size that the setting takes."""
    size_mib = max(size_bytes, limits.MIN_DATABASE_BYTES) // limits.MIB
    return f"{database}={size_mib}mb:{policy}"
