"""Blocking commands until `eraft upgrade finish`, and across it."""

from functools import cache

import pytest

from eraft import limits
from eraft._impl import frames
from eraft.node.legacy import older_fronts, polling
from tests.node.clients.steering import propose
from tests.node.relay.fronts import OK, answer, deliver, intercept, release, replies
from tests.node.tickets.workers import JOB, NULL, pass_time, worker
from tests.sim.conditions import Conditions
from tests.sim.conversation import encoded
from tests.sim.opening import OPENED_AGO_MS, bootstrapped
from tests.sim.world import World

pytestmark = pytest.mark.slow
only_cluster = pytest.mark.parametrize("world", ["cluster"], indirect=True)
only_standalone = pytest.mark.parametrize("world", ["standalone"], indirect=True)


@cache
def old_disks(mode):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("tests.sim.world.PROTOCOL", 3)
        world = bootstrapped(mode=mode, ago_ms=OPENED_AGO_MS)
        world.tick(10)
    for node_id in world.ids:
        world.stop(node_id)
    return world.disks


@pytest.fixture(params=["cluster", "standalone"])
def world(request):
    """A cluster at version 3, whose nodes all know the next one."""
    disks = {node_id: it.copy(Conditions()) for node_id, it in old_disks(request.param).items()}
    world = World(3, 1, 0, Conditions(), disks)
    world.standalone = request.param == "standalone"
    world.until(lambda: world.ready(0) and world.ready(1))
    world.until(lambda: all(it.protocol > 3 for it in world.table.nodes.values()))
    world.tick(4)
    return world


def front(world):
    return world.others(world.leader(1))[0] if world.standalone else world.leader(1)


@pytest.fixture
def ask(world):
    client = world.connect(world.leader(1))
    return lambda *commands: answer(world, client, *commands)


def waiters(world, *commands):
    return [worker(world, it, front(world)) for it in commands]


@pytest.mark.ci
def test_pollers_are_served_in_order_and_log_nothing_meanwhile(world, ask):
    clients, entries = waiters(world, *["BLPOP q 0"] * 3), world.nodes[1].replicas[1].entries
    world.tick(5)
    before = entries.last_index
    world.tick(5)
    assert entries.last_index == before
    assert b"blocked_clients:3\r" in answer(world, world.connect(front(world)), "INFO clients")
    ask("RPUSH q a b")
    world.tick()
    assert [it.received for it in clients] == [JOB, replies([b"q", b"b"]), b""]
    assert not world.nodes[1].replicas[1].rows.meta(b"tickets")


@pytest.mark.ci
def test_timeouts_streams_and_errors(world, ask):
    ask("XADD s 1 f v", "XGROUP CREATE {s}2 g 0 MKSTREAM", "SET text v")
    commands = ["BLPOP q 0.1", "XREAD BLOCK 0 STREAMS s $", "XREAD BLOCK 0 STREAMS text $"]
    clients = waiters(world, *commands, "XREADGROUP GROUP g c BLOCK 0 STREAMS {s}2 >")
    ask("XADD s 2 f v", "DEL {s}2")
    pass_time(world, 0.2)
    assert [it.received for it in clients[:2]] == [
        NULL,
        replies([[b"s", [[b"2-0", [b"f", b"v"]]]]]),
    ]
    assert [it.received.split()[0] for it in clients[2:]] == [b"-WRONGTYPE", b"-NOGROUP"]
    assert not world.nodes[front(world)].service.polling.lines


@pytest.mark.ci
def test_a_poller_that_has_hung_up_gets_nothing(world, ask):
    gone, closing = waiters(world, "BLPOP q 0", "BLPOP q 0")
    gone.hang_up()
    closing.client.has_eof = lambda: True
    ask("RPUSH q a")
    world.tick(2)
    assert ask("LLEN q") == replies(1)
    assert not world.nodes[front(world)].service.polling.lines


@pytest.mark.ci
@only_cluster
def test_a_poller_sleeps_on_while_its_key_has_another_type(world, ask):
    (client,) = waiters(world, "BLPOP q 0")
    ask("SET q text")
    world.tick(2)
    ask("DEL q", "RPUSH q a")
    assert answer(world, client) == JOB


@only_standalone
def test_a_pause_holds_the_pops_of_pollers(world, ask):
    (client,), operator = waiters(world, "BLPOP q 0"), world.connect(front(world))
    answer(world, operator, "CLIENT PAUSE 60000 WRITE")
    ask("RPUSH q a")
    world.tick(3)
    assert not client.received
    answer(world, operator, "CLIENT UNPAUSE")
    assert answer(world, client) == JOB


