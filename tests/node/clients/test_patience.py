"""With `patience_s`, an outage of up to that length only delays the replies."""

from collections.abc import Callable

import pytest

from eraft import limits
from eraft.node.monitoring.health import unready_reasons
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import reopened
from tests.sim.world import World

pytestmark = pytest.mark.slow

PATIENCE_S = 8.0
SCRIPT = "EVAL \"return redis.call('INCR', KEYS[1])\" 1 scripted"
Mend = Callable[[], object]


def patient(mode: str = "standalone", patience_s: float = PATIENCE_S) -> World:
    world = reopened(1, 3, 2, Conditions(patience_s=patience_s), mode=mode)
    world.tick(5)
    return world


def wait(world: World, duration_s: float) -> None:
    world.tick(round(duration_s / limits.TICK_S))


def sent(world: World, node_id: int, *commands: str | bytes) -> Conversation:
    client = world.connect(node_id)
    client.ask(*commands)
    return client


def cut(world: World, node_id: int) -> Mend:
    world.isolate(node_id)
    return world.heal


def kill_others(world: World, node_id: int) -> Mend:
    others = world.others(node_id)
    for other in others:
        world.crash(other, power=False)
    return lambda: [*map(world.start, others)]


def outages(*lengths_s: float) -> list[object]:
    """Return the lengths of outages; the long ones belong to a later tier."""
    return [pytest.param(it, marks=[pytest.mark.system] * (it > 10)) for it in lengths_s]


def test_info_shows_the_patience() -> None:
    assert b"\npatience_s:8\r" in sent(patient(), 1, "INFO clients").received


@pytest.mark.parametrize("length_s", outages(0.7, 3.3, 5, 11, 17, 59.9))
@pytest.mark.parametrize(("fault", "leads"), [(cut, False), (cut, True), (kill_others, True)])
def test_standalone_clients_only_wait_through_an_outage(
    length_s: float, fault: Callable[[World, int], Mend], leads: bool
) -> None:
    world = patient(patience_s=length_s + 0.1)
    front = world.leader(1) if leads else world.others(world.leader(1))[0]
    idle, worker = world.connect(front), sent(world, front, "BRPOP jobs 0")
    listener, pinging = (sent(world, front, "SUBSCRIBE news") for _ in range(2))
    world.until(lambda: bool(listener.received and pinging.received))
    listener.received = pinging.received = b""
    mend = fault(world, front)
    pinging.ask("PING")
    expected = {
        idle: b"",
        worker: b"*2\r\n$4\r\njobs\r\n$1\r\nj\r\n",
        listener: b"*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$1\r\nm\r\n",
        pinging: b"*2\r\n$4\r\npong\r\n$0\r\n\r\n*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$1\r\nm\r\n",
        sent(world, front, "INCR n", "SELECT 1", "INCR n"): b":1\r\n+OK\r\n:1\r\n",
        sent(world, front, "GET absent"): b"$-1\r\n",
        sent(world, front, "KEYS absent"): b"*0\r\n",
        sent(world, front, SCRIPT): b":1\r\n",
        sent(world, front, "MULTI", "INCR t", "EXEC"): b"+OK\r\n+QUEUED\r\n*1\r\n:1\r\n",
        sent(world, front, "BRPOP empty 0.1"): b"*-1\r\n",
        sent(world, front, "ACL SETUSER reader"): b"+OK\r\n",
    }
    wait(world, length_s)
    late = sent(world, front, "SUBSCRIBE other")
    expected[late] = b"*3\r\n$9\r\nsubscribe\r\n$5\r\nother\r\n:1\r\n"
    mend()
    world.until(lambda: bool(pinging.received or pinging.closed))
    sent(world, front, "LPUSH jobs j", "PUBLISH news m")
    world.until(lambda: all(it.closed or len(it.received) >= len(expected[it]) for it in expected))
    assert [(it.closed, it.received) for it in expected] == [("", it) for it in expected.values()]


def test_the_default_deadlines_follow_when_the_patience_is_over() -> None:
    world = patient()
    front = world.others(world.leader(1))[0]
    node, subscriber = world.nodes[front], sent(world, front, "SUBSCRIBE news")
    world.isolate(front)
    writer = sent(world, front, "INCR n")
    wait(world, PATIENCE_S + 1)
    assert not (writer.received or writer.closed or subscriber.closed or node.refuses_connections)
    wait(world, limits.HOLD_LONGEST_S)
    assert writer.received.startswith((b"-TIMEOUT", b"-CLUSTERDOWN"))
    assert writer.closed == subscriber.closed == "this node is cut off from all groups"
    assert node.refuses_connections


def test_health_checks_and_sentinels_do_not_wait_for_the_patience() -> None:
    world = patient()
    world.until(lambda: bool(world.nodes[1].master_choice.name()))
    master = world.nodes[1].master_choice.name()
    node, other = world.nodes[master], world.nodes[world.others(master)[0]]
    client = world.connect(master)
    world.isolate(master)
    wait(world, limits.LEAD_STALE_S + 1)
    assert "this node is cut off from all groups" in unready_reasons(node)
    assert master not in (node.master_choice.name(), other.master_choice.name())
    assert not (client.closed or node.refuses_connections)


