"""Clients that share batches and entries neither starve each other, nor get each other's errors."""

import hashlib

import pytest

from eraft import IMPL, limits
from eraft._impl import frames
from tests.node.relay.fronts import (
    FRONT,
    answer,
    gid_of,
    intercept,
    leader_of,
    release,
    replies,
    shard_of,
)
from tests.sim.conversation import encoded
from tests.sim.opening import opened

pytestmark = pytest.mark.slow

MODES = ("cluster", "standalone")
"""The first is the control."""
LONG_SCRIPT = b"for i = 1, 1200 do redis.call('INCRBYFLOAT', KEYS[1], 1) end"


def ticks(time_s):
    return round(time_s / limits.TICK_S)


def single(mode):
    world = opened(nodes=1, mode=mode)
    world.tick(4)
    return world


def begin_scripts(world):
    """Return a client of whose eight long scripts the first is answered."""
    client = world.connect(1)
    client.send(encoded(b"EVAL", LONG_SCRIPT, b"1", b"n") * 8)
    for _ in range(10_000):
        if not client.received:
            world.step()
    return client


def fill_disks(world):
    for node_id in world.ids:
        with world.acting(node_id) as node:
            node.on_free_disk(0)


@pytest.mark.system
@pytest.mark.parametrize("mode", MODES)
def test_a_pipeline_of_long_scripts_lets_other_writes_in(mode):
    world = single(mode)
    begin_scripts(world)
    scripts_before = int(answer(world, world.connect(1), "INCR n")[1:]) // 1200
    assert scripts_before <= 4


@pytest.mark.parametrize("mode", MODES)
def test_client_kill_ends_a_pipeline_of_long_scripts(mode):
    world = single(mode)
    demanding, operator = begin_scripts(world), world.connect(1)
    assert answer(world, operator, f"CLIENT KILL ID {demanding.client.session.id}") == replies(1)
    scripts_run = int(answer(world, operator, "INCR n")[1:]) // 1200
    assert scripts_run <= 4


