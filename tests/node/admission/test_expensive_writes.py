"""Writes that are much work, and have an entry for a few of them at a time."""

import pytest

from eraft import limits
from eraft._impl import hashing
from eraft.shardkv.ownership import Run, State
from tests.sim.opening import opened

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("write", ["SETRANGE k 9999 x", "BITOP NOT k k"])
def test_a_move_waits_for_all_expensive_writes_that_came_before_it(
    monkeypatch: pytest.MonkeyPatch, write: str
) -> None:
    monkeypatch.setattr(limits, "CHEAP_WRITE_BYTES", 50)
    monkeypatch.setattr(limits, "EXPENSIVE_WRITE_BYTES", 100)
    world = opened()
    world.conditions.only_slow_path = frozenset(world.ids)  # the writes wait for a turn
    assert world.connect(world.leader(1)).ask(f"SET k {'x' * 100}") == b"+OK\r\n"
    replica = world.nodes[world.leader(1)].replicas[1]
    bucket = hashing.bucket_of(b"k")
    for _ in range(3):  # an entry for each
        world.connect(world.leader(1)).send(write)
    with world.acting(world.leader(1)):
        replica.state_machine.ownership.set(Run(bucket, bucket, State.FROZEN, 9, 2))
        replica.on_applied()
    waiting = []
    while replica.expensive.outdated:
        waiting.append(len(replica.expensive.waiting))
        assert replica.has_outdated_writes
        world.run_one()
    assert {*waiting} == {3, 2, 1}
    world.until(lambda: not replica.has_outdated_writes)


def test_expensive_writes_on_two_keys_take_their_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "CHEAP_WRITE_BYTES", 50)
    world = opened()
    commands = ["SET {k}a " + "x" * 100, "BITOP NOT k {k}a", "RENAME k {k}b", "COPY {k}b {k}c"]
    replies = world.connect(world.leader(1)).ask(*commands, "BITCOUNT {k}c", "OBJECT ENCODING {k}c")
    assert replies == b"+OK\r\n:100\r\n+OK\r\n:1\r\n:400\r\n$3\r\nraw\r\n"
