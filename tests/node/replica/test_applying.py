"""Application of entries that take several turns."""

import pytest

from eraft import limits
from tests.shardkv.group import encode
from tests.sim.opening import opened


def test_the_rows_can_be_written_between_two_long_entries(monkeypatch: pytest.MonkeyPatch) -> None:
    world = opened(nodes=1)
    monkeypatch.setattr(limits, "APPLY_WORK_BYTES", 10 * limits.ELEMENT_WORK_BYTES)
    members = [b"%d" % number for number in range(1024)]
    with world.acting(1) as node:
        replica = node.replicas[1]
        payloads = [encode(replica.clock_ms, [b"SADD", key, *members]) for key in (b"a", b"b")]
        first, last = [replica.propose(payload, []) for payload in payloads]
        node.turn.touch(replica)
    while not replica.rows.partial:
        world.step()
    between_turns = set()
    while replica.applied < last:
        node.drain()
        node.apply()
        between_turns.add((replica.applied, replica.rows.partial))
    assert {(first, False), (first, True)} <= between_turns


def test_the_turn_that_begins_a_staged_write_applies_no_entry(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = opened(nodes=1)
    client, replica = world.connect(1), world.nodes[1].replicas[1]
    client.ask("MSET {k}a 1 {k}b 2")
    before = replica.applied
    monkeypatch.setattr(limits, "STAGED_ROWS", 2)
    monkeypatch.setattr(limits, "WRITE_BEHIND_ROWS", 2)
    client.send("SET k 3")
    while replica.rows.staging is None:
        world.step()
    assert replica.applied == before < replica.entries.last_index
