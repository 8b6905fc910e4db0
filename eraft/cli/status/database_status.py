"""The part of `eraft status` about standalone mode."""

from collections.abc import Mapping, Sequence

from eraft.databases import STANDALONE


def describe(mode: str, databases: Mapping[int, Sequence[int]]) -> list[str]:
    """Return the mode and the databases of each group; nothing in cluster mode."""
    if mode != STANDALONE:
        return []
    return ["standalone mode: clients may use any node for any database"] + [
        f"group {gid} has {' '.join(f'db{it}' for it in own)}"
        for gid, own in sorted(databases.items())
        if own
    ]
