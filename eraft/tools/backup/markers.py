"""Marker keys, which show that a cluster is half restored.

A restore reserves the cluster, but no group's log shows that. So `restoring.py` sets the markers
first and deletes them last. A backup or an export that meets one fails, and an extraction from an
archive detects it too.
"""

from functools import cache
from typing import Final

from eraft._impl import hashing
from eraft.databases import BUCKET_OF, STANDALONE, TAGS
from eraft.metaserver.table import ConfigTable
from eraft.quoting import shown
from eraft.shardkv.types import row_commands
from eraft.tools.failures import CommandFailed

_NAME: Final = b"__eraft_restoring__"
_NUMBERS: Final = 110_000
"""As hash tags, the numbers below this reach every bucket."""


@cache
def by_bucket() -> dict[int, bytes]:
    """Return the marker of each bucket. Archives have these names, so they never change."""
    # Of the tags with the same bucket, the last one wins: that of a database, or the lowest number.
    tags = [*(b"{%d}" % it for it in reversed(range(_NUMBERS))), *TAGS]
    return {hashing.bucket_of(it): it + _NAME for it in tags}


def of_cluster(table: ConfigTable) -> list[bytes]:
    """Return a marker for each database, or in cluster mode for each group."""
    of_groups = {it.gid: it.start for it in table.buckets}.values()
    return [by_bucket()[it] for it in (BUCKET_OF if table.mode == STANDALONE else of_groups)]


def is_marker(key: bytes) -> bool:
    return key.endswith(_NAME) and key == by_bucket()[hashing.bucket_of(key)]


def refuse_in(commands: bytes) -> None:
    """Raise CommandFailed if a group's copy has a marker, as a restore may begin at any time."""
    for _, key, *_ in row_commands.split(commands) if _NAME in commands else ():
        if is_marker(key):
            what = f"the cluster is half restored, as its key {shown(key)} shows"
            raise CommandFailed(f"{what}: finish or abandon that restore")
