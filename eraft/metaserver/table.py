"""The config table: the owner of each bucket, the members of each group, the nodes' addresses.

A table is an immutable value with a version; every change makes the next version (see `diff`). The
JSON form is validated completely: any table that `from_json` returns follows the rules that `check`
states.

Only the metaserver's state machine makes new versions. Every node keeps a copy
(`node/table/catalog.py`), by which it routes commands and places replicas. `parts.py` declares the
fields.

A move is *open* while its buckets are being copied. The cluster is *opened* when its buckets are
assigned for the first time. A group with weight 0 is *leaving*, and gets no buckets.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from eraft import limits, schema
from eraft.errors import ProtocolError
from eraft.metaserver.bucket_ranges import covers, differences, expanded, gid_of, ranges_of, within
from eraft.metaserver.parts import (
    UNOWNED,
    BucketRange,
    Groups,
    Move,
    Nodes,
    TableFields,
)
from eraft.types import BUCKETS, METASERVER_GID, ReplicaAddress


@dataclass(slots=True, frozen=True)
class ConfigTable(TableFields):
    """One version of the config table.

    `buckets` holds only the owned ranges. They are sorted, and adjacent ranges of one group are
    merged, so equal assignments are equal values. `wanted` has the same form. It holds the buckets
    that still have to move after the open moves are done, each with the group that is to get it.

    `next_replica_id` is the id of the next new replica of any group, so no replica id is issued
    twice in a cluster. The ids of removed nodes and groups are not used again either:
    `removed_nodes` and `removed_groups` list them, sorted. Callers must not change `groups` and
    `nodes`.
    """

    nodes: Nodes = field(default_factory=dict)
    groups: Groups = field(default_factory=dict)

    def owner(self, bucket: int) -> int:
        """Return the gid of the group that owns `bucket` in this version, or UNOWNED."""
        return gid_of(self.buckets, bucket)

    def owns(self, gid: int, start: int, end: int) -> bool:
        """Return whether the group owns all buckets from `start` to `end`."""
        return covers(self.buckets, BucketRange(start, end, gid))

    def ranges(self, gid: int) -> tuple[BucketRange, ...]:
        """Return the ranges that the group owns, in the order of their buckets."""
        return tuple(item for item in self.buckets if item.gid == gid)

    def bucket_count(self, gid: int) -> int:
        """Return how many buckets the group owns."""
        return sum(end - start + 1 for start, end, owner in self.buckets if owner == gid)

    def hosted(self, node_id: int, store_id: str) -> list[tuple[int, ReplicaAddress]]:
        """Return the (gid, replica) pairs that are wanted on this node's store, by gid."""
        return [
            (gid, replica)
            for gid, group in sorted(self.groups.items())
            for replica in group.replicas
            if replica.node_id == node_id and replica.store_id == store_id
        ]

    def removed(self, gid: int, replica_id: int) -> bool:
        """Whether this replica was issued and later removed for good, and so has to be destroyed.

        A replica that only a newer table has issued is unknown here, not removed.
        """
        group = self.groups.get(gid)
        members = group.members if group is not None else ()
        named = any(member.replica_id == replica_id for member in members)
        return not named and replica_id < self.next_replica_id

    def is_drained(self, node_id: int) -> bool:
        """Return whether a node is on a drained machine."""
        return node_id in self.nodes and self.nodes[node_id].machine in self.drained

    def same_members(self, other: "ConfigTable") -> bool:
        """Return whether both tables have the same nodes, groups, protocol and `opened`."""
        return self._members == other._members

    @property
    def _members(self) -> tuple[object, ...]:
        return (
            self.opened,
            self.protocol,
            self.next_replica_id,
            self.removed_nodes,
            self.removed_groups,
            self.nodes,
            self.groups,
        )

    def with_owners(self, owners: Sequence[int]) -> "ConfigTable":
        """Return a copy of the table with these owners, one gid (or UNOWNED) per bucket."""
        return replace(self, buckets=tuple(it for it in ranges_of(owners) if it.gid != UNOWNED))

    def owners(self) -> list[int]:
        """Return the owner of every bucket, UNOWNED included."""
        return expanded(self.buckets)

    def settled_owners(self) -> list[int]:
        """Return the owner of every bucket, UNOWNED for the buckets of open moves."""
        found = self.owners()
        for move in self.moves:
            found[move.start : move.end + 1] = [UNOWNED] * (move.end - move.start + 1)
        return found

    def owners_after_moves(self, first: int = 0, last: int = BUCKETS - 1) -> list[int]:
        """Return the owner of every bucket from `first` to `last` once the open moves are closed.

        A move that is being cancelled counts as if its buckets stayed.
        """
        found = expanded(self.buckets, first, last)
        for move in self.moves:
            start, end = max(move.start, first), min(move.end, last)
            if start <= end and not move.cancelling:
                found[start - first : end + 1 - first] = [move.dst] * (end - start + 1)
        return found

    def wanted_owners(self, first: int = 0, last: int = BUCKETS - 1) -> list[int]:
        """Return the owner that every bucket from `first` to `last` is to have in the end."""
        found = self.owners_after_moves(first, last)
        for start, end, gid in within(self.wanted, first, last):
            found[start - first : end + 1 - first] = [gid] * (end - start + 1)
        return found

    def with_wanted_owners(self, owners: Sequence[int]) -> "ConfigTable":
        """Return a copy of the table with these wanted owners, one gid per bucket."""
        return replace(
            self,
            wanted=differences(
                tuple(ranges_of(self.owners_after_moves())), tuple(ranges_of(owners))
            ),
        )

    def open_move(self, epoch: int) -> Move | None:
        """Return the move with this epoch, None if it is closed or never was."""
        return next((move for move in self.moves if move.epoch == epoch), None)

    @staticmethod
    def from_dict(value: object) -> "ConfigTable":
        """Return the table in a parsed JSON form; ProtocolError says what is wrong where."""
        table = _TABLE.read(value, "config table")
        check(table)
        return table

    @staticmethod
    def from_json(body: bytes | bytearray | memoryview) -> "ConfigTable":
        """Return `from_dict` of JSON text."""
        return ConfigTable.from_dict(schema.document(body, "config table"))


