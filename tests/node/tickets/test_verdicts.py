"""A job is confirmed only if its worker has got it, and could go on."""

from dataclasses import replace

import pytest

from eraft import limits
from eraft._impl import frames
from eraft.node.relay.relay_frames import WRITES
from eraft.node.tickets.ticket_frames import Notice
from tests.node.relay.fronts import (
    answer,
    gid_of,
    intercept,
    leader_of,
    move,
    replies,
    shard_of,
)
from tests.node.tickets.schedulers import set_redeliver
from tests.node.tickets.workers import (
    FRONT,
    JOB,
    PRODUCER,
    Socket,
    counts,
    pass_time,
    until_returned,
    worker,
)
from tests.sim.opening import opened

pytestmark = pytest.mark.slow

WORKER_TIMEOUT_S = 5.0
LENGTHS_S = (0.5, 1, 1.6, 2, 2.6, 3, 3.4, 3.7, 4, 4.5, 5.1, 6, 8, 9.5, 10.5, 14, 30)
RETURNED, CONFIRMED = replies([b"a"]), replies([])


def cut_off(world, front):
    world.isolate(front)


def freeze(world, front):
    world.paused.add(front)


def lose_majority(world, front):
    for node_id in world.others(front):
        world.isolate(node_id)


def freeze_majority(world, front):
    world.paused.update(world.others(front))


def heal(world):
    world.paused.clear()
    world.heal()


def queue_in_the_end(world):
    """Return the queue once its ticket is gone."""
    gid = world.table.owner(world.bucket_of(b"q"))

    def is_settled():
        leader = world.leader(gid)
        tickets = world.nodes[leader].replicas[gid].state_machine.tickets if leader else None
        return world.ready(gid) and tickets.count() == (0, 0)

    world.tick(10)
    world.until(is_settled)
    return answer(world, world.connect(world.leader(gid)), "LRANGE q 0 -1")


def take_job(world, front):
    """Return the connection with which a worker has just popped a job."""
    assert answer(world, world.connect(front), "RPUSH q a") == replies(1)
    client = world.connect(front)
    client.ask("BLPOP q 0")
    world.until(lambda: client.received == JOB)
    return client


def is_noted(world, front, fault, length_s):
    """Begin a fault before a worker's note. Return whether that succeeds within its timeout."""
    other, began_us = world.connect(front), world.now_us
    fault(world, front)
    world.later(0, front, other.send, "HSET {q}unacked a 1")
    pass_time(world, min(length_s, WORKER_TIMEOUT_S))
    if length_s < WORKER_TIMEOUT_S:
        heal(world)
        world.until(lambda: other.received or world.now_us - began_us >= WORKER_TIMEOUT_S * 1e6)
    received = other.received
    pass_time(world, max(length_s - WORKER_TIMEOUT_S, 0))
    heal(world)
    return received.startswith((b":1", b"-MOVED"))


def cases():
    """Yield all kinds of faults with all lengths. A few of them run with each `make test`."""
    for mode, patience_s in (("standalone", 0), ("standalone", 60), ("cluster", 0)):
        for fault in (cut_off, freeze, lose_majority, freeze_majority):
            for length_s in LENGTHS_S:
                marks = () if length_s in (2, 6) else pytest.mark.system
                yield pytest.param(mode, patience_s, fault, length_s, marks=marks)


@pytest.mark.parametrize(("mode", "patience_s", "fault", "length_s"), [*cases()])
def test_a_job_returns_if_its_worker_is_turned_away(mode, patience_s, fault, length_s):
    world = opened(mode=mode)
    world.tick(4)
    front = world.leader(world.table.owner(world.bucket_of(b"q")))
    node = world.nodes[front]
    node.options = replace(node.options, patience_s=patience_s)
    take_job(world, front)
    was_noted = is_noted(world, front, fault, length_s)
    queue = queue_in_the_end(world)
    assert was_noted or queue == RETURNED
    assert queue == CONFIRMED or length_s > 2 or mode == "cluster"


