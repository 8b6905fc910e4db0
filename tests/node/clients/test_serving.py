"""Clients of a whole cluster in one process: order, redirections, held commands, outcomes."""

import pytest

from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation
from tests.sim.opening import opened
from tests.sim.world import World

OK = b"+OK\r\n"


def test_a_write_is_answered_after_commit_and_read_back(client: Conversation) -> None:
    replies = client.ask("SET a 1", "GET a", "INCR a", "GET a", "STRLEN a")
    assert replies == OK + b"$1\r\n1\r\n:2\r\n$1\r\n2\r\n:1\r\n"


def test_a_pipeline_takes_effect_in_the_order_sent(client: Conversation) -> None:
    sent = ("SET a 1", "GET a", "SET a 2", "INCRBY a 5", "GET a", "APPEND a 0", "GET a", "PING")
    replies = OK + b"$1\r\n1\r\n" + OK + b":7\r\n$1\r\n7\r\n:2\r\n$2\r\n70\r\n+PONG\r\n"
    assert client.ask(*sent) == replies


@pytest.mark.parametrize("stalled", ["leader", "followers"])
def test_nothing_is_answered_before_it_is_durable(
    world: World, client: Conversation, stalled: str
) -> None:
    """On a quorum of disks, and on the leader's own, which then applies it."""
    nodes = [client.node_id] if stalled == "leader" else world.others(client.node_id)
    world.stalled.update(nodes)
    assert client.ask("SET a 1") == b""
    world.stalled.discard(nodes[0])
    world.settle()
    assert client.received == OK


def test_followers_redirect_to_the_leader(world: World) -> None:
    leader = world.leader(1)
    follower = world.others(leader)[0]
    client = world.connect(follower)
    assert client.ask("SET a 1", "GET a") == b"-MOVED 15495 10.0.0.%d:6379\r\n" % leader * 2


def test_a_read_waits_for_the_confirmation_of_leadership(world: World) -> None:
    leader = world.leader(1)
    first = world.connect(leader)
    first.ask("SET a old")
    world.isolate(leader)
    client = world.connect(leader)
    assert client.ask("GET a") == b""
    world.until(lambda: world.leader(1) not in (0, leader))
    other = world.connect(world.leader(1))
    assert other.ask("SET a new") == OK
    world.tick(60)
    assert b"old" not in client.received
    assert client.received.startswith((b"-CLUSTERDOWN", b"-MOVED"))


def test_a_leader_that_wakes_cut_off_serves_no_old_state() -> None:
    """It was paused while another leader took writes, and still believes that it leads."""
    world = opened(conditions=Conditions(client_us=(100, 300)))
    leader = world.leader(1)
    client, late = world.connect(leader), world.connect(leader)
    client.send("SET a past")
    world.until(lambda: client.received == OK)
    world.paused.add(leader)
    world.isolate(leader)
    client.send("GET a", "GET a", "STRLEN a")
    late.send("INCR n")
    world.until(lambda: world.leader(1) not in (0, leader))
    other = world.connect(world.leader(1))
    other.send("SET a present")
    world.until(lambda: other.received == OK)
    assert client.received == OK
    world.paused.discard(leader)
    world.resume()
    world.until(lambda: client.received.count(b"\n") == 4 and bool(late.received))
    replies = [*client.received.splitlines()[1:], late.received]
    assert all(it.startswith((b"-CLUSTERDOWN", b"-MOVED", b"-TIMEOUT")) for it in replies)


def test_a_write_of_a_deposed_leader_is_unknown_then_never_retryable(world: World) -> None:
    leader = world.leader(1)
    world.isolate(leader)
    client = world.connect(leader)
    client.ask("INCR a")
    world.tick(60)
    assert client.received == b"-TIMEOUT outcome unknown\r\n"


def test_a_write_that_another_term_overwrote_is_not_executed(world: World) -> None:
    leader = world.leader(1)
    world.isolate(leader)
    client = world.connect(leader)
    client.ask("INCR a")
    world.until(lambda: world.leader(1) not in (0, leader), 40)
    other = world.connect(world.leader(1))
    other.ask("SET b 1")
    world.heal()
    world.until(lambda: bool(client.received), 40)
    assert client.received.startswith(b"-TRYAGAIN")
    assert other.ask("GET a") == b"$-1\r\n"


def test_commands_are_held_while_there_is_no_leader_and_answered_by_the_next(world: World) -> None:
    leader = world.leader(1)
    follower = world.others(leader)[0]
    world.crash(leader)
    client = world.connect(follower)
    assert client.ask("SET a 1", "PING") == b""
    world.until(lambda: bool(client.received), 40)
    assert client.received == OK + b"+PONG\r\n" or client.received.startswith(b"-MOVED")


def test_without_a_quorum_the_answer_is_that_nothing_was_executed(world: World) -> None:
    leader = world.leader(1)
    followers = world.others(leader)
    world.crash(leader)
    world.crash(followers[0])
    client = world.connect(followers[1])
    client.send("SET a 1")
    world.until(lambda: bool(client.received), 60)
    assert client.received == b"-CLUSTERDOWN The cluster is down\r\n"


def test_acknowledged_writes_survive_a_power_cut_of_all_nodes(
    world: World, client: Conversation
) -> None:
    for number in range(200):
        client.send(f"SET key{number} {number}")
        if number % 10 == 0:
            world.settle()
    world.settle()
    assert client.received == OK * 200
    for node_id in world.ids:
        world.crash(node_id)
    for node_id in world.ids:
        world.start(node_id)
    world.until(lambda: world.ready(1))
    again = world.connect(world.leader(1))
    expected = b"".join(b"$%d\r\n%d\r\n" % (len(str(n)), n) for n in range(200))
    assert again.ask(*(f"GET key{number}" for number in range(200))) == expected


def test_expiry_is_seen_at_once_and_stays(world: World, client: Conversation) -> None:
    assert client.ask("SET a 1 PX 40", "GET a", "PTTL a") == OK + b"$1\r\n1\r\n:40\r\n"
    client.received = b""
    world.run_for(45_000)
    assert client.ask("GET a") == b"$-1\r\n"
    world.tick(2)
    assert client.ask("DBSIZE", "EXISTS a", "TTL a") == b":0\r\n:0\r\n:-2\r\n"


@pytest.mark.slow
def test_dbsize_and_flushall_cover_all_groups_of_a_node() -> None:
    world = opened(groups=2)
    world.until(lambda: world.ready(1) and world.ready(2))
    clients = {gid: world.connect(world.leader(gid)) for gid in (1, 2)}
    for number in range(50):
        for client in clients.values():
            client.send(f"SET key{number} x")
    world.settle()
    leaders = {world.leader(1), world.leader(2)}
    assert sum(int(world.connect(node_id).ask("DBSIZE")[1:]) for node_id in leaders) == 50
    for node_id in leaders:
        assert world.connect(node_id).ask("FLUSHALL", "DBSIZE") == OK + b":0\r\n"
