"""When a job is lost or comes twice: the cells of the table in docs/guarantees/jobs.md."""

import pytest

from eraft import limits
from eraft._impl import frames, resp
from eraft.errors import ProtocolError
from eraft.node.tickets import ticket_frames
from eraft.node.tickets.ticket_frames import Notice
from eraft.shardkv.tickets import calls
from eraft.shardkv.tickets.messages import Head
from tests.node.relay.fronts import (
    OK,
    answer,
    deliver,
    intercept,
    leader_of,
    move,
    release,
    replies,
    shard_of,
)
from tests.node.tickets.workers import (
    FRONT,
    JOB,
    NULL,
    PRODUCER,
    counts,
    mute,
    pass_time,
    until_returned,
    worker,
)

pytestmark = pytest.mark.slow

MODES = ("blocking", "all", "never")


def deafen(world):
    """Lose what the leader tells fronts from now on."""
    return intercept(world, leader_of(world), frames.TICKETED)


def queue(ask, key="q"):
    return ask(f"LRANGE {key} 0 -1")


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("fault", ["death", "move", "stop"])
def test_a_change_of_leader_neither_loses_nor_doubles(world, ask, mode, fault):
    ask(f"CONFIG SET redeliver {mode}")
    workers, leader = [worker(world) for _ in range(3)], leader_of(world)
    deafen(world)
    ask("RPUSH q a")
    if fault == "move":
        move(world)
        release(world, leader)
    else:
        (world.crash if fault == "death" else world.stop)(leader)
    ask("RPUSH q b c")
    assert [answer(world, it) for it in workers] == [
        replies([b"q", it]) for it in (b"a", b"b", b"c")
    ]
    until_returned(world)
    assert queue(ask) == replies([])


@pytest.mark.ci
@pytest.mark.parametrize("mode", MODES)
def test_a_job_survives_a_front_that_dies_before_it_has_the_reply(world, ask, mode):
    ask(f"CONFIG SET redeliver {mode}")
    lost = worker(world)
    deafen(world)
    ask("RPUSH q a b")
    world.crash(FRONT)
    until_returned(world)
    assert (lost.received, queue(ask)) == (b"", replies([b"a", b"b"]))
    assert b"returned_elements:1\r" in answer(world, world.connect(leader_of(world)), "INFO")


@pytest.mark.ci
@pytest.mark.parametrize("mode", MODES)
def test_a_front_that_dies_before_its_receipt_doubles_a_job_unless_never(world, ask, mode):
    ask(f"CONFIG SET redeliver {mode}")
    client = worker(world)
    mute(world)
    ask("RPUSH q a")
    world.crash(FRONT)
    until_returned(world)
    assert (client.received, queue(ask)) == (b"" if mode == "never" else JOB, replies([b"a"]))


@pytest.mark.ci
def test_a_job_returns_if_the_front_dies_while_its_worker_prepares_it(world, ask):
    client = worker(world)
    ask("RPUSH q a")
    client.ask("HSET unacked a 1")
    pass_time(world, limits.TICKET_GRACE_S - 0.1)
    world.crash(FRONT)
    until_returned(world)
    assert (client.received[: len(JOB)], queue(ask)) == (JOB, replies([b"a"]))


@pytest.mark.parametrize("end", ["time", "pop", "pop in another database", "hang-up"])
def test_a_job_does_not_come_twice_behind_its_grace(world, ask, end):
    client = worker(world)
    ask("RPUSH q a")
    if end == "time":
        pass_time(world, limits.TICKET_GRACE_S)
    elif end == "hang-up":
        client.hang_up()
    else:
        client.ask(*["SELECT 1"] * (end != "pop"), "BLPOP other 0")
    pass_time(world, 0.1)
    world.crash(FRONT)
    until_returned(world)
    assert queue(ask) == replies([])


def test_a_job_is_confirmed_at_once_if_the_next_pop_came_with_its_own(world, ask):
    ask("RPUSH q a")
    client = world.connect(FRONT)
    client.ask("BLPOP q 0", "BLPOP q 0")
    pass_time(world, 0.1)
    assert (client.received, counts(world)) == (JOB, (1, 0))


