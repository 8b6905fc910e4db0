"""What needs a replica's rows in the store gets its turn, although every entry is staged."""

from collections.abc import Callable

import pytest

from eraft import limits
from eraft._impl import hashing
from eraft.metaserver.operations import Move
from tests.sim.opening import opened
from tests.sim.world import World

ROWS = 40
TURN_US = 3_000


class Load:
    """Clients that always have another write in the log of a group, behind the staged one."""

    def __init__(self, world: World, gid: int = 1) -> None:
        self.world = world
        self.leader = world.leader(gid)
        self.shard = world.nodes[self.leader].replicas[gid]
        tags = (b"%d" % number for number in range(99))
        self.tags = [tag for tag in tags if world.table.owner(hashing.bucket_of(tag)) == gid]
        """Hash tags of the group. The load has the first."""
        self._write = "MSET" + "".join(f" {{{int(self.tags[0])}}}{it} v" for it in range(ROWS))
        self._clients = [world.connect(self.leader) for _ in range(3)]
        self._sent = [0] * len(self._clients)
        self._turns = 0
        world.conditions.turn_us = (TURN_US, TURN_US)
        self.until(lambda: sum(self._sent) > 2 * len(self._clients), entries=9)

    def until(self, condition: Callable[[], object], entries: int) -> None:
        """Go on until the condition holds, which may take so many entries."""
        last = self.shard.applied + entries
        while not condition():
            assert self.shard.applied <= last
            self._turns += 1
            number = self._turns % len(self._clients)
            if self._clients[number].received.count(b"\r\n") == self._sent[number]:
                self._clients[number].send(self._write)
                self._sent[number] += 1
            self.world.run_for(2 * TURN_US)


@pytest.fixture(autouse=True)
def small_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "STAGED_ROWS", ROWS)
    monkeypatch.setattr(limits, "WRITE_BEHIND_ROWS", ROWS)
    monkeypatch.setattr(limits, "SLICE_ROWS", 2)
    monkeypatch.setattr(limits, "APPLY_SLICE_BYTES", 1)


def test_every_flush_releases_the_log() -> None:
    load = Load(opened(nodes=1))
    flushed: list[None] = []
    for _ in range(3):
        load.until(lambda: load.shard.rows.staging, entries=1)
        flushed.clear()
        with load.world.acting(1) as node:
            node.flushing.call_flushed(lambda: flushed.append(None))
        load.until(lambda: flushed, entries=1)
        assert (node.log.groups[1].released or 0) >= load.shard.applied - 2


def test_a_backup_begins_at_the_first_attempt() -> None:
    load = Load(opened(nodes=1))
    admin = load.world.send_admin(1, "COPY", 1)
    load.until(lambda: admin.replies.output, entries=5)
    assert b'"index"' in admin.replies.take()
    with load.world.acting(1):
        admin.receive(b"COPY\r\n")
    load.until(lambda: admin.replies.output, entries=5)
    assert admin.replies.take().count(b"SET") == ROWS


def test_a_move_ends() -> None:
    load = Load(opened(groups=2, nodes=1))
    bucket = hashing.bucket_of(load.tags[1])
    with load.world.acting(1) as node:
        node.meta.request(Move(2, ((bucket, bucket),)), lambda answer: None)
    load.until(lambda: load.world.table.owner(bucket) == 2, entries=200)


def test_a_frozen_bucket_is_served_again_before_its_commands_are_refused() -> None:
    load = Load(opened(groups=2, nodes=1, seed=2))
    bucket = hashing.bucket_of(load.tags[1])
    with load.world.acting(1) as node:
        node.meta.request(Move(2, ((bucket, bucket),)), lambda answer: None)
    load.until(lambda: node.mover.ended, entries=200)
    assert node.mover.ended[0]["frozen_ms"] < 1000 * limits.HOLD_NO_LEADER_S


def test_a_snapshot_begins_when_the_staged_write_ends() -> None:
    load = Load(opened(nodes=2, replicas=1))
    sending = load.world.nodes[1].sending
    load.world.send_admin(1, "META", "REPLICAS", 1, "ADD", 2)
    load.until(lambda: sending.waiting or sending.progress, entries=30)
    load.until(lambda: sending.progress, entries=1)
