"""Disaster recovery in the config table, for groups that have permanently lost their quorum.

The group recovers from one surviving replica. A new replica takes over that replica's state and is
the only member. So the lost replicas have no vote, even if they come back.

That new replica is the group's *founder*. `MetaStateMachine` calls `recovered` for a data group. If
the metaserver itself has lost its quorum, `node/placement/group_recovery.py` builds its new state
with `recovered_metaserver` and `with_new_revision`.
"""

from dataclasses import replace

from eraft import limits
from eraft.metaserver.membership import Outcome
from eraft.metaserver.operations import Recover
from eraft.metaserver.parts import Group
from eraft.metaserver.table import ConfigTable
from eraft.metaserver.users import Accounts
from eraft.types import METASERVER_GID, ReplicaAddress

LOST = 1_000_000_000
"""A distance by which a recovery raises its counters. It exceeds the number of versions, replica
ids or changes of users that a metaserver can have lost."""


def recovered(table: ConfigTable, wanted: Recover) -> Outcome:
    """Recover a data group from one replica.

    The other replicas stay in the table until the new one leads. So if its node fails before that,
    the operator can choose another survivor.

    The group's moves are cancelled, because the group may have lost steps that it had applied. A
    target group that already serves the buckets keeps them.
    """
    gid = wanted.gid
    node_id = wanted.node_id
    group = table.groups.get(gid)
    node = table.nodes.get(node_id)
    if group is None or gid == METASERVER_GID:
        return table, f"there is no data group {gid}"
    if node is None or not node.store_id:
        return table, f"node {node_id} has not registered"
    # The survivor may have a higher id than the table has for its node. It can have got that id
    # from an earlier recovery that this table has missed.
    left = [
        it for it in group.members if it.node_id == node_id and it.replica_id <= wanted.replica_id
    ]
    if wanted.replica_id and not left:
        return table, f"group {gid} has no replica {wanted.replica_id} on node {node_id}"
    # `origin` has the survivor of a recovery that is under way, or the founder's own id if there is
    # no survivor. A repeat of that request changes nothing.
    asked_before = group.origin == (wanted.replica_id or group.founders[0])
    if asked_before and group.replicas[0].node_id == node_id:
        return table, {"version": table.version, "replica_id": group.founders[0]}
    founder = ReplicaAddress(table.next_replica_id, node_id, node.store_id)
    others = [it for it in group.members if it not in left]
    anew = Group(
        weight=group.weight,
        replicas=(founder,),
        founders=(founder.replica_id,),
        joining=(founder.replica_id,),
        leaving=(*left, *others)[: limits.GROUP_LEAVING],
        origin=wanted.replica_id or founder.replica_id,
    )
    changed = replace(
        table,
        version=table.version + 1,
        next_replica_id=founder.replica_id + 1,
        groups={**table.groups, gid: anew},
        moves=tuple(
            move._replace(cancelling=True) if gid in (move.src, move.dst) else move
            for move in table.moves
        ),
    ).with_wanted_owners(table.wanted_owners())
    return changed, {"version": changed.version, "replica_id": founder.replica_id}


def recovered_metaserver(table: ConfigTable, node_id: int, start: int) -> ConfigTable:
    """Return the table that bootstraps the metaserver again, alone on a node that has `table`.

    The lost metaserver may have made later versions, and other nodes may have acted on them. So the
    new version and the next replica id jump beyond any that it can have reached, and no number is
    issued twice. `start` grows with time, and differs between nodes. So if the metaserver is
    recovered twice, all nodes take the later table.
    """
    group = table.groups[METASERVER_GID]
    node = table.nodes[node_id]
    founder = ReplicaAddress(_beyond(table.next_replica_id, start), node_id, node.store_id)
    return replace(
        table,
        version=_beyond(table.version, start),
        next_replica_id=founder.replica_id + 1,
        groups={**table.groups, METASERVER_GID: Group.bootstrapped(group.weight, (founder,))},
    )


def with_new_revision(accounts: Accounts, start: int) -> Accounts:
    """Return the users for a recovered metaserver, with a revision above any that a node has."""
    return replace(accounts, revision=_beyond(accounts.revision, start))


def _beyond(count: int, start: int) -> int:
    """Return a number above any that the lost metaserver can have reached from `count`.

    `start` is derived from the time, and is usually far above `count`. If it is not, the result
    adds LOST to `count`, and a part of `start` so that it still differs between nodes.
    """
    if start > count + LOST // 1000:
        return start
    return count + LOST + start % LOST  # a clock has gone back
