"""Buckets that move between the two groups of a lesson, while a client writes and leaders stop."""

from itertools import pairwise

import pytest

from eraft.learn import LESSONS, ShardWorld, play

pytestmark = pytest.mark.slow


SERVED = ("owned", "exporting")


def texts(world):
    return [event["text"] for event in world.recording.trace()["events"]]


def owners(world):
    """Return which groups serve the bucket of x, after each change."""
    found, facts = [], {}
    for frame in world.recording.trace()["frames"]:
        facts |= frame
        index = facts["buckets"].index(facts["home"])
        states = [group["states"][index] for group in facts["groups"]]
        found.append([gid for gid, state in enumerate(states, 1) if state in SERVED])
    return found


def answered(world):
    return sorted(int(text[2:]) for node in world.nodes.values() for text in node.answered)


def ended(world):
    """Return the writes for which no client waits any longer."""
    return {text for node in world.nodes.values() for text in node.answered + node.unanswered}


def values(world, gid):
    return {int(node.x or 0) for node in world.nodes.values() if node.gid == gid}


class Writer:
    """A client that writes 1, 2, 3 and so on: the next one when it knows all about the last."""

    def __init__(self, world):
        self.world = world
        self.last = 0
        self.moved = False

    def advance(self):
        if not self.last or f"x={self.last}" in ended(self.world):
            self.last += 1
            self.world.write(next(it.id for it in self.world.nodes.values() if it.raft))

    def until(self, done):
        while not done():
            self.advance()
            self.world.wait(10)
            if not self.moved and self.world.state(2) == "owned":
                self.moved = True  # just now, so it has taken no write yet
                assert max(values(self.world, 2)) >= answered(self.world)[-1]


@pytest.mark.parametrize("seed", range(1, 5))
@pytest.mark.parametrize("stopped", [0, 1, 2])
@pytest.mark.parametrize(
    ("gid", "state"), [(2, "importing"), (1, "exporting"), (1, "frozen"), (2, "owned")]
)
def test_a_leader_that_stops_loses_no_write_and_no_bucket(gid, state, stopped, seed):
    world = ShardWorld(3, seed, leader=1)
    writer = Writer(world)
    writer.until(lambda: answered(world))
    world.move(2)
    writer.until(lambda: world.state(gid) == state)
    if stopped:
        leader = world.leader(stopped)
        world.stop(leader)
    writer.until(lambda: (world.state(1), world.state(2)) == ("gone", "owned"))
    if stopped:
        world.start(leader)
    before = len(answered(world))
    writer.until(lambda: len(answered(world)) > before + 2)
    world.wait(300)
    assert values(world, 1) == {0}
    assert len(values(world, 2)) == 1
    assert answered(world)[-1] <= max(values(world, 2)) <= writer.last
    assert all(len(groups) < 2 for groups in owners(world))


def test_buckets_the_last_change_follows_while_nobody_serves_it():
    world = play(LESSONS["buckets"])
    assert [before for before, now in pairwise(owners(world)) if before != now] == [[1], []]
    assert owners(world)[-1] == [2]
    assert answered(world) == [1, 2, 3]
    assert [node.x for node in world.nodes.values()] == ["", "", "", "3", "3", "3"]
    assert "Node 1 lets the client that wants to write x=3 wait" in " ".join(texts(world))
