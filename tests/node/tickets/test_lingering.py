"""Pops linger, so that they share an entry with each other and with pushes."""

import pytest

from eraft import limits
from eraft.node.relay.linger import GAP_S, GATHER_S, LINGER_S, PROMPT_S
from eraft.node.shards.proposing import UNHURRIED_S
from tests.node.relay.fronts import answer, leader_of, replies, shard_of
from tests.node.tickets.workers import (
    FRONT,
    JOB,
    PRODUCER,
    counts,
    let_tickets_be_logged,
    standalone,
    worker,
)
from tests.sim.conversation import encoded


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


def prompt(world, count, think_s=0.0):
    """Return workers that wait for their second job, and have been busy for so long before."""
    workers = [worker(world) for _ in range(count)]
    world.connect(PRODUCER).ask("RPUSH q" + " a" * count)
    world.run_for(round(think_s * 1e6))
    for it in workers:
        it.received = b""
        it.send("BLPOP q 0")
    let_tickets_be_logged(world)
    world.run_for(round(GATHER_S * 1e6))
    assert counts(world) == (count, 0)
    return workers


def busy(world, count):
    """Return workers that have just got a job from a queue with many more, and its producers."""
    workers = prompt(world, count)
    producers = [world.connect(FRONT) for _ in range(count)]
    for producer in producers:
        producer.send("RPUSH q a a a a")
    world.settle()
    assert all(it.received == JOB for it in workers)
    return workers, producers


@pytest.mark.parametrize("are_pops_first", [False, True])
def test_the_pushes_and_pops_of_many_clients_are_one_entry(world, are_pops_first):
    workers, producers = busy(world, 4)
    entries = shard_of(world).entries
    before = entries.last_index
    pops, pushes = [(it, "BLPOP q 0") for it in workers], [(it, "RPUSH q a") for it in producers]
    early, late = (pops, pushes) if are_pops_first else (pushes, pops)
    assert [client.ask(command) for client, command in early[:3]] == [b""] * 3
    for client, command in (early[3], *late):
        client.send(command)
    world.settle()
    assert [it.received for it in workers] == [JOB * 2] * 4
    assert entries.last_index == before + 1


def test_a_few_workers_and_producers_never_wait(world):
    (first, _), _ = busy(world, 2)
    assert first.ask("BLPOP q 0") == JOB


def test_a_pop_lingers_only_for_a_moment(world):
    workers, _ = busy(world, 10)
    assert workers[0].ask("BLPOP q 0") == b""
    world.run_for(round(LINGER_S * 1e6) + 1)
    assert workers[0].received == JOB * 2


def test_deliveries_that_keep_coming_do_not_prolong_the_linger(world):
    prompt(world, 40)
    producer, client = world.connect(PRODUCER), world.connect(FRONT)
    producer.ask("RPUSH q" + " a" * 10)
    assert client.ask("INCR n") == b""
    for _ in range(3):
        world.run_for(round(0.4e6 * LINGER_S))
        producer.ask("RPUSH q" + " a" * 10)
    assert client.received == replies(1)


def test_a_single_client_does_not_wait_for_workers_whose_jobs_take_long(world):
    prompt(world, 10, think_s=2 * PROMPT_S)
    client = world.connect(FRONT)
    assert client.ask("RPUSH q" + " a" * 10) == replies(10)
    client.received = b""
    assert client.ask("INCR n") == replies(1)


@pytest.mark.parametrize(("count", "end_s"), [(3, 3 * GAP_S), (70, GATHER_S)])
def test_a_late_batch_gathers_input_while_that_keeps_coming(world, count, end_s):
    clients = [world.connect(FRONT) for _ in range(100)]
    for client in clients:
        client.send("INCR n")
    world.settle()
    world.run_for(round(2e6 * LINGER_S))
    began_us, answered_us = world.now_us, []
    clients[0].on_data = lambda: answered_us.append(world.now_us)
    for client in clients[:count]:
        client.ask("INCR n")
        world.run_for(round(GAP_S * 1e6) - 1)
    world.run_for(round(GAP_S * 1e6))
    assert answered_us[0] - began_us == pytest.approx(end_s * 1e6, abs=5)


def test_jobs_that_wait_for_their_confirmation_do_not_delay_it(world):
    assert answer(world, world.connect(PRODUCER), "CONFIG SET redeliver never") == b"+OK\r\n"
    workers = [worker(world) for _ in range(10)]
    world.connect(PRODUCER).ask("RPUSH q" + " a" * 10)
    assert [it.received for it in workers] == [JOB] * 10


def test_a_single_client_does_not_wait_for_those_of_long_ago(world):
    workers, _ = busy(world, 10)
    world.run_for(round(GATHER_S * 1e6) + 1)
    assert workers[0].ask("BLPOP q 0") == JOB


def test_a_batch_leaves_with_the_client_that_completes_its_share(world):
    clients = [world.connect(FRONT) for _ in range(10)]
    for client in clients:
        client.send("INCR n")
    world.settle()
    assert [client.ask("INCR n") for client in clients[:6]] == [*[b""] * 5, replies(16)]


def test_large_jobs_for_one_front_do_not_wait_for_a_repetition(world):
    job = bytes(limits.PEER_BULK_BYTES // 3)
    workers = [worker(world) for _ in range(2)]
    world.connect(PRODUCER).ask(encoded(b"RPUSH", b"q", job, job))
    world.tick(2)
    assert [it.received == replies([b"q", job]) for it in workers] == [True] * 2