def test_a_node_that_stops_serves_a_worker_within_its_grace_but_no_further_pop(world, ask):
    client, other, idle = worker(world), world.connect(FRONT), worker(world, "BLPOP idle 0")
    ask("RPUSH q a b")
    with world.acting(FRONT):
        world.nodes[FRONT].leave()
    pass_time(world, 0.2)
    assert idle.closed
    assert not world.nodes[FRONT].refuses_connections
    assert answer(world, other, "HSET unacked a 1") == replies(1)
    client.ask("BLPOP q 0")
    world.until(lambda: world.nodes[FRONT].left and other.closed)
    assert world.nodes[FRONT].refuses_connections
    assert (client.received, counts(world), queue(ask)) == (JOB, (0, 0), replies([b"b"]))


def test_a_client_that_is_unblocked_takes_no_job_that_was_on_its_way(world, ask):
    client = worker(world)
    deafen(world)
    ask("RPUSH q a")
    release(world, leader_of(world))
    assert world.connect(FRONT).ask(f"CLIENT UNBLOCK {client.client.session.id}") == replies(1)
    until_returned(world)
    assert (client.received, queue(ask)) == (NULL, replies([b"a"]))


def test_a_read_of_a_group_that_is_unblocked_keeps_what_was_on_its_way(world, ask):
    ask("XGROUP CREATE s g 0 MKSTREAM")
    client = worker(world, "XREADGROUP GROUP g c NOACK BLOCK 0 STREAMS s >")
    deafen(world)
    ask("XADD s 1-1 f v")
    release(world, leader_of(world))
    world.connect(FRONT).ask(f"CLIENT UNBLOCK {client.client.session.id}")
    assert b"1-1" in answer(world, client)


def test_with_never_a_front_that_dies_behind_its_receipt_loses_a_job(world, ask):
    ask("CONFIG SET redeliver never")
    client, told = worker(world), deafen(world)
    ask("RPUSH q a")
    deliver(world, leader_of(world), frames.TICKETED, *told[0])
    world.crash(FRONT)
    assert (client.received, counts(world), queue(ask)) == (b"", (0, 0), replies([]))


@pytest.mark.ci
def test_with_never_a_job_that_was_returned_meanwhile_is_not_sent(world, ask):
    ask("CONFIG SET redeliver never")
    first, second = worker(world), worker(world, node_id=PRODUCER)
    mute(world)
    ask("RPUSH q a")
    assert answer(world, second) == JOB
    release(world, FRONT)
    world.until(lambda: counts(world) == (1, 0))
    assert not first.received


def test_with_never_the_eviction_of_waiters_loses_no_job(world, ask):
    ask("CONFIG SET redeliver never")
    first, _ = worker(world), worker(world)
    receipts = mute(world)
    ask("RPUSH q a")
    world.until(lambda: counts(world) == (0, 1))
    release(world, FRONT)
    deliver(world, FRONT, frames.TICKETS, *receipts[0])
    assert answer(world, first) == JOB


@pytest.mark.ci
def test_with_never_a_popped_job_outlasts_the_timeout_until_its_receipt_is_answered(world, ask):
    """An error would lose the job, because the leader may have deleted its ticket."""
    ask("CONFIG SET redeliver never")
    client, told = worker(world, "BLPOP q 1"), deafen(world)
    ask("RPUSH q a")
    deliver(world, leader_of(world), frames.TICKETED, *told[0])
    pass_time(world, 1 + 2 * limits.HOLD_LONGEST_S)
    assert (client.received, counts(world), queue(ask)) == (b"", (0, 0), replies([]))
    release(world, leader_of(world))
    assert answer(world, client) == JOB


