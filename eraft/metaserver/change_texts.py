"""Descriptions of config table changes, for `eraft meta log`.

`changes` compares two successive versions of the table, and says in words what has happened. The
state machine uses it to answer META LOG, and `node/monitoring/overview.py` uses it too.
"""

from collections.abc import Iterator

from eraft.metaserver.bucket_moves import to_move
from eraft.metaserver.parts import Group, Move
from eraft.metaserver.table import ConfigTable, touched
from eraft.types import ReplicaAddress


def changes(before: ConfigTable, after: ConfigTable) -> list[str]:
    """Return one line for each thing that differs between two versions, the older one first."""
    return [*_nodes(before, after), *_groups(before, after), *_buckets(before, after)]


def _nodes(before: ConfigTable, after: ConfigTable) -> Iterator[str]:
    for node_id in sorted({*before.nodes, *after.nodes}):
        old, new = before.nodes.get(node_id), after.nodes.get(node_id)
        if new is None:
            yield f"node {node_id} is removed"
        # A first member of the metaserver is in the table from the start, but has no store id until
        # it registers.
        elif old is None or (new.store_id and not old.store_id):
            yield f"node {node_id} registers"
        elif old != new:
            yield f"node {node_id} has new addresses"
    for machine in sorted({*before.drained} ^ {*after.drained}):
        state = "drained" if machine in after.drained else "no longer drained"
        yield f"machine {machine} is {state}"


def _groups(before: ConfigTable, after: ConfigTable) -> Iterator[str]:
    for gid in sorted({*before.groups, *after.groups}):
        old, new = before.groups.get(gid), after.groups.get(gid)
        if new is None:
            yield f"group {gid} is removed"
        elif old is None:
            nodes = ", ".join(str(replica.node_id) for replica in new.replicas)
            yield f"group {gid} joins with weight {new.weight}, on nodes {nodes}"
        elif old != new:
            yield from (f"group {gid}: {change}" for change in _group(old, new))


def _group(old: Group, new: Group) -> Iterator[str]:
    if old.weight != new.weight:
        yield f"weight {new.weight}" if new.weight else "leaves"
    # `origin` is the surviving replica from which a group is recovered after a loss of quorum.
    if new.origin and new.origin != old.origin:
        how = f"goes on from replica {new.origin} alone"
        yield "begins anew, without data" if new.begins_anew else how
    # This number is set when draining a machine has left the group with too few replicas.
    if new.wanted_replicas and not old.wanted_replicas:
        yield f"should have {new.wanted_replicas} replicas"
    known = {replica.replica_id for replica in old.members}
    yield from (f"{_named(it)} joins" for it in new.replicas if it.replica_id not in known)
    yield from (f"replica {it} has joined" for it in old.joining if it not in new.joining)
    yield from (f"{_named(it)} leaves" for it in new.leaving if it not in old.leaving)
    left = {replica.replica_id for replica in new.members}
    yield from (f"{_named(it)} has left" for it in old.members if it.replica_id not in left)


def _named(replica: ReplicaAddress) -> str:
    return f"replica {replica.replica_id} on node {replica.node_id}"


def _buckets(before: ConfigTable, after: ConfigTable) -> Iterator[str]:
    """Describe the changes of the cluster's own fields, of the moves, and of the wanted owners."""
    if before.protocol != after.protocol:
        yield f"the cluster uses version {after.protocol} of formats and protocols"
    if before.mode != after.mode:
        yield f"the cluster is in {after.mode} mode"
    if after.opened and not before.opened:
        yield "the cluster is open"
    if before.paused != after.paused:
        yield "moves are paused" if after.paused else "moves are resumed"
    if before.held_until_ms != after.held_until_ms:
        yield "moves wait " + ("for a backup or a restore" if after.held_until_ms else "no longer")
    if before.move_bytes_per_s != after.move_bytes_per_s:
        rate = after.move_bytes_per_s
        yield f"each node receives at most {rate} bytes/s" if rate else "no limit for moves"
    open_before = {move.epoch: move for move in before.moves}
    for move in after.moves:
        old = open_before.pop(move.epoch, None)
        if old is None:
            yield f"{_way(move)} begins"
        elif old != move:
            yield f"{_way(move)} is to be cancelled"
    # The moves that are left here have been closed. Their buckets' owner shows how.
    for move in open_before.values():
        end = "done" if after.owner(move.start) == move.dst else "cancelled"
        yield f"{_way(move)} is {end}"
    if before.opened and any(
        before.wanted_owners(*span) != after.wanted_owners(*span) for span in touched(before, after)
    ):
        yield to_move(after)


def _way(move: Move) -> str:
    span = f"buckets {move.start}-{move.end}" if move.start < move.end else f"bucket {move.start}"
    return f"move {move.epoch} of {span} from group {move.src} to {move.dst}"
