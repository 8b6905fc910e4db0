"""The ports at which a node poses as a sentinel, and as a replica."""

import pytest

from eraft import limits
from eraft.node.session.session import Port
from tests.node.commands.decoding import decoded
from tests.node.commands.sentinels import described, master
from tests.sim.opening import opened
from tests.sim.world import World


def with_ports(*node_ids: int) -> World:
    world = opened(mode="standalone")
    for it in node_ids:
        world.nodes[it].master_choice.advertise(f"10.0.0.{it}:9379", f"10.0.0.{it}:10379")
        world.nodes[it].gossip.announce_soon()
    world.tick(2)
    return world


def test_each_port_tells_its_own_role_in_the_same_turn() -> None:
    world = with_ports(1, 2, 3)
    client, sentinel, replica = (world.connect(1, port) for port in Port)
    for it in client, sentinel, replica:
        it.send("INFO")
    world.settle()
    host = b"10.0.0.%d" % master(sentinel)
    assert b"redis_mode:standalone" in client.received and b"role:master" in client.received
    assert b"redis_mode:sentinel" in sentinel.received and b"role:" not in sentinel.received
    assert b"mymaster,status=ok,address=%b:6379,slaves=3,sentinels=3" % host in sentinel.received
    assert b"role:slave\r\nmaster_host:%b\r\nmaster_port:6379" % host in replica.received
    assert decoded(sentinel.ask("ROLE"))[0] == b"sentinel"
    assert decoded(replica.ask("ROLE"))[:4] == [b"slave", host, 6379, b"connected"]
    assert b"$4\r\nmode\r\n$8\r\nsentinel" in sentinel.ask("HELLO 3")


def test_each_port_tells_its_own_number() -> None:
    world = with_ports(1)
    for port, number in zip(Port, (6379, 9379, 10379), strict=True):
        assert b"tcp_port:%d\r" % number in world.connect(1, port).ask("INFO server")


@pytest.mark.parametrize("mode", ["standalone", "cluster"])
def test_a_sentinel_has_no_command_of_an_application(mode: str) -> None:
    sentinel = opened(nodes=1, mode=mode).connect(1, Port.SENTINEL)
    for line in "GET k", "SET k v", "MULTI", "PUBLISH c m", "SSUBSCRIBE c", "EVAL 1 1 k", "RESET":
        assert sentinel.ask(line).startswith(b"-ERR unknown command"), line
    assert b"sentinel_masters:" in sentinel.ask("INFO")


def test_only_nodes_with_such_ports_are_listed_and_a_dead_one_is_marked() -> None:
    world = with_ports(1, 2)
    sentinel = world.connect(1, Port.SENTINEL)

    def listed(kind: str) -> list[tuple[bytes, ...]]:
        found = described(sentinel, f"SENTINEL {kind} jobs")
        return [(it[b"ip"], it[b"port"], it[b"flags"]) for it in found]

    assert listed("SENTINELS") == [(b"10.0.0.2", b"9379", b"sentinel")]
    assert listed("REPLICAS") == [(b"10.0.0.%d" % it, b"10379", b"slave") for it in (1, 2)]
    world.crash(2)
    world.until(lambda: listed("REPLICAS")[1][2] == b"s_down,slave,disconnected", 5)


def test_a_subscriber_hears_of_a_switch_but_of_no_application() -> None:
    world = with_ports(1, 2, 3)
    old = world.leader(1)
    own = world.others(old)[0]
    sentinel, client = world.connect(own, Port.SENTINEL), world.connect(own)
    client.ask("HELLO 3", "SUBSCRIBE news")
    sentinel.ask("PSUBSCRIBE *", "SUBSCRIBE news")
    sentinel.received = client.received = b""
    client.send("PUBLISH news hello")
    world.until(lambda: b":1\r\n" in client.received and b"hello" in client.received)
    assert not sentinel.received
    world.crash(old)
    assert sentinel.ask("PING").endswith(b"pong\r\n$0\r\n\r\n")  # it waits for no group
    world.until(lambda: b"mymaster 10.0.0.%d 6379 10.0.0" % old in sentinel.received, 5)
    assert sentinel.ask("PUNSUBSCRIBE", "UNSUBSCRIBE", "PING").endswith(b":0\r\n+PONG\r\n")


def test_subscriptions_are_limited_and_end_with_their_connection(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "SENTINEL_SUBSCRIPTIONS", 2)
    world = opened(nodes=1, mode="standalone")
    sentinel = world.connect(1, Port.SENTINEL)
    assert sentinel.ask("SUBSCRIBE a b").endswith(b":2\r\n")
    assert b"at most 2 subscriptions" in sentinel.ask("PSUBSCRIBE c")
    sentinel.hang_up()
    world.settle()
    assert not world.nodes[1].service.events.sentinel_subscriptions.size_bytes


def test_a_user_who_loses_a_channel_loses_the_connection() -> None:
    world = opened(nodes=1, mode="standalone")
    sentinel = world.connect(1, Port.SENTINEL)
    sentinel.ask("SUBSCRIBE +sdown")
    world.connect(1).send("ACL SETUSER default resetchannels")
    world.until(lambda: bool(sentinel.closed), 20)
