"""A follower crashes with both steps of a membership change on its disk, and none applied."""

from __future__ import annotations

from dataclasses import replace

import pytest

from eraft.storage.items import hard_state_item
from eraft.storage.write_ahead_log import WriteAheadLog
from tests.sim.opening import reopened
from tests.sim.scenario import GID, reliable

pytestmark = pytest.mark.slow


NEW = 4
"""The node that has no replica at first."""


class Replacement:
    """The voters leader, `slow` and `old` have become leader, `slow` and `NEW`; all are down.

    The first step was committed without `slow`, and the second one without `old`. The last write
    is only on the leader and on `NEW`.
    """

    def __init__(self) -> None:
        conditions = reliable()
        conditions.fast_path = 1.0
        world = self.world = reopened(1, 4, 3, conditions, replicas=3)
        self.ask("SET key old")
        self.leader = world.leader(GID)
        self.slow, self.old = world.others(self.leader, NEW)
        raft = world.nodes[self.leader].replicas[GID].raft
        world.cut_link(self.leader, NEW)  # holds the change back
        world.cut_link(self.slow, self.old)  # a node without a broken link would get the leadership
        world.send_admin(self.slow, "META", "REPLICAS", GID, "ADD", NEW, "REMOVE", self.old)
        world.until(lambda: all(it.table.groups[GID].changing for it in world.nodes.values()))
        self.commit_before = raft.commit
        # With two appends in flight the follower gets no further one, and then both steps in one.
        world.stalled.add(self.slow)
        self.ask("SET other 1")
        self.ask("SET other 2")
        assert world.leader(GID) == self.leader
        world.heal()
        while not raft.conf.outgoing:
            world.run_one()
        world.crash(self.old)
        world.run_for(5000)
        world.stalled.clear()
        world.resume()
        while raft.conf.outgoing:
            world.run_one()
        world.crash(self.slow)
        assert self.ask("SET key new") == b"+OK\r\n"
        world.crash(self.leader)
        world.crash(NEW)

    def ask(self, command: str) -> bytes:
        """Return the leader's reply."""
        world = self.world
        world.until(lambda: world.leader(GID) > 0)
        conversation = world.connect(world.leader(GID))
        conversation.send(command)
        world.until(lambda: bool(conversation.received))
        return conversation.received

    def lower_commit_index(self) -> None:
        """Leave the disk of `slow` as commit fe358ae did: both steps are above the commit index."""
        disk = self.world.disks[self.slow]
        log = WriteAheadLog.open(disk.files, disk.options)
        state = replace(log.groups[GID].hard_state, commit=self.commit_before)
        request = log.append([hard_state_item(GID, state)])
        disk.write(request)
        request.file.sync()
        log.close()
        self.world.checks.formatted(self.slow)


@pytest.mark.parametrize("old_disk", [False, True], ids=["own disk", "disk of fe358ae"])
def test_the_voters_of_before_a_change_elect_no_leader(old_disk: bool) -> None:
    cluster = Replacement()
    world = cluster.world
    if old_disk:
        cluster.lower_commit_index()
    world.start(cluster.slow)
    world.start(cluster.old)
    world.tick(60)
    assert not world.leader(GID)
    world.start(cluster.leader)
    world.start(NEW)
    assert cluster.ask("GET key") == b"$3\r\nnew\r\n"


def test_a_group_is_recovered_from_a_disk_of_fe358ae_with_all_that_it_proves_committed() -> None:
    """Steps of moves above the commit index are left out of a recovered log."""
    cluster = Replacement()
    world = cluster.world
    cluster.lower_commit_index()
    world.start(cluster.slow)
    raft = world.nodes[cluster.slow].replicas[GID].raft
    assert raft.commit == raft.last_index - 1
    world.start(cluster.old)
    world.tick(100)
    for gid in (0, GID):
        assert world.admin(cluster.slow, "RECOVER", str(gid), "ACCEPT-DATA-LOSS").startswith(b"$")
        world.until(lambda gid=gid: world.leader(gid) == cluster.slow)
    assert cluster.ask("GET other") == b"$1\r\n2\r\n"