@pytest.mark.ci
def test_with_never_a_return_behind_the_receipt_loses_no_job(world, ask):
    ask("CONFIG SET redeliver never")
    first, _, told = worker(world), worker(world), deafen(world)
    ask("RPUSH q a")
    deliver(world, leader_of(world), frames.TICKETED, *told[0])
    ask("RPUSH q b")
    until_returned(world)
    release(world, leader_of(world))
    assert answer(world, first) == JOB


@pytest.mark.parametrize("mode", MODES)
def test_only_all_keeps_the_job_of_a_plain_pop(world, ask, mode):
    ask(f"CONFIG SET redeliver {mode}", "RPUSH q a")
    for kind in (frames.TICKETED, frames.RELAYED):
        intercept(world, leader_of(world), kind)
    assert not worker(world, "LPOP q").received
    world.crash(FRONT)
    release(world, leader_of(world))
    until_returned(world)
    assert queue(ask) == replies([b"a"] if mode == "all" else [])


@pytest.mark.parametrize("mode", MODES)
def test_a_job_goes_to_the_next_worker_if_its_own_hangs_up(world, ask, mode):
    ask(f"CONFIG SET redeliver {mode}")
    first, second = worker(world), worker(world)
    first.client.has_eof = lambda: True
    ask("RPUSH q a")
    assert (first.received, answer(world, second)) == (b"", JOB)


@pytest.mark.ci
@pytest.mark.parametrize("mode", MODES)
def test_a_front_that_was_frozen_sends_no_job_that_another_worker_has_got(world, ask, mode):
    ask(f"CONFIG SET redeliver {mode}")
    frozen, second = worker(world), worker(world, node_id=PRODUCER)
    world.paused.add(FRONT)
    ask("RPUSH q a")
    assert answer(world, second) == JOB
    world.paused.clear()
    world.until(lambda: counts(world) == (1, 0))
    ask("RPUSH q b")
    assert answer(world, frozen) == replies([b"q", b"b"])


def test_a_reply_that_never_reaches_the_kernel_is_not_confirmed(world, ask):
    client = worker(world)
    client.take = lambda: None
    ask("RPUSH q a")
    pass_time(world, 1)
    client.hang_up()
    until_returned(world)
    assert queue(ask) == replies([b"a"])


@pytest.mark.ci
@pytest.mark.parametrize("mode", ["blocking", "never"])
def test_a_front_that_was_frozen_does_not_repeat_a_rotation(world, ask, mode):
    ask(f"CONFIG SET redeliver {mode}")
    frozen = worker(world, "BRPOPLPUSH q q 0")
    world.paused.add(FRONT)
    ask("RPUSH q a b c")
    pass_time(world, limits.EVICT_FILLED_S + 1)
    world.paused.clear()
    assert (answer(world, frozen), queue(ask)) == (replies(b"c"), replies([b"c", b"a", b"b"]))


@pytest.mark.ci
def test_with_never_a_move_whose_receipt_came_late_has_an_unknown_outcome(world, ask):
    ask("CONFIG SET redeliver never")
    client = worker(world, "BRPOPLPUSH q q 0")
    mute(world)
    ask("RPUSH q a b c")
    pass_time(world, limits.EVICT_FILLED_S + 1)
    release(world, FRONT)
    assert answer(world, client).startswith(b"-TIMEOUT")
    assert queue(ask) == replies([b"c", b"a", b"b"])


@pytest.mark.ci
def test_a_leader_that_was_frozen_sends_its_own_client_no_returned_job(world, ask):
    leader = leader_of(world)
    frozen, second = worker(world, node_id=leader), worker(world, node_id=PRODUCER)
    world.connect(leader).send("RPUSH q a")
    while not world.nodes[leader].journal.flight:
        world.run_one()
    world.paused.add(leader)
    assert answer(world, second) == JOB
    world.paused.clear()
    world.until(lambda: counts(world) == (1, 0) or bool(frozen.closed))
    assert not frozen.received


def test_a_worker_that_has_idled_at_its_leader_needs_no_further_entry(world, ask):
    client = worker(world, node_id=leader_of(world))
    pass_time(world, limits.TICKET_LEASE_S + 1)
    mute(world, client.node_id)
    ask("RPUSH q a")
    assert client.received == JOB


