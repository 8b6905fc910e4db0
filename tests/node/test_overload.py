"""A group that is slow, but has its majority, makes clients wait: their outcome stays known."""

import pytest

from eraft import limits
from eraft.databases import DATABASES
from eraft.node.shards import script_queue
from tests.node.relay.fronts import OK, answer, leader_of, shard_of
from tests.node.tickets import workers
from tests.sim.conversation import encoded
from tests.sim.opening import opened
from tests.sim.world import TICK_US

pytestmark = pytest.mark.slow


def pass_time(world, seconds):
    world.tick(round(seconds * 1e6 / TICK_US))


@pytest.fixture(params=["cluster", "standalone"])
def world(request):
    world = opened(mode=request.param)
    world.tick(4)
    return world


@pytest.mark.parametrize("where", ["leader", "followers"])
def test_writes_wait_for_stores_that_stall(world, where, monkeypatch):
    monkeypatch.setattr(limits, "WRITE_BEHIND_BYTES", 2000)
    monkeypatch.setattr(limits, "OVERLAY_BYTES", 4000)
    leader = world.leader(1)
    client, write = world.connect(leader), encoded(b"SET", b"k", bytes(5000))
    stores = [world.disks[it].store for it in world.ids if (it == leader) == (where == "leader")]
    for store in stores:
        store.stalls = True
    assert client.ask(write) == OK
    world.tick(4)
    client.ask(write)
    before = client.received
    client.send(write)
    pass_time(world, limits.STORE_STALL_S - 2)
    assert client.received == before
    for store in stores:
        store.stalls = False
    world.until(lambda: client.received == OK * 3)


@pytest.mark.ci
def test_a_write_waits_for_slow_disks_but_not_for_ever(world):
    client = world.connect(world.leader(1))
    assert client.ask("SET k 1") == OK
    world.stalled = set(world.others(client.node_id))
    client.send("SET k 2")
    pass_time(world, limits.OVERLOAD_S)
    assert client.received == OK
    pass_time(world, limits.ANSWER_DEADLINE_S + limits.HOLD_LONGEST_S + 1)
    assert client.received.startswith(OK + b"-TIMEOUT")


def test_later_writes_do_not_hide_that_the_first_one_is_late(world):
    client = world.connect(world.leader(1))
    assert client.ask("SET k 1") == OK
    world.stalled = set(world.others(client.node_id))
    client.send("SET k 2")
    for _ in range(round((limits.ANSWER_DEADLINE_S + limits.HOLD_LONGEST_S) / 0.2)):
        world.connect(client.node_id).send("SET k 3")
        pass_time(world, 0.2)
    assert client.received == OK


@pytest.mark.parametrize("phase", range(0, 10, 3))
def test_a_leader_that_is_cut_off_keeps_its_deadlines(phase):
    world = opened()
    world.tick(phase)
    client = world.connect(world.leader(1))
    world.isolate(client.node_id)
    client.ask("SET k v")
    pass_time(world, limits.ANSWER_DEADLINE_S + 2 * limits.TICK_S)
    assert client.received.startswith(b"-TIMEOUT")


@pytest.mark.ci
def test_the_tickets_of_a_dead_front_are_evicted_meanwhile():
    world = workers.standalone()
    workers.worker(world)
    shard, producer = shard_of(world), world.connect(workers.PRODUCER)
    world.stalled = set(shard.members.nodes.values()) - {leader_of(world)}
    producer.ask("SET k v")
    world.until(lambda: shard.has_extended_deadlines)
    world.crash(workers.FRONT)
    pass_time(world, limits.EVICT_WAITING_S + 1)
    world.stalled.clear()
    world.tick(2)
    assert workers.counts(world) == (0, 0)


