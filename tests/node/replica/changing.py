"""Changes of a group's members in a simulated cluster."""

from __future__ import annotations

from eraft.errors import RequestError
from eraft.node.replica.member_changes import change_members
from eraft.raft.confchange import Change
from eraft.types import ReplicaAddress
from tests.sim.world import World


def change(
    world: World, *changes: Change, addresses: tuple[ReplicaAddress, ...] = (), gid: int = 1
) -> None:
    """Let the leader of a group change its members, and wait until that is applied there."""
    done: list[RequestError | None] = []
    leader = world.leader(gid)
    with world.acting(leader) as node:
        change_members(node.replicas[gid], changes, addresses, done.append)
    world.until(lambda: bool(done))
    assert done == [None]
