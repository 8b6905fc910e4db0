"""A pop that has to wait anyway shares its entry with a push that follows at once."""

import pytest

from eraft.node.shards.proposing import UNHURRIED_S
from tests.node.relay.fronts import leader_of, shard_of
from tests.node.tickets.workers import FRONT, JOB, PRODUCER, counts, standalone


@pytest.fixture
def world():
    return standalone()


def test_a_pop_and_its_push_are_one_entry(world):
    worker, entries = world.connect(FRONT), shard_of(world).entries
    before = entries.last_index
    worker.ask("BLPOP q 0")
    world.connect(PRODUCER).ask("RPUSH q a")
    assert (worker.received, entries.last_index) == (JOB, before + 1)


def test_without_a_push_it_is_logged_a_moment_later(world):
    world.connect(FRONT).ask("BLPOP q 0")
    assert counts(world) == (0, 0)
    world.run_for(round(UNHURRIED_S * 1e6) + 1)
    assert counts(world) == (1, 0)


def test_a_pop_that_gets_something_does_not_linger(world):
    world.connect(PRODUCER).ask("RPUSH q a")
    assert world.connect(FRONT).ask("BLPOP q 0") == JOB


def test_rows_of_a_partly_applied_entry_are_not_looked_at(world):
    worker, rows = world.connect(leader_of(world)), shard_of(world).rows
    world.connect(PRODUCER).send("MULTI", *["SPOP s", "SADD s a"] * 1000, "RPUSH q a", "EXEC")
    while not rows.torn:
        world.step()
    assert worker.ask("BLPOP q 0") == JOB
