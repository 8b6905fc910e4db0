"""While reads are slow, the rows of a script's declared keys are prefetched."""

import pytest

from tests.node.disk.cold_store import KEYS, ColdStore, cold, waits
from tests.sim.conversation import encoded

SCRIPT = encoded(b"EVAL", b"return redis.call('INCR', KEYS[2])", b"2", *KEYS[:2])


def test_the_leader_does_not_wait_for_the_rows_of_a_script() -> None:
    world, client = cold()
    assert client.ask(SCRIPT * 2) == b":2\r\n:3\r\n"
    assert waits(world) == [0, 0, 0]


@pytest.mark.parametrize("read_us", [1_000, 9_000_000])
def test_a_script_runs_although_its_rows_stay_cold(
    read_us: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    world, client = cold()
    monkeypatch.setattr(ColdStore, "cached", {})
    world.conditions.read_us = (read_us, read_us)
    client.send(encoded(b"EVAL", b"return redis.call('STRLEN', KEYS[1])", b"1", KEYS[0]))
    world.tick(2)
    assert client.received == b":1\r\n"


def test_a_script_is_not_late_because_its_client_reads_late() -> None:
    world, client = cold()
    turn = world.nodes[client.node_id].turn
    client.ask(SCRIPT.replace(b"{k}", b"{j}"))  # a new script would wait to be compiled
    client.send(SCRIPT)
    client.client.output_full = True
    late_s = turn.now_s + turn.hold_s
    world.until(lambda: turn.now_s > late_s)
    client.client.output_full = False
    with world.acting(client.node_id):
        client.client.resume()
    world.settle()
    assert client.received == b":1\r\n:2\r\n"
