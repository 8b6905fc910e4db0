"""Relayed writes take effect exactly once, and a leader's death is only a slow reply."""

import pytest

from eraft import databases, limits
from eraft._impl import frames
from eraft.node.disk.flushing import Flushing
from eraft.node.relay.relay_frames import (
    WRITES,
    Answer,
    decode_answer,
    encode_answer,
    encode_request,
)
from tests.node.clients.steering import propose
from tests.node.relay.fronts import (
    FRONT,
    OK,
    answer,
    deliver,
    gid_of,
    intercept,
    leader_of,
    move,
    release,
    replies,
    shard_of,
)
from tests.sim.conversation import encoded
from tests.sim.opening import opened

pytestmark = pytest.mark.slow


INCREMENTS = [
    ["INCR n"],
    ["MULTI", "INCR n", "EXEC"],
    ["EVAL \"return redis.call('INCR', 'n')\" 0"],
]
OUTAGE_TICKS = round(limits.HOLD_LONGEST_S / limits.TICK_S) + 2


@pytest.mark.parametrize("commands", INCREMENTS)
@pytest.mark.parametrize("fault", ["death", "move", "silence"])
def test_a_batch_whose_answer_is_lost_is_not_executed_again(world, ask, commands, fault):
    ask("INCR n")
    leader, client = leader_of(world), world.connect(FRONT)
    lost = intercept(world, leader, frames.RELAYED)
    client.ask(*commands)
    assert lost
    if fault == "move":
        move(world)
    release(world, leader)
    if fault == "death":
        world.crash(leader)
    assert answer(world, client, "GET n").endswith(replies(2, b"2"))


def test_a_batch_that_has_timed_out_cannot_come_behind_a_later_one(world, ask):
    late = intercept(world, FRONT, frames.RELAY)
    assert ask("SET k old") == b"-TIMEOUT outcome unknown\r\n"
    release(world, FRONT)
    assert ask("GET k", "SET k new") == replies(None) + OK
    dead = leader_of(world)
    world.crash(dead)
    assert ask("GET k") == replies(b"new")
    deliver(world, FRONT, frames.RELAY, leader_of(world), late[0][1])
    assert ask("GET k") == replies(b"new")


def test_a_command_that_never_left_is_known_to_have_no_effect(world, ask):
    intercept(world, FRONT, frames.RELAY)
    world.connect(FRONT).ask("SET first 1")
    assert ask("SET k v").startswith(b"-CLUSTERDOWN")
    release(world, FRONT)
    assert ask("SET other 1", "EXISTS k first") == OK + replies(0)


def test_a_front_that_starts_again_with_an_earlier_clock_is_heard(world, ask):
    for _ in range(3):
        ask("INCR n")
    world.crash(FRONT)
    world.wall_offset_ms[FRONT] = -3_600_000
    world.start(FRONT)
    world.tick(30)
    assert answer(world, world.connect(FRONT), "INCR n") == replies(4)


def test_a_pop_outlasts_an_outage_and_loses_nothing(world, ask):
    ask("RPUSH l a")
    waiter = world.connect(FRONT)
    intercept(world, leader_of(world), frames.RELAYED)
    waiter.send("BLPOP l 1")
    world.tick(OUTAGE_TICKS)
    release(world, leader_of(world))
    assert answer(world, waiter) == replies([b"l", b"a"])


def test_full_disks_refuse_writes_and_no_reads(world, ask):
    for node_id in world.ids:
        with world.acting(node_id) as node:
            node.on_free_disk(0)
    assert ask("SET k v").startswith(b"-MISCONF")
    assert ask("GET k") == replies(None)