@pytest.mark.ci
def test_no_element_returns_before_the_lease_has_run_out(world, ask):
    worker(world)
    deafen(world)
    ask("RPUSH q a")
    pass_time(world, limits.TICKET_LEASE_S + limits.TICKET_HEARTBEAT_S)
    assert counts(world) == (0, 1)
    until_returned(world)  # though the front repeats its message


def test_the_time_in_which_a_leader_is_frozen_does_not_count(world, ask):
    client = worker(world)
    deafen(world)
    ask("RPUSH q a")
    release(world, leader := leader_of(world))
    world.paused.update(world.ids)
    pass_time(world, 2 * limits.EVICT_FILLED_S)
    world.paused.intersection_update([FRONT])
    pass_time(world, 2)
    assert counts(world) == (0, 1)
    world.paused.clear()
    assert answer(world, client) == JOB
    assert not world.nodes[leader].service.context.count_tickets().returned


def test_a_silent_front_gets_no_more_jobs_and_then_asks_again_in_order(world, ask):
    workers = [worker(world) for _ in range(2)]
    mute(world)
    pass_time(world, limits.EVICT_WAITING_S + 1)
    assert counts(world) == (0, 0)
    release(world, FRONT)
    world.until(lambda: counts(world) == (2, 0))
    ask("RPUSH q a b")
    assert [it.received for it in workers] == [JOB, replies([b"q", b"b"])]


def test_a_dead_front_gets_no_job_at_all(world, ask):
    worker(world)
    world.crash(FRONT)
    world.tick()
    assert ask("RPUSH q a", "LLEN q") == replies(1, 1)


def test_a_node_returns_the_jobs_of_its_last_start_with_its_first_message(world, ask):
    worker(world)
    deafen(world)
    ask("RPUSH q a")
    world.crash(FRONT)
    release(world, leader_of(world))
    world.start(FRONT)
    pass_time(world, 1)
    client = worker(world)
    pass_time(world, 1)
    assert client.received == JOB


def test_a_node_returns_the_jobs_of_its_last_start_though_its_only_worker_has_left(world, ask):
    shard = shard_of(world)
    front = min({*shard.members.voter_nodes} - {leader_of(world)})
    worker(world, node_id=front)
    deafen(world)
    ask("RPUSH q a")
    world.crash(front)
    release(world, leader_of(world))
    world.start(front)
    pass_time(world, 1)
    with world.acting(front) as node:  # within one turn
        client = world.connect(front).client
        client.receive(b"BLPOP q 0\r\n")
        node.disconnect(client)
    shard.raft.transfer_leadership(node.replicas[shard.gid].replica_id)
    world.nodes[shard.host.node_id].turn.touch(shard)
    world.until(lambda: leader_of(world) == front)
    until_returned(world)
    assert queue(ask) == replies([b"a"])


@pytest.mark.parametrize("fault", ["death", "move"])
def test_the_waiters_of_all_fronts_keep_their_order_at_a_new_leader(world, ask, fault):
    workers = [worker(world, node_id=it) for it in world.others(leader_of(world))[::-1]]
    if fault == "move":
        move(world)
    else:
        world.crash(leader_of(world))
    ask("SET k v")
    world.tick(3)
    assert counts(world) == (len(workers), 0)
    for number, client in enumerate(workers):
        ask(f"RPUSH q {number}")
        assert answer(world, client) == replies([b"q", b"%d" % number])


def test_the_pop_of_a_lost_message_takes_nothing_for_a_client_that_has_hung_up(world, ask):
    ask("RPUSH q a")
    lost = mute(world)
    worker(world).hang_up()
    world.settle()
    assert lost
    release(world, FRONT)
    world.until(lambda: world.nodes[FRONT].service.tickets.is_settled)
    assert ask("RPUSH q b") == replies(2)


def test_relayed_waits_time_out(ask):
    assert ask("BLPOP a 0.1", "XREAD BLOCK 50 STREAMS s $") == 2 * NULL


