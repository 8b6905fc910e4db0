"""Records and JSON schema of the config table and its diffs: groups, moves, bucket ranges.

`TableFields` declares the fields that `table.ConfigTable` and `diff.Diff` share. The annotation of
each field names its reader, as `schema.py` explains. A reader checks its input completely, and its
ProtocolError says what is wrong and where.

`Since(n)` marks a field that was added in version n of the formats. A record of an older version
has it only if it differs from its default, so older nodes can read the record until it is used.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Annotated, Any, NamedTuple, TypeVar

import orjson

from eraft import features, limits, schema
from eraft.databases import CLUSTER, MODES
from eraft.errors import ProtocolError
from eraft.schema import U32, U63, Codec, Gid, NodeId, Since, array, whole
from eraft.types import BUCKETS, NodeAddress, ReplicaAddress

UNOWNED = 0
"""The gid of a bucket without an owner. It is the metaserver's gid, which never owns buckets."""

_V = TypeVar("_V")

Bucket = Annotated[int, whole(0, BUCKETS - 1)]
Epoch = Annotated[int, whole(1, U63)]
"""The version of the table that opened a move."""


class BucketRange(NamedTuple):
    """The buckets from `start` to `end`, both included, belong to group `gid`."""

    start: int
    end: int
    gid: int


class Move(NamedTuple):
    """An open move: the buckets from `start` to `end` go from group `src` to group `dst`.

    Until it is closed, `src` remains their owner. A move that is `cancelling` can still be
    completed, because the group that receives the buckets decides.
    """

    epoch: Epoch
    start: Bucket
    end: Bucket
    src: Gid
    dst: Gid
    cancelling: bool = False


_MOVE = Codec(Move)

_OptionalAddress = Annotated[str, partial(schema.address, optional=True)]
_LaterAddress = Annotated[_OptionalAddress, Since(1)]

NODE = Codec(
    NodeAddress,
    node_id=NodeId,
    client=_OptionalAddress,
    peer=Annotated[str, schema.address],
    admin=_OptionalAddress,
    client_tls=_LaterAddress,
    http=_LaterAddress,
    machine=Annotated[str, Since(1)],
    zone=Annotated[str, Since(1)],
    encrypts=Annotated[bool, Since(1)],
    protocol=Annotated[int, whole(1, U32), Since(1)],
)
REPLICA = Codec(ReplicaAddress, replica_id=Annotated[int, whole(1, U63)], node_id=NodeId)


def _replica_id(value: object, where: str) -> int:
    return schema.integer(value, f"{where}: id", 1, U63)


_ReplicaIds = Annotated[tuple[int, ...], array(_replica_id, limits.GROUP_REPLICAS)]


@dataclass(slots=True, frozen=True)
class Group:
    """A group's weight for the assignment of buckets, and its wanted members.

    A group with weight 0 leaves: it gets no buckets, and is removed once it has none.

    The actual members are in the group's Raft configuration. The group's leader reconciles that
    with the wanted members and reports its progress, which `joining` and `leaving` track. If both
    are empty the group has the wanted members.
    """

    weight: Annotated[int, whole(0, limits.GROUP_WEIGHT)]
    replicas: Annotated[tuple[ReplicaAddress, ...], array(REPLICA.read, limits.GROUP_REPLICAS)]
    """The wanted members, at most one on each node."""
    founders: _ReplicaIds
    """The replica ids of the first configuration, never changed. A replica with one of these ids
    starts with all of them as voters. Any other replica starts without members and waits for its
    first snapshot."""
    joining: _ReplicaIds = ()
    """The ids of the `replicas` that the leader has not reported as voters yet."""
    leaving: Annotated[tuple[ReplicaAddress, ...], array(REPLICA.read, limits.GROUP_LEAVING)] = ()
    """Replicas that are no longer wanted, but may still be members. The table forgets them once
    the leader reports that they are out, and a replica that no table names is destroyed."""
    origin: Annotated[int, Since(2)] = 0
    """The id of the surviving replica from which the group is being recovered, otherwise 0. The
    group's only founder is on the same node, and takes over that replica's state. If no state has
    survived, this is the founder's own id. The new leader's report clears it."""
    wanted_replicas: Annotated[int, whole(0, limits.GROUP_REPLICAS), Since(features.DRAINS)] = 0
    """The number of replicas that the group should have, if drains have left it with fewer.
    Otherwise it is 0."""

    @staticmethod
    def bootstrapped(weight: int, replicas: tuple[ReplicaAddress, ...]) -> "Group":
        """Return a group that begins with these members."""
        return Group(weight, replicas, tuple(replica.replica_id for replica in replicas))

    @property
    def begins_anew(self) -> bool:
        """Whether the group is being recovered without any surviving state."""
        return self.origin in self.founders

    @property
    def node_ids(self) -> tuple[int, ...]:
        """The nodes of its members, each once; those that join come last."""
        joining = self.joining
        leaving = self.leaving
        voters = [replica for replica in self.replicas if replica.replica_id not in joining]
        new = [replica for replica in self.replicas if replica.replica_id in joining]
        return tuple(dict.fromkeys(replica.node_id for replica in (*voters, *leaving, *new)))

    @property
    def members(self) -> tuple[ReplicaAddress, ...]:
        """All replicas that may be members: the wanted ones, then the leaving ones."""
        return self.replicas + self.leaving

    @property
    def changing(self) -> bool:
        """Whether some members may not be as wanted yet."""
        return bool(self.joining or self.leaving)


