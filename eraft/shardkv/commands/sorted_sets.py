"""Commands on the members of one sorted set."""

from eraft.shardkv.command_table.specs import CollectionCommands
from eraft.shardkv.types.keyspace import Data, Reply, View
from eraft.shardkv.types.sorted_sets import SortedSet

sorted_set = CollectionCommands("sorted-set", "sortedset")


@sorted_set.read("ZCARD key", "1.2.0", "Counts the members", flags="fast", use="RO")
def zcard(view: View, key: bytes) -> Reply:
    return len(SortedSet.open(view, key))


@sorted_set.read("ZSCORE key member", "1.2.0", "Returns the score of a member", flags="fast")
def zscore(view: View, key: bytes, member: bytes) -> Reply:
    return SortedSet.open(view, key).score(member)


@sorted_set.write(
    "ZREM key member [member ...]", "1.2.0", "Removes members", flags="fast", use="RW delete"
)
def zrem(data: Data, key: bytes, members: list[bytes]) -> Reply:
    return sum(map(SortedSet.open(data, key).remove, members))