def test_a_timeout_gets_the_job_of_a_filled_ticket(world, ask):
    client = worker(world, "BLPOP q 0.1")
    deafen(world)
    ask("RPUSH q a")
    release(world, leader_of(world))
    pass_time(world, 0.2)
    assert client.received == JOB


def test_null_does_not_come_from_a_ticket_that_was_evicted(world, ask):
    client = worker(world, f"BLPOP q {limits.EVICT_WAITING_S + 0.8}")
    heartbeats = mute(world)
    world.until(lambda: counts(world) == (0, 0))
    ask("RPUSH q a")
    world.until(lambda: world.nodes[FRONT].turn.now_s > client.client.session.blocked.deadline_s)
    release(world, FRONT)
    deliver(world, FRONT, frames.TICKETS, *heartbeats[0])
    assert answer(world, client) == JOB


@pytest.mark.parametrize(
    ("command", "error"),
    [("BLPOP q 0.1", b"-CLUSTERDOWN"), ("XREADGROUP GROUP g c BLOCK 100 STREAMS s >", b"-TIMEOUT")],
)
def test_without_a_leader_a_timeout_is_an_error(world, ask, command, error):
    ask("XGROUP CREATE s g 0 MKSTREAM")
    client = worker(world, command)
    deafen(world)
    ask("RPUSH q a")
    assert answer(world, client).startswith(error)
    release(world, leader_of(world))
    until_returned(world)
    assert queue(ask) == replies([b"a"])


def test_a_pop_waits_for_a_leader_however_long_others_have_waited(world):
    worker(world)
    mute(world)
    pass_time(world, limits.TICKET_HEARTBEAT_S + limits.HOLD_LONGEST_S)
    client = worker(world, "BLPOP q 0.1")
    pass_time(world, 1)
    release(world, FRONT)
    assert answer(world, client) == NULL


def test_a_node_stops_only_when_the_leader_knows_what_it_has_sent(world, ask):
    client, node = worker(world), world.nodes[FRONT]
    mute(world)
    ask("RPUSH q a")
    with world.acting(FRONT):
        node.leave()
    pass_time(world, 1)
    assert (client.received, node.left) == (JOB, False)
    release(world, FRONT)
    world.until(lambda: node.left)
    assert (counts(world), queue(ask)) == ((0, 0), replies([]))


def test_a_leader_forgets_the_deliveries_that_are_confirmed(world, ask):
    worker(world)
    ask("RPUSH q a")
    pass_time(world, limits.TICKET_GRACE_S + 0.2)
    led = world.nodes[leader_of(world)].service.ticket_server._led
    assert not led[shard_of(world).gid].deliveries._due


def test_a_receipt_shares_its_entry_with_the_next_pop(world, ask):
    ask("RPUSH q a")
    client, before = worker(world), shard_of(world).entries.last_index
    client.ask("BLPOP q 0")
    world.run_for(10_000)
    assert (counts(world), shard_of(world).entries.last_index) == ((1, 0), before + 1)


def test_scripts_of_a_batch_see_that_waiters_are_served_between_them(world, ask):
    mover, client = worker(world, "BLMOVE s q LEFT LEFT 0"), worker(world)
    push = "EVAL \"redis.call('RPUSH', 's', 'a', 'b') return redis.call('LLEN', 's')\" 0"
    pop = "EVAL \"return {redis.call('LPOP', 'q'), redis.call('LPOP', 's')}\" 0"
    assert ask(push, pop, "EXISTS s q") == replies(2, [None, b"b"], 0)
    assert (mover.received, client.received) == (replies(b"a"), JOB)


def test_a_script_waits_for_the_next_entry_behind_one_that_serves_many(world, ask, monkeypatch):
    monkeypatch.setattr("eraft.shardkv.write_set.SERVED_TICKETS", 2)
    workers = [worker(world) for _ in range(4)]
    push = "EVAL \"return redis.call('RPUSH', 'q', 'a', 'a', 'a', 'a', 'b')\" 0"
    assert ask(push, "EVAL \"return redis.call('LPOP', 'q')\" 0") == replies(5, b"b")
    assert [it.received for it in workers] == [JOB] * 4