_GROUP = Codec(Group)

_ByIdReader = Callable[[int, object, str], _V]


def _by_id(read: _ByIdReader[_V], minimum: int, maximum: int) -> schema.Reader[dict[int, _V]]:
    """Return the reader of an object whose field names are ids of at least `minimum`."""

    def read_all(value: object, where: str) -> dict[int, _V]:
        entries = schema.mapping(value, where)
        if len(entries) > maximum:
            raise ProtocolError(f"{where}: {len(entries)} of them, at most {maximum}")
        found: dict[int, _V] = {}
        for text, item in entries.items():
            key = schema.number_key(text, f"{where}: id", minimum, U32)
            found[key] = read(key, item, f"{where}: {key}")
        return found

    return read_all


def _or_gone(read: _ByIdReader[_V]) -> _ByIdReader[_V | None]:
    """Return a reader that also takes null, which marks a removed record in a diff."""
    return lambda key, value, where: None if value is None else read(key, value, where)


def _read_node(node_id: int, value: object, where: str) -> NodeAddress:
    """Return a node from its JSON form, which does not have its id."""
    form = schema.mapping(value, where)
    if "node_id" in form:
        raise ProtocolError(f"{where}: unknown field 'node_id'")
    return NODE.read({"node_id": node_id, **form}, where)


def _read_group(_gid: int, value: object, where: str) -> Group:
    group = _GROUP.read(value, where)
    if not group.replicas:
        raise ProtocolError(f"{where}: no replicas")
    return group


def _removed(maximum: int) -> schema.Reader[tuple[int, ...]]:
    """Return the reader of a list of removed ids, which must be in ascending order."""

    def read(value: object, where: str) -> tuple[int, ...]:
        found: list[int] = []
        for item in schema.sequence(value, where, maximum):
            minimum = found[-1] + 1 if found else 1
            found.append(schema.integer(item, f"{where}: id", minimum, U32))
        return tuple(found)

    return read


def _read_group_ranges(value: object, where: str) -> tuple[BucketRange, ...]:
    """Read ranges, which must be in order, disjoint, and merged if adjacent with the same owner."""
    found: list[BucketRange] = []
    for item in schema.sequence(value, where, BUCKETS):
        parts = schema.sequence(item, f"{where}: range", 3)
        if len(parts) != 3:
            raise ProtocolError(f"{where}: a range must be [start, end, gid]")
        minimum = found[-1].end + 1 if found else 0
        start, end = read_range(parts[0], parts[1], where, minimum)
        gid = schema.integer(parts[2], f"{where}: gid", 0, U32)
        if found and minimum == start and found[-1].gid == gid:
            raise ProtocolError(f"{where}: two neighbouring ranges of group {gid} at {start}")
        found.append(BucketRange(start, end, gid))
    return tuple(found)


def read_range(start: object, end: object, where: str, minimum: int = 0) -> tuple[int, int]:
    """Return the first and the last bucket of a range that starts at `minimum` or later."""
    first = schema.integer(start, f"{where}: start", minimum, BUCKETS - 1)
    return first, schema.integer(end, f"{where}: end", first, BUCKETS - 1)


def _read_ranges(value: object, where: str) -> tuple[tuple[int, int], ...]:
    found: list[tuple[int, int]] = []
    for item in schema.sequence(value, where, limits.MOVE_RANGES):
        parts = schema.sequence(item, where, 2)
        if len(parts) != 2:
            raise ProtocolError(f"{where}: a range must be [start, end]")
        found.append(read_range(parts[0], parts[1], where))
    return tuple(found)