@pytest.mark.parametrize("changes", [["SET ww 1"], ["SET w 1", "DEL w"], ["SET w 1", "FLUSHDB"]])
@pytest.mark.parametrize("fault", ["death", "export", "move"])
def test_only_a_change_of_an_absent_key_fails_its_transaction(
    world, ask, fault, changes, monkeypatch
):
    ask("SET k v")
    source, target = shard_of(world), 3 - gid_of(world)
    importer = world.nodes[world.leader(target)].replicas[target].state_machine
    if fault != "move":
        ask("WATCH w")
    if fault != "death":
        handlers = world.inbounds[source.host.node_id]._handlers
        pull = handlers[frames.MOVE_PULL]

        def is_copied():
            return any(it.copied for it in importer.imports.values())

        monkeypatch.setattr(limits, "MOVE_FREEZE_BYTES", -1)
        monkeypatch.setitem(handlers, frames.MOVE_PULL, lambda *it: is_copied() or pull(*it))
        world.meta(1, "MOVE", str(target), str(databases.BUCKET_OF[0]))
        world.until(is_copied)
    if fault == "move":
        ask("WATCH w")
    answer(world, world.connect(1), *changes)
    if fault == "death":
        world.crash(source.host.node_id)
    elif fault == "move":
        monkeypatch.undo()
        world.until(lambda: gid_of(world) == target)
    expected = replies([1]) if len(changes) == 1 else b"*-1\r\n"
    assert ask("MULTI", "INCR n", "EXEC").endswith(expected)


def test_a_later_watch_hides_no_change_of_an_absent_key_from_a_new_leader(world, ask):
    ask("SET k v", "WATCH early")
    answer(world, world.connect(1), "SET early 1", "DEL early")
    ask("WATCH late")
    world.crash(leader_of(world))
    assert ask("MULTI", "INCR n", "EXEC").endswith(b"*-1\r\n")


def test_a_write_that_took_effect_is_not_refused_for_its_second_attempt(world, ask):
    ask("INCR n")
    leader, client = leader_of(world), world.connect(FRONT)
    answers = intercept(world, leader, frames.RELAYED)
    client.ask("INCR n")
    world.until(lambda: len(answers) == 2)
    attempt = decode_answer(answers[1][1])[0]
    assert attempt[-1] == 2
    deliver(
        world, leader, frames.RELAYED, FRONT, encode_answer(attempt, Answer.REFUSED, b"MISCONF")
    )
    release(world, leader)
    assert answer(world, client) == replies(2)


def test_no_write_leaves_a_front_before_its_start_is_durable(world, monkeypatch):
    world.crash(FRONT)
    monkeypatch.setattr(Flushing, "call_flushed", lambda *_: None)
    world.start(FRONT)
    world.tick(30)
    assert answer(world, world.connect(FRONT), "GET n") == replies(None)
    assert answer(world, world.connect(FRONT), "INCR n").startswith(b"-CLUSTERDOWN")


def test_a_queued_write_of_a_client_that_has_hung_up_takes_effect(world, ask):
    ask("RPUSH l a")
    intercept(world, FRONT, frames.RELAY)
    for command in ("BLPOP l 0", "SET k v"):  # the withdrawn pop begins a carryover
        client = world.connect(FRONT)
        client.ask(command)
        client.hang_up()
        world.settle()
    release(world, FRONT)
    assert ask("GETDEL k") == replies(b"v")


@pytest.mark.ci
def test_each_client_hears_of_an_outage_though_others_fill_the_batch(world):
    intercept(world, FRONT, frames.RELAY)
    clients = [world.connect(FRONT) for _ in range(6)]
    for client in clients:
        client.ask(*["SET k v"] * (limits.RELAY_BATCH_BYTES // limits.RELAY_COMMAND_BYTES))
    world.tick(2 * OUTAGE_TICKS + 2)
    assert all(it.received.startswith((b"-TIMEOUT", b"-CLUSTERDOWN")) for it in clients)


def test_a_batch_behind_a_freeze_goes_back_to_its_front_at_once():
    world = opened(mode="standalone")
    world.tick(4)
    answers = intercept(world, leader_of(world), frames.RELAYED)
    body = encode_request((WRITES, 0, 1, 1, 1), 0, encoded(b"INCR", b"{db0}n"), [])
    propose(world, "_EXPORT 99 2 0 16383", "_FREEZE 99")
    deliver(world, world.others(leader_of(world))[0], frames.RELAY, leader_of(world), body)
    assert [decode_answer(it)[1] for _, it in answers] == [Answer.AGAIN]