_TABLE = schema.Codec(ConfigTable)


def check(table: ConfigTable) -> None:
    """Raise ProtocolError unless the parts of `table` fit together.

    - Replica ids are unique in the cluster and below `next_replica_id`.
    - A replica is on a known node, and a group wants at most one replica on each node.
    - Only wanted replicas join.
    - A bucket belongs to a known group other than the metaserver.
    - No bucket is owned before the cluster is opened.
    - A removed node is not among the nodes, a removed group not among the groups.
    - An open move takes buckets from their owner to another group; no bucket is in two moves.
    - A bucket's wanted owner is not leaving, and is not already its owner after the open moves.
    """
    _check_members(table)
    _check_buckets(table, 0, BUCKETS - 1)
    _check_moves(table)


def check_next(table: ConfigTable, before: ConfigTable) -> None:
    """Like `check`, but only for the changes since `before`, which has been checked."""
    if not table.same_members(before):
        check(table)
        return
    for start, end in touched(before, table):
        _check_buckets(table, start, end)
    _check_moves(table)


def touched(before: ConfigTable, after: ConfigTable) -> set[tuple[int, int]]:
    """Return the ranges of buckets whose owner, wanted owner or open move has changed."""
    owned = differences(before.buckets, after.buckets)
    wanted = differences(before.wanted, after.wanted)
    moved = {*before.moves} ^ {*after.moves}
    return {(it.start, it.end) for it in (*owned, *wanted)} | {(it.start, it.end) for it in moved}


def _check_members(table: ConfigTable) -> None:
    if len(table.nodes) > limits.TABLE_NODES or len(table.groups) > limits.TABLE_GROUPS:
        raise ProtocolError("config table: too many nodes or groups")
    if len(table.removed_nodes) > limits.TABLE_REMOVED_NODES:
        raise ProtocolError("config table: too many removed nodes")
    for node_id in table.removed_nodes:
        if node_id in table.nodes:
            raise ProtocolError(f"config table: node {node_id} is removed and known")
    for gid in table.removed_groups:
        if gid in table.groups:
            raise ProtocolError(f"config table: group {gid} is removed and known")
    issued: set[int] = set()
    for gid, group in table.groups.items():
        where = f"config table: group {gid}"
        if len({replica.node_id for replica in group.replicas}) != len(group.replicas):
            raise ProtocolError(f"{where}: two replicas on one node")
        if not {*group.joining} <= {replica.replica_id for replica in group.replicas}:
            raise ProtocolError(f"{where}: a replica is joining that is not wanted")
        for replica in group.members:
            if replica.node_id not in table.nodes:
                raise ProtocolError(f"{where}: a replica on unknown node {replica.node_id}")
            if replica.replica_id in issued or replica.replica_id >= table.next_replica_id:
                raise ProtocolError(
                    f"{where}: replica id {replica.replica_id} was never issued to it"
                )
            issued.add(replica.replica_id)
        if not group.founders or max(group.founders) >= table.next_replica_id:
            raise ProtocolError(f"{where}: its founders were never issued")


def _check_buckets(table: ConfigTable, first: int, last: int) -> None:
    """Check the owners and the wanted owners of the buckets from `first` to `last`."""
    owned = within(table.buckets, first, last)
    wanted = within(table.wanted, first, last)
    for start, end, gid in owned:
        if gid == METASERVER_GID or gid not in table.groups:
            raise ProtocolError(f"config table: buckets {start}-{end} of unknown group {gid}")
    if owned and not table.opened:
        raise ProtocolError("config table: buckets are owned, but it is not opened")
    after = table.owners_after_moves(first, last) if wanted else []
    for start, end, gid in wanted:
        where = f"config table: buckets {start}-{end}"
        if gid == METASERVER_GID or gid not in table.groups or not table.groups[gid].weight:
            raise ProtocolError(f"{where} are wanted by group {gid}, which is unknown or leaves")
        # After the open moves, each of these buckets must have an owner other than `gid`.
        if not {gid, UNOWNED}.isdisjoint(after[start - first : end + 1 - first]):
            raise ProtocolError(f"{where} are wanted by group {gid}, which has them, or by none")


def _check_moves(table: ConfigTable) -> None:
    if table.moves and (
        len(table.moves) > limits.MOVES_OPEN or table.moves[-1].epoch > table.version
    ):
        raise ProtocolError("config table: too many open moves, or one of a later version")
    last_moving = -1
    for move in sorted(table.moves, key=lambda move: move.start):
        where = f"config table: move {move.epoch}"
        if move.start <= last_moving:
            raise ProtocolError(f"{where}: bucket {move.start} is in another move too")
        if move.end - move.start >= limits.MOVE_BUCKETS:
            raise ProtocolError(f"{where}: more than {limits.MOVE_BUCKETS} buckets")
        if move.dst == move.src or move.dst not in table.groups:
            raise ProtocolError(f"{where}: group {move.dst} cannot receive its buckets")
        if not table.owns(move.src, move.start, move.end):
            raise ProtocolError(f"{where}: group {move.src} does not own its buckets")
        last_moving = move.end