def test_a_connection_with_tracking_waits_no_longer_than_without_patience() -> None:
    world = patient()
    front = world.others(world.leader(1))[0]
    receiver, other = (sent(world, front, "SUBSCRIBE __redis__:invalidate") for _ in range(2))
    cache = sent(world, front, f"CLIENT TRACKING ON REDIRECT {receiver.client.session.id}")
    world.until(lambda: bool(cache.received and receiver.received and other.received))
    world.isolate(front)
    writer = sent(world, front, "INCR n")
    cache.ask("INCR n")
    wait(world, limits.HOLD_LONGEST_S + 0.2)
    assert cache.received == b"+OK\r\n-CLUSTERDOWN The cluster is down\r\n"
    assert cache.closed
    assert receiver.closed
    world.heal()
    world.until(lambda: bool(writer.received))
    assert (writer.received, writer.closed, other.closed) == (b":1\r\n", "", "")


def test_a_repeat_does_not_wait_until_its_token_has_expired(monkeypatch) -> None:
    world = patient()
    monkeypatch.setattr(limits, "TOKEN_PATIENCE_S", 1.0)
    front = world.others(world.leader(1))[0]
    world.isolate(front)
    repeat, plain = sent(world, front, "ERAFT.ONCE n token INCR n"), sent(world, front, "INCR n")
    wait(world, limits.HOLD_LONGEST_S + 1.2)
    assert (repeat.received[:1], plain.received) == (b"-", b"")
    world.heal()
    world.until(lambda: bool(plain.received))
    assert plain.received == b":1\r\n"


def test_a_batch_that_was_executed_before_an_outage_is_not_executed_after_it() -> None:
    world = patient()
    leader = world.leader(1)
    front = world.others(leader)[0]
    world.network.block(leader, front)
    client = sent(world, front, "INCR n")
    assert sent(world, leader, "GET n").received == b"$1\r\n1\r\n"
    mend = kill_others(world, front)
    wait(world, PATIENCE_S - 0.1)
    mend()
    world.heal()
    world.until(lambda: bool(client.received))
    assert client.received == b":1\r\n"


def test_writes_that_find_the_batch_full_wait_outside_of_it() -> None:
    world = patient()
    front = world.others(world.leader(1))[0]
    world.isolate(front)
    value = b"v" * limits.RELAY_BATCH_BYTES
    clients = [sent(world, front, encoded(b"RPUSH", b"l", value)) for _ in range(3)]
    wait(world, PATIENCE_S - 0.1)
    assert clients[-1].client.held
    world.heal()
    world.until(lambda: all(it.received for it in clients))
    assert sorted(it.received for it in clients) == [b":1\r\n", b":2\r\n", b":3\r\n"]


def followed(world: World, client: Conversation, command: str) -> bytes:
    """Return the reply to a cluster client's command, after any redirections."""
    world.until(lambda: bool(client.received or client.closed))
    if not client.received.startswith(b"-MOVED"):
        return client.received
    node_id = int(client.received.partition(b":")[0].rpartition(b".")[2])
    return followed(world, sent(world, node_id, command), command)


@pytest.mark.parametrize("length_s", outages(0.7, 0.9, 3.3, 17))
@pytest.mark.parametrize("fault", [cut, kill_others])
def test_cluster_clients_get_only_redirections_in_an_outage(
    length_s: float, fault: Callable[[World, int], Mend]
) -> None:
    world = patient("cluster", length_s + 0.1)
    leader = world.leader(1)
    expected = {
        "INCR a": b":1\r\n",
        "INCR b": b":1\r\n",
        "INCR c": b":1\r\n",
        SCRIPT: b":1\r\n",
        "EVAL \"return redis.call('EXISTS', KEYS[1])\" 1 absent": b":0\r\n",
        "GET absent": b"$-1\r\n",
        "BRPOP empty 0.1": b"*-1\r\n",
    }
    mend = fault(world, leader)
    clients = {command: sent(world, leader, command) for command in expected}
    wait(world, length_s / 2)
    expected |= {"INCR held": b":1\r\n", "BRPOP held-empty 0.1": b"*-1\r\n"}
    clients |= {it: sent(world, leader, it) for it in expected if it not in clients}
    wait(world, length_s / 2)
    mend()
    mended_s = world.now_s
    assert {it: followed(world, client, it) for it, client in clients.items()} == expected
    assert world.now_s - mended_s < limits.HOLD_LONGEST_S


def test_a_write_that_may_have_been_executed_is_not_redirected() -> None:
    world = patient("cluster", 1)
    leader = world.leader(1)
    for other in world.others(leader):
        world.network.block(other, leader)
    client = sent(world, leader, "INCR n")
    assert followed(world, client, "INCR n") == b"-TIMEOUT outcome unknown\r\n"
    assert followed(world, sent(world, world.leader(1), "GET n"), "GET n") == b"$1\r\n1\r\n"


def test_the_commands_of_a_pipeline_share_the_patience() -> None:
    world = patient("cluster", 3)
    follower = world.others(world.leader(1))[0]
    world.isolate(follower)
    client = sent(world, follower, "INCR n\r\n" * 4 + "PING")
    wait(world, 3)
    assert not client.received
    wait(world, limits.HOLD_LONGEST_S + 4 * limits.HOLD_NO_LEADER_S)
    assert client.received == b"-CLUSTERDOWN The cluster is down\r\n" * 4 + b"+PONG\r\n"


@pytest.mark.system
def test_a_subscriber_gets_the_messages_of_the_longest_outage() -> None:
    world = patient(patience_s=limits.PATIENCE_S)
    leader = world.leader(1)
    listener = sent(world, world.others(leader)[0], "SUBSCRIBE news")
    world.until(lambda: bool(listener.received))
    world.isolate(listener.node_id)
    sent(world, leader, "PUBLISH news m")
    wait(world, limits.PATIENCE_S + 1)
    world.heal()
    world.until(lambda: bool(listener.closed) or listener.received.endswith(b"$1\r\nm\r\n"))
    assert not listener.closed
