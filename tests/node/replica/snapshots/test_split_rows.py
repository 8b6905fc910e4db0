"""Rows of a program that are too large for a chunk reach the member that replaces another."""

import random

import pytest

from eraft import features, limits
from eraft.node.placement.member_setup import MemberGoal, MemberSetup
from eraft.storage.snapshots import generations
from eraft.types import PROTOCOL
from tests.node.hosted_groups import GID, Answers, replica
from tests.sim.world import World

pytestmark = pytest.mark.slow

PAYLOAD = random.Random(1).randbytes(1001)
TIMES = 2500
NAMES = (b"a", b"b")


class Repeating:
    """Makes large rows of a small payload."""

    def __init__(self, gid, rows):
        pass

    def apply(self, rows, index, term, payload, replies):
        for name in NAMES:
            rows.put(name, name + payload * TIMES)
        if replies is not None:
            replies.append(index)


def set_up(world, node_id, goal):
    node = world.nodes[node_id]
    node.setup = MemberSetup(goal, node.address, node.turn, node.meta)
    return node.setup


@pytest.fixture
def world(monkeypatch):
    """A cluster with the rows. It has lost node 3, and node 4 is to replace that."""
    monkeypatch.setattr(limits, "SNAPSHOT_CHUNK_LIMIT_BYTES", limits.MIB)
    world, answers = World(3, state_machine=Repeating), Answers()
    setups = [set_up(world, node_id, MemberGoal(1)) for node_id in world.ids]
    world.until(lambda: all(it.done for it in setups) and world.ready(GID))
    with world.acting(world.leader(GID)):
        replica(world, world.leader(GID)).request(PAYLOAD, answers.take, answers.take)
    world.until(lambda: bool(answers.found))
    world.crash(3)
    assert world.add({it: f"10.0.0.{it}:7000" for it in world.nodes}) == 4
    return world


def replace_member(world):
    setup = set_up(world, 4, MemberGoal(1, replaces=3))
    world.until(lambda: setup.done, ticks=2000)
    node = world.nodes[4]
    assert all(replica(world, 4).rows.get(it) == it + PAYLOAD * TIMES for it in NAMES)
    world.until(lambda: len(generations(node.store)) == len(node.replicas))


def test_a_new_member_gets_them_although_the_cluster_has_an_old_version(world):
    replace_member(world)
    assert world.table.protocol < features.SPLIT_ROWS
    assert not world.nodes[4].counters["snapshot_chunks_refused"]


@pytest.mark.parametrize("side", ["receiver", "sender"])
def test_a_crash_in_the_middle_of_a_row_only_delays_that(world, side):
    set_up(world, 4, MemberGoal(1, replaces=3))
    incoming = world.nodes[4].receiving._incoming
    world.until(lambda: GID in incoming and incoming[GID].sink.cursor.offset > 0, ticks=2000)
    victim = 4 if side == "receiver" else incoming[GID].node_id
    world.crash(victim)
    world.start(victim)
    replace_member(world)


def test_a_member_of_an_earlier_release_gets_no_part(world, monkeypatch, caplog):
    set_up(world, 4, MemberGoal(1, replaces=3))
    incoming = world.nodes[4].receiving._incoming
    with monkeypatch.context() as patch:
        patch.setattr(features, "SPLIT_ROWS", PROTOCOL + 1)
        world.until(lambda: "a row is too large for node 4: upgrade it" in caplog.text)
        world.tick(2)
        assert not any(it.sink.cursor.offset for it in incoming.values())
    replace_member(world)
