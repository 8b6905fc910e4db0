"""An operator of a simulated cluster, who adds, removes and replaces nodes during all other faults.

The steps are those of `eraft cluster add-node`, `remove-node` and `replace-node`, by the same
commands to admin ports. Each step follows from the config table of the moment, whether the steps
before have succeeded or not.
"""

from __future__ import annotations

from collections.abc import Callable

from eraft.errors import StorageError
from eraft.metaserver.table import ConfigTable
from eraft.types import METASERVER_GID
from tests.sim.asking import Asking, Work
from tests.sim.checks import DocumentedLoss
from tests.sim.faults import Nemesis
from tests.sim.portable_random import PortableRandom
from tests.sim.world import World

MAX_NODES = 5
MIN_REPLICAS = 3
"""With fewer replicas a group could not spare one."""
HASTE_US = (50_000, 150_000)


class Operator(Asking):
    """Replaces nodes whose disk has lost data; in some seeds replaces, adds and removes others too.

    Damaged nodes come first: any other task is abandoned for them, at whatever step it is.
    """

    def __init__(self, world: World, nemesis: Nemesis, rng: PortableRandom) -> None:
        """Make an operator. It has its own `rng`, so that it does not change other draws."""
        super().__init__(world, nemesis, rng)
        self.done = 0
        """The number of finished tasks."""
        self._busy = self._over = False
        self._pause_us = rng.choice(((100_000, 400_000), (300_000, 2_000_000)))
        kinds = (self._replace_one, self._renew_one, self._grow, self._shrink)
        self._kinds = [kind for kind in kinds if rng.random() < 0.5]
        self._eager = rng.choice((0.02, 0.1))
        if rng.random() < 0.7 or not self._kinds:
            nemesis.destroys(often=rng.random() < 0.5)
        world.checks.members.orderly = nemesis.orderly
        self._work = self._run()
        self._wake_later()

    @property
    def idle(self) -> bool:
        """Whether there is nothing left to do."""
        return not self._busy and not self.nemesis.victims

    def finish(self) -> None:
        """From now on only replace damaged nodes, and do so quickly."""
        self._over = True
        self._pause_us = HASTE_US
        for node_id in [node_id for node_id in self.world.nodes if node_id not in self.world.ids]:
            self._end(node_id)

    def _wake_later(self) -> None:
        self.world.later(self.rng.within(self._pause_us), 0, self._wake)

    def _wake(self) -> None:
        next(self._work)
        self._wake_later()

    def _run(self) -> Work:
        while True:
            damaged = sorted(self.nemesis.victims)
            self._busy = True
            quarantines = damaged and self._quarantines(damaged[0])
            if quarantines and self.rng.random() < 0.5:
                yield from self._renew(damaged[0], quarantines)
            elif damaged:
                yield from self._replace(damaged[0])
            elif self._kinds and not self._over and self.rng.random() < self._eager:
                kind: Callable[[], Work] = self.rng.choice(self._kinds)
                yield from kind()
            self._busy = False
            yield

    # Tasks

    def _replace_one(self) -> Work:
        yield from self._replace(self.rng.choice(self.world.ids))

    def _replace(self, old: int) -> Work:
        """Move all replicas of a node to a new node, and to another new one if that fails."""
        self.trace(f"node {old} is to be replaced")
        self.nemesis.outgoing.add(old)
        table = yield from self.table()
        if _hosted(table, {old}):
            yield from self.ask("FORGET", old)  # the metaserver must refuse this for good
        leaves, new = {old}, 0
        while True:
            table = yield from self.table()
            if new in self.nemesis.victims:
                leaves.add(new)
                new = 0
            if not _hosted(table, leaves):
                break
            if not new:
                new = self._add(table)
            elif _registered(table, new):
                for gid, group in table.groups.items():
                    node_ids = [replica.node_id for replica in group.replicas]
                    leaving = [node_id for node_id in node_ids if node_id in leaves]
                    if leaving and new not in group.node_ids:
                        yield from self.ask("REPLICAS", gid, "ADD", new, "REMOVE", leaving[0])
            yield
        yield from self._forget(leaves)

    def _renew_one(self) -> Work:
        """Renew an intact replica. Meanwhile its node counts as damaged."""
        node_id = self.rng.choice(self.world.ids)
        self.nemesis.victims.add(node_id)
        yield from self._renew(node_id, [self.rng.choice(sorted(self.world.checks.groups))])

    def _renew(self, node_id: int, gids: list[int]) -> Work:
        """Replace replicas of a node by new ones on the same node."""
        self.trace(f"the replicas of groups {gids} on node {node_id} are to be replaced in place")
        table = yield from self.table()
        groups = [table.groups[gid] for gid in gids if gid in table.groups]
        old = {replica.replica_id for group in groups for replica in group.replicas}
        for gid in gids:
            while gid in table.groups:  # it may be dissolved meanwhile
                replicas = table.groups[gid].replicas
                here = [replica.replica_id for replica in replicas if replica.node_id == node_id]
                if not old.isdisjoint(here):
                    yield from self.ask("REPLICAS", gid, "ADD", node_id, "REMOVE", node_id)
                elif not table.groups[gid].changing:
                    break
                yield
                table = yield from self.table()
        self.nemesis.victims.discard(node_id)
        self.done += 1

    def _quarantines(self, node_id: int) -> list[int]:
        """Return the groups whose replicas on a node are quarantined one by one."""
        node = self.world.nodes.get(node_id)
        return sorted(node.quarantines) if node is not None else []

    def _grow(self) -> Work:
        """Add a node, with a replica of every group."""
        if len(self.world.ids) >= MAX_NODES:
            return
        table = yield from self.table()
        new = self._add(table)
        while not self.nemesis.victims:
            table = yield from self.table()
            lacking = [gid for gid, group in table.groups.items() if new not in group.node_ids]
            if not lacking and not any(group.changing for group in table.groups.values()):
                self.done += 1
                return
            for gid in lacking if _registered(table, new) else ():
                yield from self.ask("REPLICAS", gid, "ADD", new)
            yield

    def _shrink(self) -> Work:
        """Remove a node, if that leaves enough replicas."""
        table = yield from self.table()
        if any(len(group.replicas) <= MIN_REPLICAS for group in table.groups.values()):
            return
        old = self.rng.choice(self.world.ids)
        self.trace(f"node {old} is to be removed")
        self.nemesis.outgoing.add(old)
        while not self.nemesis.victims:
            if not _hosted(table, {old}):
                yield from self._forget({old})
                return
            for gid, group in table.groups.items():
                if any(replica.node_id == old for replica in group.replicas):
                    yield from self.ask("REPLICAS", gid, "REMOVE", old)
            yield
            table = yield from self.table()

    # Steps

    def _add(self, table: ConfigTable) -> int:
        """Start a new node, which knows the present members of the metaserver. Return its id."""
        node_ids = [replica.node_id for replica in table.groups[METASERVER_GID].members]
        metaserver = {it: table.nodes[it].peer for it in node_ids}
        node_id = self.world.add(metaserver)
        self.trace(f"node {node_id} is new")
        return node_id

    def _forget(self, node_ids: set[int]) -> Work:
        """Remove nodes without replicas from the config table, and end them, some only later.

        A node with a new disk ends at once: two founders with empty disks would be a majority that
        knows no cluster, and would found one of their own. So does a node that has never
        registered: the table does not know it, so the others would not refuse it.
        """
        table = yield from self.table()
        for node_id in sorted(node_ids):
            disk = self.world.disks[node_id]
            emptied = node_id in table.nodes and (
                disk.identity.store_id != table.nodes[node_id].store_id
            )
            while node_id in table.nodes:
                yield from self.ask("FORGET", node_id)
                yield
                table = yield from self.table()
            self.nemesis.retire(node_id)
            refused = node_id in table.removed_nodes
            if refused:
                self.world.checks.members.out(node_id, table.version)
            self.trace(f"node {node_id} is removed")
            if self._over or emptied or not refused or self.rng.random() < 0.5:
                self._end(node_id)
            else:
                self._start(node_id)
                self.world.later(self.rng.within((0, 8_000_000)), 0, self._end, node_id)
        self.done += 1

    def _start(self, node_id: int) -> None:
        """Let a removed node run, although it should not."""
        if node_id not in self.world.nodes:
            try:
                self.world.start(node_id)
            except (StorageError, DocumentedLoss) as error:
                self.trace(f"node {node_id} does not start: {error}")

    def _end(self, node_id: int) -> None:
        if node_id in self.world.nodes:
            self.world.crash(node_id)


def _hosted(table: ConfigTable, node_ids: set[int]) -> bool:
    """Whether groups have members on these nodes, joining and leaving ones included."""
    replica_nodes = {member.node_id for group in table.groups.values() for member in group.members}
    return not replica_nodes.isdisjoint(node_ids)


def _registered(table: ConfigTable, node_id: int) -> bool:
    return node_id in table.nodes and bool(table.nodes[node_id].store_id)