Ranges = Annotated[tuple[tuple[int, int], ...], _read_ranges]
"""Ranges of buckets, each as its first and its last one; none overlap."""


def _read_moves(value: object, where: str) -> tuple[Move, ...]:
    """Read moves, which must be in the order of their epochs."""
    epoch = 0
    moves = array(_MOVE.read_array, limits.MOVES_OPEN)(value, where)
    for move in moves:
        epoch = schema.integer(move.epoch, f"{where}: epoch", epoch + 1, U63)
        read_range(move.start, move.end, where)
    return moves


_GroupRanges = Annotated[tuple[BucketRange, ...], _read_group_ranges]
Nodes = Annotated[Mapping[int, NodeAddress], _by_id(_read_node, 1, limits.TABLE_NODES)]
Groups = Annotated[Mapping[int, Group], _by_id(_read_group, 0, limits.TABLE_GROUPS)]
_ChangedNodes = Annotated[
    Mapping[int, NodeAddress | None], _by_id(_or_gone(_read_node), 1, limits.TABLE_NODES)
]
_ChangedGroups = Annotated[
    Mapping[int, Group | None], _by_id(_or_gone(_read_group), 0, limits.TABLE_GROUPS)
]


def read_mode(value: object, where: str) -> str:
    """Return the mode of a cluster; ProtocolError if it is none."""
    if value not in MODES:
        raise ProtocolError(f"{where}: must be {' or '.join(MODES)}, not {schema.short(value)}")
    return str(value)


@dataclass(slots=True, frozen=True)
class TableFields:
    """The fields of a config table and of a difference between two, in the order of their JSON."""

    version: int = 0
    opened: bool = False
    """Whether the buckets have been assigned to the groups for the first time."""
    next_replica_id: Annotated[int, whole(1, U63)] = 1
    nodes: _ChangedNodes = field(default_factory=dict)
    groups: _ChangedGroups = field(default_factory=dict)
    buckets: _GroupRanges = ()
    """The present owner of each range of buckets."""
    removed_nodes: Annotated[tuple[int, ...], _removed(limits.TABLE_REMOVED_NODES)] = ()
    moves: Annotated[tuple[Move, ...], _read_moves, Since(1)] = ()
    """All open moves, by epoch."""
    wanted: Annotated[_GroupRanges, Since(1)] = ()
    """The groups that are to get buckets for which no move is open yet."""
    paused: Annotated[bool, Since(1)] = False
    """Whether no new moves are opened."""
    move_bytes_per_s: Annotated[int, Since(1)] = 0
    """How fast each node copies buckets to the groups that it leads, 0 for no limit."""
    removed_groups: Annotated[tuple[int, ...], _removed(limits.TABLE_REMOVED_GROUPS), Since(1)] = ()
    time_ms: Annotated[int, Since(1)] = 0
    """When this version was made, by the clock of the node that asked for it."""
    protocol: Annotated[int, whole(1, U32), Since(1)] = 1
    """The version of formats and protocols that the whole cluster uses."""
    held_until_ms: Annotated[int, Since(1)] = 0
    """The time until which no new moves are opened, 0 for none. A running backup keeps moving it
    ahead (META HOLD)."""
    mode: Annotated[str, read_mode, Since(3)] = CLUSTER
    """One of `MODES`. It is chosen before the cluster is opened."""
    drained: Annotated[
        tuple[str, ...], array(schema.name, limits.TABLE_NODES), Since(features.DRAINS)
    ] = ()
    """The machines that are to have no replicas, sorted."""

    def to_json(self, version: int = schema.VERSION) -> bytes:
        """Return the JSON form; equal values give equal bytes."""
        form = _FIELDS.write(self, version)
        form["nodes"] = {
            str(key): _node_json(it, version) for key, it in sorted(self.nodes.items())
        }
        form["groups"] = {str(key): group for key, group in sorted(self.groups.items())}
        # Plain tuples are faster: for each named tuple, orjson would call back into Python.
        form["buckets"] = [*map(tuple, self.buckets)]
        return schema.dumps(form, version)

    def to_dict(self) -> dict[str, Any]:
        """Return the parsed JSON form, as META QUERY shows it."""
        form: dict[str, Any] = orjson.loads(self.to_json())
        return form


_FIELDS = Codec(TableFields)


def _node_json(node: NodeAddress | None, version: int) -> dict[str, Any] | None:
    if node is None:
        return None
    form = NODE.write(node, version)
    del form["node_id"]
    return form