@pytest.mark.parametrize("end", ["time", "pop", "hang-up"])
def test_a_front_that_was_frozen_confirms_no_job(world, end):
    client = take_job(world, FRONT)
    freeze(world, FRONT)
    if end == "pop":
        world.later(0, FRONT, client.send, "BLPOP other 0.1")
    elif end == "hang-up":
        client.hang_up()
    pass_time(world, WORKER_TIMEOUT_S)
    heal(world)
    assert queue_in_the_end(world) == RETURNED


@pytest.mark.parametrize("mode", ["standalone", "cluster"])
@pytest.mark.parametrize(("length_ms", "queue"), [(1000, CONFIRMED), (7000, RETURNED)])
def test_a_job_returns_if_a_pause_outlasts_the_timeout_of_its_worker(mode, length_ms, queue):
    world = opened(mode=mode)
    world.tick(4)
    front = world.leader(world.table.owner(world.bucket_of(b"q")))
    take_job(world, front)
    answer(world, world.connect(front), f"CLIENT PAUSE {length_ms} WRITE")
    pass_time(world, length_ms / 1000)
    assert queue_in_the_end(world) == queue


@pytest.mark.parametrize("mode", ["standalone", "cluster"])
def test_a_node_that_stops_and_still_leads_hands_out_no_further_job(mode):
    world = opened(nodes=1, mode=mode)
    world.tick(4)
    answer(world, world.connect(1), "RPUSH q a")
    client = world.connect(1)
    with world.acting(1) as node:
        node.leave()
    client.send("BLPOP q 0")
    pass_time(world, 1)
    assert (client.received, len(node.service.tickets.graces)) == (b"", 0)


def test_a_job_returns_if_only_the_commands_of_its_worker_are_lost(world):
    client = take_job(world, FRONT)
    intercept(world, FRONT, frames.RELAY)
    assert b"-TIMEOUT" in answer(world, client, "HSET unacked a 1")
    assert queue_in_the_end(world) == RETURNED


def test_the_next_pop_does_not_confirm_a_job_behind_an_error(world, ask):
    client, other = worker(world), world.connect(FRONT)
    intercept(world, FRONT, frames.RELAY)
    other.ask("SET k v")
    pass_time(world, limits.HOLD_LONGEST_S - 0.2)
    ask("RPUSH q a")
    world.until(lambda: other.received)
    client.ask("BLPOP other 0.1")
    assert queue_in_the_end(world) == RETURNED


def test_a_job_returns_if_its_worker_is_dismissed(world):
    client = take_job(world, FRONT)
    world.nodes[FRONT].availability.lost = [3 - gid_of(world)]
    with world.acting(FRONT) as node:
        node.service.dismiss_clients()
    assert client.closed
    assert queue_in_the_end(world) == RETURNED


def test_errors_of_another_database_return_no_job(world, ask):
    client, poller = worker(world), world.connect(FRONT)
    intercept(world, FRONT, frames.RELAY)
    poller.ask("SELECT 1", "SET k v")
    pass_time(world, limits.HOLD_LONGEST_S - 0.2)
    ask("RPUSH q a")
    world.until(lambda: b"-TIMEOUT" in poller.received)
    assert (client.received, counts(world)) == (JOB, (0, 1))
    assert queue_in_the_end(world) == CONFIRMED


def test_in_cluster_mode_errors_return_no_job_of_a_healthy_group():
    world = opened()
    front = world.leader(world.table.owner(world.bucket_of(b"q")))
    take_job(world, front)
    poller = world.connect(front)
    for _ in range(15):
        assert poller.ask("EVAL \"return {err='CLUSTERDOWN x'}\" 1 q").startswith(b"-CLUSTERDOWN")
        world.tick()
    assert queue_in_the_end(world) == CONFIRMED