@pytest.mark.parametrize("mode", MODES)
def test_a_pipeline_of_large_reads_lets_other_reads_in(mode):
    world = single(mode)
    demanding, modest, before_mib = world.connect(1), world.connect(1), []
    answer(world, modest, encoded(b"SET", b"k", bytes(limits.MIB)))
    modest.on_data = lambda: before_mib.append(len(demanding.received) // limits.MIB)
    demanding.send(encoded(b"GET", b"k") * 64)
    answer(world, modest, "GET other")
    assert before_mib[0] <= 24


def test_a_lost_frame_after_a_pause_is_only_a_slow_reply(world, ask):
    ask("CLIENT PAUSE 60000 WRITE")
    client = world.connect(FRONT)
    client.send("INCR n")
    world.tick(ticks(5))
    intercept(world, FRONT, frames.RELAY)  # stands for an election of a second
    ask("CLIENT UNPAUSE")
    world.tick(1)
    release(world, FRONT)
    assert answer(world, client) == replies(1)


@pytest.mark.ci
def test_a_slow_reader_gets_no_errors_for_the_lost_frame_of_another_client(world, ask):
    ask(encoded(b"SET", b"k", bytes(limits.MIB)))
    slow = world.connect(FRONT)
    slow.on_data = lambda: setattr(slow.client, "output_full", True)
    slow.send(30 * encoded(b"GET", b"k"))
    world.tick(ticks(5))
    intercept(world, FRONT, frames.RELAY)
    world.connect(FRONT).ask("GET other")
    release(world, FRONT)
    world.tick(ticks(1.5))
    slow.on_data, slow.client.output_full = None, False
    errors = answer(world, slow).count(b"-CLUSTERDOWN")
    assert not errors


@pytest.mark.ci
def test_a_blocking_read_ends_without_a_majority(world, ask):
    ask("SET k v")
    gid, client = gid_of(world), world.connect(FRONT)
    members = [it for it in world.ids if gid in world.nodes[it].replicas]
    for node_id in sorted(members, key=lambda it: 3 - gid in world.nodes[it].replicas)[:2]:
        world.crash(node_id)
    client.send("XREAD BLOCK 100 STREAMS s 0")
    world.tick(ticks(10))
    assert client.received or client.closed


@pytest.mark.ci
def test_a_pop_that_never_left_ends(world, ask):
    ask("RPUSH l a")
    sent, client = intercept(world, FRONT, frames.RELAY), world.connect(FRONT)
    world.connect(FRONT).ask("SET k v")
    client.send("BLPOP l 1")
    world.tick(ticks(10))
    assert not any(b"BLPOP" in body for _, body in sent)
    assert client.received


@pytest.mark.usefixtures("estimates")
def test_a_script_that_enlarges_a_value_costs_no_other_front_its_replies(world, ask):
    leader = leader_of(world)
    other = next(it for it in world.others(leader) if it != FRONT)
    reader, writer = world.connect(FRONT), world.connect(other)
    kept = {it: intercept(world, it, frames.RELAY) for it in (FRONT, other)}
    reader.ask(encoded(b"INCR", b"n") + 40 * encoded(b"GET", b"k"))
    writer.ask("EVAL \"redis.call('SETRANGE', 'k', 1048576, 'x')\" 0")
    with world.acting(leader):  # both arrive before the next entry
        for front, sent in kept.items():
            release(world, front)
            world.inbounds[leader].take(front, frames.RELAY, sent[0][1])
    lost = answer(world, reader).count(b"-EXECUTED")
    assert not lost


def test_full_disks_are_named_also_after_a_second_attempt(world, ask, monkeypatch):
    fill_disks(world)
    for node in world.nodes.values():
        monkeypatch.setattr(node, "on_free_disk", lambda *_: None)
    intercept(world, FRONT, frames.RELAY)
    world.connect(FRONT).ask("SET first 1")
    release(world, FRONT)
    world.tick(ticks(6))
    assert ask("SET k v").startswith(b"-MISCONF")


@pytest.mark.parametrize("mode", MODES)
def test_full_disks_refuse_no_read_of_a_mixed_pipeline(mode):
    world = single(mode)
    fill_disks(world)
    got = answer(world, world.connect(1), encoded(b"GET", b"k") + encoded(b"INCR", b"k"))
    assert got.startswith(replies(None))


@pytest.mark.skipif(IMPL == "python", reason="it has no compiled handlers")
def test_a_few_scripts_do_not_cut_fast_path_writes_into_many_entries(world, ask):
    ask("SET k v")
    before = shard_of(world).entries.last_index
    ask(20 * (100 * encoded(b"SET", b"k", b"v") + encoded(b"EVAL", b"return 1", b"0")))
    entries = shard_of(world).entries.last_index - before
    assert entries <= 5


def test_eval_in_a_transaction_caches_its_script_for_the_client(ask):
    ask("MULTI", 'EVAL "return 7" 0', "EXEC")
    assert ask(f"EVALSHA {hashlib.sha1(b'return 7').hexdigest()} 0") == replies(7)


@pytest.mark.ci
def test_a_leaders_death_within_a_long_script_is_only_a_slow_reply(world, ask):
    ask("SET k v")
    client = world.connect(FRONT)
    shard_of(world).reserved = True  # as while the long script of any client runs
    client.send("INCR n")
    world.tick(ticks(4.5))
    assert not client.received
    leader = leader_of(world)
    world.isolate(leader)
    first, second = (it for it in world.others(leader) if gid_of(world) in world.nodes[it].replicas)
    world.cut_link(first, second)  # as a split vote
    world.tick(ticks(0.9))
    world.crash(leader)
    world.heal()
    assert answer(world, client) == replies(1)


@pytest.mark.parametrize("mode", MODES)
def test_a_read_of_a_due_key_delays_no_other_read_during_a_long_script(mode):
    world = single(mode)
    first, second = world.connect(1), world.connect(1)
    answer(world, first, "SET due v PX 100")
    world.nodes[1].replicas[1].reserved = True  # as while a long script runs
    world.tick(4)
    first.ask("GET due")
    second.send("GET other")
    world.tick(ticks(2))
    assert second.received == replies(None)


@pytest.mark.system
@pytest.mark.usefixtures("estimates")
def test_pops_behind_a_script_lose_no_element(world, ask):
    element = bytes(limits.MIB)
    for _ in range(40):
        ask(encoded(b"RPUSH", b"staged", element))
    leader = leader_of(world)
    other = next(it for it in world.others(leader) if it != FRONT)
    worker, producer = world.connect(FRONT), world.connect(other)
    kept = {it: intercept(world, it, frames.RELAY) for it in (FRONT, other)}
    worker.ask(40 * encoded(b"LPOP", b"jobs", b"1"))
    producer.ask("EVAL \"redis.call('RENAME', 'staged', 'jobs')\" 0")
    with world.acting(leader):
        for front, sent in kept.items():
            release(world, front)
            world.inbounds[leader].take(front, frames.RELAY, sent[0][1])
    lost = answer(world, worker).count(b"-EXECUTED")
    assert not lost
