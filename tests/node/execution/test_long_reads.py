"""A long read that waits for others begins at a later moment than that of its admission."""

import pytest

from eraft import limits
from eraft._impl import resp
from tests.shardkv.types.trees import make_tiny
from tests.sim.conversation import Conversation, encoded
from tests.sim.world import World

MEMBERS = [b"%d" % number for number in range(1000, 1300)]


def test_it_sees_no_part_of_a_transaction(
    world: World, client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_tiny(monkeypatch)
    client.ask(encoded(b"SADD", b"{k}set", *MEMBERS), encoded(b"RPUSH", b"{k}list", *MEMBERS))
    for name in ("APPLY_WORK_BYTES", "READ_WORK_BYTES"):
        monkeypatch.setattr(limits, name, 10 * limits.ELEMENT_WORK_BYTES)
    monkeypatch.setattr(limits, "LONG_READS", 1)
    world.conditions.turn_us = (5000, 5000)
    node = world.nodes[world.leader(1)]
    first, second = (world.connect(world.leader(1)) for _ in range(2))
    for reader in (first, second):
        reader.send("LRANGE {k}list 0 -1")
    world.until(lambda: bool(node.turn.jobs))
    stores = ["SUNIONSTORE {k}copy {k}set"] * 2
    client.send("MULTI", "LPUSH {k}list part", *stores, "LPOP {k}list", "EXEC")
    world.until(lambda: bool(first.received))
    assert node.replicas[1].rows.torn
    world.until(lambda: bool(second.received))
    assert second.received == resp.encode([MEMBERS], 0, 1, 2)