@pytest.mark.parametrize("after_s", [0, 0.45])
@pytest.mark.parametrize("change", ["death", "freeze", "move", "stop of the front"])
def test_elections_moves_and_restarts_return_no_job(world, change, after_s):
    client, leader = take_job(world, FRONT), leader_of(world)
    pass_time(world, after_s)
    if change == "death":
        world.crash(leader)
    elif change == "freeze":
        freeze(world, leader)
    elif change == "move":
        move(world)
    else:
        with world.acting(FRONT) as node:
            node.leave()
    assert answer(world, client, "HSET unacked a 1") == JOB + replies(1)
    world.until(lambda: world.nodes[FRONT].service.tickets.is_settled)
    assert counts(world) == (0, 0)
    assert answer(world, world.connect(PRODUCER), "LRANGE q 0 -1") == CONFIRMED


@pytest.mark.parametrize(("hangs_up", "queue"), [(False, CONFIRMED), (True, RETURNED)])
def test_a_long_command_returns_a_job_only_if_its_worker_gives_up(world, hangs_up, queue):
    client, shard = take_job(world, FRONT), shard_of(world)
    channel = world.nodes[leader_of(world)].relays.channel
    send = channel.send

    def send_only_busy(node_id, kind, body):
        if kind != frames.TICKETED or body[0] == Notice.BUSY:
            send(node_id, kind, body)

    channel.send = send_only_busy
    for _ in range(round(WORKER_TIMEOUT_S / 0.5)):
        shard.extend_deadlines()
        pass_time(world, 0.5)
    if hangs_up:
        client.hang_up()
    del channel.send
    assert queue_in_the_end(world) == queue


@pytest.mark.parametrize(("command", "entries"), [("BLPOP q 0", 2), ("LPOP none", 1)])
def test_a_verdict_costs_one_entry_and_only_for_an_element(world, ask, command, entries):
    ask("CONFIG SET redeliver all", "RPUSH q a")
    assert worker(world, command).received
    before = shard_of(world).entries.last_index
    until_returned(world)
    assert shard_of(world).entries.last_index == before + entries


def silent_worker(world, ask):
    client = worker(world)
    socket = client.client.session.socket = Socket()
    ask("RPUSH q a")
    return client, socket


def test_a_job_returns_from_a_silent_machine_and_delays_no_other(world, ask):
    _, socket = silent_worker(world, ask)
    worker(world)
    ask("RPUSH q b")
    pass_time(world, 1)
    assert counts(world) == (0, 1)
    pass_time(world, limits.TICKET_UNACKNOWLEDGED_S - 1)
    assert not socket.is_reset
    assert (queue_in_the_end(world), socket.is_reset) == (RETURNED, True)


def pipelining_worker(world, ask):
    """Return a worker to which three jobs of 100 bytes are on their way, and which pops again."""
    client = worker(world)
    client.ask(*["BLPOP q 0"] * 3)
    socket = client.client.session.socket = Socket(0)
    for count, job in enumerate("abc", 1):
        socket.written_bytes += 100
        ask(f"RPUSH q {job}")
        world.until(lambda count=count: counts(world) == (1, count))
    return client, socket


@pytest.mark.parametrize("arrived", range(4))
@pytest.mark.parametrize("end", ["hang-up", "silence"])
def test_pipelined_pops_confirm_only_the_jobs_that_have_arrived(world, ask, arrived, end):
    client, socket = pipelining_worker(world, ask)
    socket.acknowledged_bytes = 100 * arrived + 99
    graces = world.nodes[FRONT].service.tickets.graces
    assert graces.awaits_acknowledgement(client.client.session.id) == (arrived < 3)
    if end == "silence":
        pass_time(world, limits.TICKET_UNACKNOWLEDGED_S - 1)
        assert counts(world) == (1, 3 - arrived)
        pass_time(world, 2)
        assert socket.is_reset == (arrived < 3)
    client.hang_up()
    until_returned(world)
    assert (ask("SORT q ALPHA"), len(graces)) == (replies([b"a", b"b", b"c"][arrived:]), 0)


def test_a_socket_stays_for_a_job_that_an_empty_pop_has_followed(world, ask):
    set_redeliver(world, ask, "all")
    client, _ = silent_worker(world, ask)
    client.ask("LPOP q")
    world.until(lambda: client.received == JOB + replies(None))
    graces = world.nodes[FRONT].service.tickets.graces
    assert graces.awaits_acknowledgement(client.client.session.id)


