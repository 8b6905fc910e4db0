"""Recovery of the buckets of a group from a config table."""

from eraft._impl import apply, resp
from eraft.metaserver.parts import BucketRange, Group, Move
from eraft.metaserver.table import ConfigTable
from eraft.shardkv.moves.bucket_recovery import entry
from eraft.types import ReplicaAddress
from tests.shardkv.group import Group as DataGroup

GROUPS = {gid: Group.bootstrapped(1, (ReplicaAddress(gid + 1, 1),)) for gid in range(4)}
VERSION = 50


def table(owners: dict[int, tuple[int, int]], *moves: Move) -> ConfigTable:
    """A config table in which each group has one range of buckets."""
    buckets = sorted(BucketRange(*run, gid) for gid, run in owners.items())
    return ConfigTable(VERSION, True, 10, groups=GROUPS, buckets=tuple(buckets), moves=moves)


def recover(group: DataGroup, found: ConfigTable, gid: int) -> None:
    args, _ = apply.read_command(entry(found, gid), apply.COMMANDS_OFFSET)
    assert group.entry(args) == [resp.OK]