@pytest.mark.ci
def test_a_poller_tries_once_more_before_it_answers_null(world, ask, monkeypatch):
    monkeypatch.setattr(polling, "LOOKS", 0)
    (client,) = waiters(world, "BLPOP q 0.2")
    ask("RPUSH q a")
    assert answer(world, client) == JOB


@pytest.mark.ci
def test_a_poller_follows_a_new_leader_or_is_redirected(world):
    (client,), leader = waiters(world, "BLPOP q 0"), world.leader(1)
    world.isolate(leader)
    world.until(lambda: world.leader(1) not in (0, leader))
    world.heal()
    answer(world, world.connect(world.leader(1)), "RPUSH q a")
    assert answer(world, client).startswith(JOB if world.standalone else b"-MOVED")


@pytest.mark.ci
def test_at_the_finish_pollers_take_tickets_and_nothing_is_delivered_twice(world, ask):
    clients = waiters(world, "BLPOP q 0", "BLPOP q 0")
    assert b"upgrade finish" in ask("CONFIG SET redeliver blocking")
    assert ask("CONFIG SET redeliver never") == OK
    assert world.meta(1, "UPGRADE", "4").startswith(b"$")
    world.until(lambda: world.nodes[1].replicas[1].state_machine.tickets.count() == (2, 0))
    ask("RPUSH q a")
    world.tick()
    assert [it.received for it in clients] == [JOB, b""]
    assert ask("CONFIG GET redeliver") == replies([b"redeliver", b"never"])


def send_waits(world, to, *wait_ids):
    command = encoded(b"BLPOP", b"{db0}q", b"5")
    body = b"".join(encoded(b"SLEEP", it, b"0", b"0", command) for it in wait_ids)
    deliver(world, world.others(to)[0], frames.WAITS, to, body)


@only_standalone
def test_a_leader_wakes_the_clients_of_an_older_front(world, ask):
    leader = world.leader(1)
    told = intercept(world, leader, frames.WAITS)
    send_waits(world, leader, b"left", b"kept")
    deliver(world, front(world), frames.WAITS, leader, encoded(b"LEAVE", b"left"))
    world.tick()
    assert not told
    ask("RPUSH q a")
    world.tick(2)
    send_waits(world, leader, b"new")
    assert told == [(front(world), encoded(b"WOKEN", it)) for it in (b"kept", b"new")]


@pytest.mark.ci
@only_standalone
def test_the_commands_of_older_fronts_take_turns(world, ask, monkeypatch):
    monkeypatch.setattr(older_fronts, "LOOKS", 1)
    leader = world.leader(1)
    told = intercept(world, leader, frames.WAITS)
    idle = encoded(b"SLEEP", b"idle", b"0", b"0", encoded(b"BLPOP", b"{db0}empty", b"5"))
    deliver(world, front(world), frames.WAITS, leader, idle)
    send_waits(world, leader, b"second")
    ask("RPUSH q a")
    world.tick(3)
    assert told == [(front(world), encoded(b"WOKEN", b"second"))]


@pytest.mark.ci
@only_standalone
def test_the_wait_of_an_older_front_ends_and_a_follower_names_its_leader(world):
    leader, follower = world.leader(1), front(world)
    told = intercept(world, follower, frames.WAITS)
    send_waits(world, leader, b"1")
    send_waits(world, follower, b"1")
    assert [body for _, body in told] == [encoded(b"DROPPED", b"1", b"%d" % leader)]
    pass_time(world, older_fronts.LEASE_S + 0.2)
    assert not world.nodes[leader].service.polling.older_fronts._lines


@pytest.mark.ci
@only_standalone
def test_an_older_front_renews_its_wait(world, ask, monkeypatch):
    monkeypatch.setattr(older_fronts, "LEASE_S", 1)
    told = intercept(world, world.leader(1), frames.WAITS)
    for _ in range(2):
        send_waits(world, world.leader(1), b"1")
        pass_time(world, 0.7)
    ask("RPUSH q a")
    world.tick(2)
    assert told == [(front(world), encoded(b"WOKEN", b"1"))]


# Pops under way


def cut_off_pop(world, ask):
    """Return a client whose pop from `q` is in the log of a leader that is cut off."""
    ask("RPUSH q a")
    world.isolate(world.leader(1))
    return worker(world, node_id=world.leader(1))


def length(world):
    return answer(world, world.connect(world.leader(1)), "LLEN q")