@pytest.mark.parametrize(
    "command",
    [
        encoded(b"SET", b"k", bytes(limits.CHEAP_WRITE_BYTES)),
        encoded(b"LRANGE", b"l", b"0", b"-1"),
        encoded(b"EVAL", b"return redis.call('INCR', KEYS[1])", b"1", b"n"),
        encoded(b"EVAL", b"return redis.call('LLEN', KEYS[1])", b"1", b"l"),
    ],
    ids=["expensive", "read", "script", "reading-script"],
)
def test_more_than_a_leader_can_serve_in_time_is_only_slow(command, monkeypatch):
    for name in "EXPENSIVE_WRITE_BYTES", "ENTRY_TARGET_BYTES", "READ_WORK_BYTES":
        monkeypatch.setattr(limits, name, 1)
    monkeypatch.setattr(script_queue, "SCRIPT_WORK_BYTES", limits.ANSWER_WORK_BYTES)
    world = opened(nodes=1)
    world.connect(1).ask("RPUSH l a")
    world.conditions.turn_us = world.conditions.disk_us = 40_000, 40_000
    sent_us = world.now_us
    clients = [world.connect(1) for _ in range(150)]
    for client in clients:
        client.send(command)
    world.until(lambda: all(it.received for it in clients), ticks=2000)
    assert world.now_us - sent_us > 1.5e6 * limits.ANSWER_DEADLINE_S
    assert [it.received for it in clients if it.received.startswith(b"-")] == []


def test_a_write_that_no_follower_can_sync_gets_its_error_although_reads_go_on():
    world = opened()
    leader = world.leader(1)
    writer = world.connect(leader)
    writer.ask("SET k 1")
    writer.received = b""
    world.stalled = set(world.others(leader))
    writer.send("SET k 2")
    for _ in range(round(limits.OVERLOAD_S + 3 * limits.ANSWER_DEADLINE_S)):
        world.connect(leader).send("GET k")
        world.tick(round(1 / limits.TICK_S))
    assert writer.received.startswith(b"-TIMEOUT")


def test_a_new_client_is_served_while_others_keep_the_queue_of_reads_full(monkeypatch):
    monkeypatch.setattr(limits, "READ_WORK_BYTES", 1)
    world = opened(nodes=1)
    world.connect(1).ask("RPUSH l a")
    clients = [world.connect(1) for _ in range(8)]
    for client in clients:
        client.ask("LRANGE l 0 -1")
    world.conditions.turn_us = 1000, 1000
    for client in clients:
        client.send(*["LRANGE l 0 -1"] * 100)
    world.run_for(20_000)
    deferred = world.nodes[1].replicas[1].reads.deferred
    assert deferred.small
    new = world.connect(1)
    new.send("LRANGE l 0 -1")
    world.until(lambda: new.received)
    assert (new.received, bool(deferred.small)) == (b"*1\r\n$1\r\na\r\n", True)


def test_a_busy_leader_that_steps_down_lets_commands_be_late_again():
    world = opened()
    client = world.connect(world.leader(1))
    shard = world.nodes[client.node_id].replicas[1]
    client.ask("SET k 1")
    world.isolate(client.node_id)
    client.send("SET k 2")
    world.until(lambda: shard.is_busy)
    world.until(lambda: not shard.serving)
    assert not shard.is_busy


def test_clients_that_have_given_up_do_not_delay_the_next_new_one(monkeypatch):
    monkeypatch.setattr(limits, "READ_WORK_BYTES", 1)
    world = opened(nodes=1)
    clients = [world.connect(1) for _ in range(8)]
    for client in clients:
        client.ask("LRANGE l 0 -1")
    world.conditions.turn_us = 1000, 1000
    for client in clients:
        client.send(*["LRANGE l 0 -1"] * 100)
    *impatient, new = [world.connect(1) for _ in range(50)]
    for client in *impatient, new:
        client.send("LRANGE l 0 -1")
    world.run_for(20_000)
    for client in impatient:
        client.hang_up()
    world.until(lambda: new.received)
    deferred = world.nodes[1].replicas[1].reads.deferred
    assert deferred.small and not deferred.large


def test_more_batches_than_a_leader_can_serve_in_time_are_only_slow(monkeypatch):
    world = opened(mode="standalone")
    clients = [world.connect(it) for it in world.ids for _ in range(DATABASES)]
    for number, client in enumerate(clients):
        answer(world, client, f"SELECT {number % DATABASES}", "DEL k")
    monkeypatch.setattr(script_queue, "SCRIPT_WORK_BYTES", limits.ANSWER_WORK_BYTES)
    world.conditions.disk_us = 120_000, 120_000
    sent_us = world.now_us
    for client in clients:
        client.send(encoded(b"EVAL", b"return redis.call('INCR', KEYS[1])", b"1", b"n"))
    world.until(lambda: all(it.received for it in clients), ticks=2000)
    assert [it.received for it in clients if it.received.startswith(b"-")] == []
    assert world.now_us - sent_us > 1e6 * limits.HOLD_LONGEST_S
