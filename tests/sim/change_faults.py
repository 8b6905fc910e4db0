"""Faults that aim at membership changes: a slow disk and two crashes in one, then a partition."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from eraft.node.replica.replica import Replica
from eraft.raft import confchange
from tests.sim.check_state import NOTHING, is_quorum
from tests.sim.faults import Nemesis
from tests.sim.portable_random import PortableRandom
from tests.sim.world import World

POLL_US = 500
PATIENCE_US = 400_000
"""The longest wait for a step of a change, which may need the very disk that stalls."""
DOWN_US = (1_000, 300_000)

Steps = Iterator[int]
"""A fault in several steps, with the time between them in microseconds."""


class ChangeFaults:
    """Lets a follower crash with both steps of a change on its disk, and come back cut off.

    With another follower that has missed the change, it may be a majority of the old voters.
    """

    def __init__(self, world: World, nemesis: Nemesis, rng: PortableRandom, chance: float) -> None:
        """`chance` is the probability that a change is hit."""
        self._world = world
        self._nemesis = nemesis
        self._rng = rng
        self._chance = chance
        self._busy = False

    def on_change(self, node_id: int, replica: Replica, index: int) -> None:
        """Called after the turn in which a leader has appended a change at this index."""
        if self._busy or self._rng.random() >= self._chance:
            return
        followers = sorted({*replica.members.nodes.values()} - {node_id})
        if len(followers) >= 2:
            slow = self._rng.choice(_dispensable(replica, index, followers) or followers)
            other = self._rng.choice([it for it in followers if it != slow])
            self._busy = True
            steps = self._strike(node_id, replica.gid, index, slow, other)
            self._world.later(0, 0, self._advance, steps)

    def _advance(self, steps: Steps) -> None:
        delay_us = None if self._nemesis.over else next(steps, None)
        if delay_us is None:
            self._busy = False
        else:
            self._world.later(delay_us, 0, self._advance, steps)

    def _strike(self, leader: int, gid: int, index: int, slow: int, other: int) -> Steps:
        world, nemesis = self._world, self._nemesis
        world.trace(f"! group {gid}: faults aim at the change at entry {index}")
        nemesis.stall(slow)
        yield from _until(lambda: self._last_change(leader, gid) > index)
        nemesis.crash(other, power=self._rng.random() < 0.5)
        yield self._rng.within(world.conditions.network_us)
        nemesis.unstall(slow)
        last = max(index, self._last_change(leader, gid))
        yield from _until(lambda: self._last_change(slow, gid) >= last)
        nemesis.crash(slow, power=self._rng.random() < 0.5)
        yield self._rng.within(DOWN_US)
        if self._rng.random() < 0.5:
            nemesis.cut_off({slow, other})
        nemesis.restart(slow)
        nemesis.restart(other)

    def _last_change(self, node_id: int, gid: int) -> int:
        """Return the index of the last change on a node's disk, 0 without one."""
        return max(self._world.checks.disks.get(node_id, {}).get(gid, NOTHING).changes, default=0)


def _dispensable(replica: Replica, index: int, followers: list[int]) -> list[int]:
    """Return the nodes without which the change at this index and the next entry can commit."""
    raft, node_of = replica.raft, replica.members.node_of
    conf = confchange.changed(raft.conf, confchange.decode(raft.log.payload(index)))

    def commits_without(node_id: int) -> bool:
        return all(
            is_quorum(it, lambda voter: node_of(voter) != node_id) for it in (raft.conf, conf)
        )

    return [it for it in followers if commits_without(it)]


def _until(condition: Callable[[], bool]) -> Steps:
    for _ in range(PATIENCE_US // POLL_US):
        if condition():
            return
        yield POLL_US