@pytest.mark.ci
@only_cluster
def test_a_queued_pop_is_withdrawn_when_its_client_closes_its_side(world, ask):
    leader, push = world.leader(1), encoded(b"RPUSH", b"q", bytes(2 * limits.CHEAP_WRITE_BYTES))
    ask(push)
    world.isolate(leader)
    producer = worker(world, push, leader)  # the pop is expensive too, and waits behind it
    (client,) = waiters(world, "BLPOP q 0")
    client.client.on_input_ended()
    assert not world.nodes[leader].service.polling.lines
    world.heal()
    assert answer(world, producer) == replies(2)
    world.tick(2)
    assert length(world) == replies(2)


@pytest.mark.ci
@only_cluster
@pytest.mark.parametrize("size", [1, 2 * limits.CHEAP_WRITE_BYTES], ids=["cheap", "expensive"])
def test_a_client_that_has_closed_its_side_gets_the_pop_that_is_in_the_log(world, ask, size):
    ask(encoded(b"RPUSH", b"q", bytes(size)))
    client = cut_off_pop(world, ask)
    client.client.on_input_ended()
    world.heal()
    world.until(lambda: client.received)
    assert client.received == replies([b"q", bytes(size)])
    assert client.closed
    assert length(world) == replies(1)


@pytest.mark.ci
@only_standalone
@pytest.mark.parametrize("is_sent", [False, True], ids=["queued", "lost"])
def test_a_relayed_pop_is_withdrawn_when_its_client_closes_its_side(world, ask, is_sent):
    ask("RPUSH q a")
    world.isolate(front(world))
    if not is_sent:
        waiters(world, "SET k v")  # a front has one batch under way
    (client,) = waiters(world, "BLPOP q 0")
    client.client.on_input_ended()
    world.heal()
    world.until(lambda: not world.nodes[client.node_id].service.polling.lines)
    assert not client.received
    assert length(world) == replies(1)


@pytest.mark.ci
@only_standalone
def test_a_relayed_pop_waits_for_its_outcome_beyond_the_deadline(world, ask):
    ask("RPUSH q a")
    intercept(world, world.leader(1), frames.RELAYED)
    (client,) = waiters(world, "BLPOP q 0")
    pass_time(world, 2 * limits.HOLD_LONGEST_S)
    assert not client.received
    release(world, world.leader(1))
    world.until(lambda: client.received)
    assert client.received == JOB
    assert length(world) == replies(0)


@pytest.mark.ci
@only_cluster
def test_a_pop_that_another_leader_has_overwritten_is_redirected(world, ask):
    """That takes longer here than other writes wait for their outcome."""
    client = cut_off_pop(world, ask)
    pass_time(world, limits.ANSWER_DEADLINE_S + 0.5)
    world.heal()
    assert answer(world, client).startswith(b"-MOVED")
    assert length(world) == replies(1)


@pytest.mark.ci
@only_cluster
def test_a_pop_whose_outcome_stays_unknown_says_so_after_one_prolongation(world, ask):
    client = cut_off_pop(world, ask)
    pollers = world.nodes[client.node_id].service.polling
    pass_time(world, limits.ANSWER_DEADLINE_S + polling.POP_OUTCOME_S - 0.5)
    assert not client.received
    pollers.route_again()
    pass_time(world, 1)
    assert client.received == b"-TIMEOUT outcome unknown\r\n"
    assert not pollers.lines


@pytest.mark.ci
@only_standalone
def test_a_poller_stays_if_unblock_says_that_it_is_being_executed(world, ask):
    kept = intercept(world, world.leader(1), frames.RELAYED)
    (client,) = waiters(world, "BLPOP q 0")
    unblock = f"CLIENT UNBLOCK {client.client.session.id}"
    assert kept
    assert world.connect(front(world)).ask(unblock) == replies(0)
    release(world, world.leader(1))
    world.until(lambda: world.nodes[front(world)].service.count_waits() == 1)
    assert world.connect(front(world)).ask(unblock) == replies(1)
    assert client.received == NULL


@pytest.mark.ci
@only_cluster
def test_a_pop_behind_a_freeze_is_not_repeated_for_a_client_that_has_hung_up(world, ask):
    ask("RPUSH q a")
    propose(world, "_EXPORT 99 2 0 16383", "_FREEZE 99")
    (client,) = waiters(world, "BLPOP q 0")
    client.hang_up()
    propose(world, "_RESUME 99 2 0 16383 1")
    world.tick(2)
    assert length(world) == replies(1)