def test_many_workers_take_several_messages_and_time_out(world, monkeypatch):
    monkeypatch.setattr("eraft.node.tickets.bucket_session.MESSAGE_KEYS", 16)
    monkeypatch.setattr("eraft.node.tickets.bucket_session.MESSAGE_SERIALS", 3)
    workers = [world.connect(FRONT) for _ in range(20)]
    for client in workers:
        client.send("BLPOP q 0.001")
    pass_time(world, 0.2)
    assert ([it.received for it in workers], counts(world)) == ([NULL] * 20, (0, 0))


@pytest.mark.parametrize("spare_bytes", [40, 41])
def test_a_read_needs_room_for_the_ids_that_replace_its_dollars(
    world, ask, monkeypatch, spare_bytes
):
    ask(f"XADD s {2**64 - 1}-{2**64 - 2} f v")
    call = calls.encode(b"{db0}", [b"XREAD", b"BLOCK", b"1", b"STREAMS", b"{db0}s", b"$"])
    monkeypatch.setattr(limits, "TICKET_CALL_BYTES", len(call) + spare_bytes)
    reply = answer(world, world.connect(leader_of(world)), "XREAD BLOCK 1 STREAMS s $")
    assert reply == NULL if spare_bytes == 41 else b"can have at most" in reply


def test_plain_pops_with_tickets_have_their_usual_replies(world, ask):
    commands = ["RPUSH l a b c d", "ZADD z 1 a 2 b 3 c", "SADD s a", "LPOP l", "RPOP l 2", "LPOP z"]
    commands += ["LMPOP 2 x l LEFT", "LPOP l", "LPOP l 1", "ZPOPMIN z", "ZMPOP 1 z MAX COUNT 5"]
    commands += ["ZPOPMAX z", "SPOP s", "SPOP s 2", "MULTI", "LPOP l", "EXEC"]
    usual = ask(*commands)
    assert ask("CONFIG SET redeliver all", *commands) == OK + usual


def test_the_setting_counts_for_all_nodes_and_refuses_other_values(world, ask):
    assert ask("CONFIG GET redeliver") == replies([b"redeliver", b"blocking"])
    assert ask("CONFIG SET redeliver NEVER notify-keyspace-events EA") == OK
    assert b"redeliver:never\r" in answer(world, world.connect(FRONT), "INFO clients")
    assert b"blocking, all, never" in ask("CONFIG SET redeliver twice")


@pytest.mark.parametrize(
    ("node", "call"),
    [
        (PRODUCER, [b"BLPOP", b"{db0}q", b"0"]),
        (FRONT, [b"BLPOP", b"{db1}q", b"0"]),
        (FRONT, [b"BLPOP", b"{db0}q", b"x"]),
        (FRONT, [b"DEL", b"{db0}q"]),
    ],
)
def test_a_message_that_no_front_can_have_made_ends_the_connection(world, node, call):
    head = Head(world.bucket_of(b"q"), node, 1, 1, 0)
    message = ticket_frames.command(head, [(1, calls.encode(b"{db0}", call))], (), (), ())
    with pytest.raises(ProtocolError):
        deliver(
            world,
            FRONT,
            frames.TICKETS,
            leader_of(world),
            resp.encode_command(message),
        )


@pytest.mark.parametrize("data", [b"\0", bytes(8) + b"\7" + bytes(4), bytes(12) + b"\1"])
def test_malformed_outcomes_end_the_connection(world, data):
    worker(world)
    head = Head(world.bucket_of(b"q"), FRONT, world.nodes[FRONT].relays.start.number, 1, 0)
    with pytest.raises(ProtocolError):
        deliver(world, 1, frames.TICKETED, FRONT, bytes([Notice.OUTCOMES]) + head.encode() + data)