def test_a_slow_reader_keeps_the_jobs_of_its_pipeline(world, ask):
    _, socket = pipelining_worker(world, ask)
    for _ in range(3):
        pass_time(world, 0.6 * limits.TICKET_UNACKNOWLEDGED_S)
        socket.acknowledged_bytes += 100
    world.until(lambda: counts(world) == (1, 0))
    assert (ask("LLEN q"), socket.is_reset) == (replies(0), False)


def test_a_slow_worker_keeps_its_job_and_has_a_whole_grace(world, ask):
    _, socket = silent_worker(world, ask)
    for acknowledged_bytes in (50, 100):
        pass_time(world, 0.6 * limits.TICKET_UNACKNOWLEDGED_S)
        socket.acknowledged_bytes = acknowledged_bytes
    pass_time(world, limits.TICKET_GRACE_S)
    assert counts(world) == (0, 1)
    assert (queue_in_the_end(world), socket.is_reset) == (CONFIRMED, False)


@pytest.mark.parametrize("end", ["hang-up", "stop"])
def test_an_unacknowledged_job_returns_at_once_when_its_connection_ends(world, ask, end):
    client, _ = silent_worker(world, ask)
    if end == "hang-up":
        client.hang_up()
    else:
        with world.acting(FRONT) as node:
            node.leave()
    pass_time(world, limits.TICKET_GRACE_S + 0.2)
    assert world.nodes[FRONT].service.tickets.is_settled
    assert ask("LRANGE q 0 -1") == RETURNED


@pytest.mark.parametrize(("length_s", "queue"), [(2, CONFIRMED), (WORKER_TIMEOUT_S, RETURNED)])
def test_a_note_that_finds_no_room_in_a_batch_is_awaited(world, length_s, queue):
    client, service = take_job(world, FRONT), world.nodes[FRONT].service
    service.relays.on_batch_drained = bool  # as if others took the room each time
    service.relays.queue(0, WRITES).batch.charge(limits.RELAY_BATCH_BYTES)
    client.ask("HSET unacked a 1")
    with world.acting(FRONT):
        service.relays.queue(0, WRITES).batch.take(0)
    pass_time(world, length_s)
    with world.acting(FRONT):
        service.waiting.on_batch_drained()
    world.until(lambda: client.received.endswith(b":1\r\n"))
    assert queue_in_the_end(world) == queue


@pytest.mark.parametrize(("length_s", "queue"), [(2, CONFIRMED), (WORKER_TIMEOUT_S, RETURNED)])
def test_a_note_in_the_carryover_is_awaited_while_other_batches_pass(world, length_s, queue):
    client, relays = take_job(world, FRONT), world.nodes[FRONT].relays
    other, is_stalled = world.connect(FRONT), relays.is_stalled
    relays.is_stalled = lambda replies: replies is client.client.replies
    relays.queue(0, WRITES).withdraw(None)  # so that the next batch passes the carryover
    client.ask("HSET unacked a 1")
    for _ in range(round(length_s / 0.1)):
        other.send("SET k v")
        pass_time(world, 0.1)
    relays.is_stalled = is_stalled
    other.send("SET k v")
    world.until(lambda: client.received.endswith(b":1\r\n"))
    assert queue_in_the_end(world) == queue


def test_a_client_that_has_left_without_room_in_a_batch_is_not_awaited(world):
    take_job(world, FRONT)
    other, batch = world.connect(FRONT), world.nodes[FRONT].relays.queue(0, WRITES).batch
    world.nodes[FRONT].relays.on_batch_drained = bool  # as if others took the room each time
    batch.charge(limits.RELAY_BATCH_BYTES)
    other.ask("SET k v")
    with world.acting(FRONT):
        world.nodes[FRONT].disconnect(other.client)
        batch.take(0)
    assert queue_in_the_end(world) == CONFIRMED
