"""XREADGROUP with BLOCK and CLAIM, to which time alone can give an entry."""

import pytest

from tests.node.tickets.workers import NULL, counts, pass_time, worker

CLAIM = "XREADGROUP GROUP g {} BLOCK {} CLAIM 2000 STREAMS s >"


@pytest.fixture(autouse=True)
def pending(ask):
    ask("XADD s 1-1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g dead STREAMS s >")


@pytest.mark.ci
@pytest.mark.parametrize("count", [1, 3])
def test_one_of_the_blocked_workers_takes_over_an_idle_entry(world, count):
    workers = []
    for number in range(count):
        workers.append(worker(world, CLAIM.format(number, 0)))
        world.tick(3)
    assert not any(it.received for it in workers)
    pass_time(world, 3.2)
    assert sum(b"1-1" in it.received for it in workers) == 1


@pytest.mark.slow
def test_an_entry_that_is_idle_already_comes_at_once(world):
    pass_time(world, 2.5)
    client = worker(world, CLAIM.format("w", 0))
    world.tick(2)
    assert b"1-1" in client.received


@pytest.mark.slow
def test_a_claim_times_out_and_takes_new_entries(world, ask):
    assert ask(CLAIM.format("w", 1200)) == NULL
    client = worker(world, "XREADGROUP GROUP g w BLOCK 0 CLAIM 60000 STREAMS s >")
    ask("XADD s 2-1 f v")
    world.until(lambda: b"2-1" in client.received)
    assert b"1-1" not in client.received


def test_no_write_serves_a_claim(world, ask):
    """Replicas differ in the writes after which they look at the tickets that wait."""
    ask("XCLAIM s g dead 0 1-1 IDLE 1700")
    client = worker(world, CLAIM.format("w", 0))
    pass_time(world, 0.4)
    ask("EXPIRE s 3600", "XGROUP CREATE s other 0")
    assert counts(world) == (1, 0)
    assert not client.received
