"""Keyspace notifications and their setting in a simulated cluster."""

from dataclasses import replace

import pytest

from eraft import limits
from eraft._impl import frames
from eraft.shardkv.transactions import split
from tests.node.events.subscribers import cluster, messages, owner_of, subscribed
from tests.node.relay import fronts
from tests.node.relay.fronts import FRONT, OK, answer, leader_of, replies
from tests.sim.conversation import Conversation, encoded
from tests.sim.world import World

pytestmark = pytest.mark.slow


SET_FLAGS = "CONFIG SET notify-keyspace-events "
GET_FLAGS = "CONFIG GET notify-keyspace-events"


def listening(flags: str = "EA") -> tuple[World, Conversation, Conversation]:
    """Return a standalone cluster, a client, and a subscriber of all channels."""
    world = cluster()
    client, subscriber = world.connect(FRONT), subscribed(world, FRONT, "PSUBSCRIBE *")
    assert answer(world, client, SET_FLAGS + flags) == OK
    return world, client, subscriber


def heard(world: World, subscriber: Conversation) -> list[str]:
    """Return the key events since the last call, as `name key`, after time for late ones."""
    world.tick(30)
    received, subscriber.received = subscriber.received, b""
    assert not subscriber.closed
    return [(it[-2].rpartition(b":")[2] + b" " + it[-1]).decode() for it in split(received)]


def test_every_node_delivers_both_channels_with_the_database_and_without_its_tag() -> None:
    world, client, _ = listening("KEA")
    subscribers = [subscribed(world, node_id, "PSUBSCRIBE *") for node_id in world.ids]
    answer(world, client, "SELECT 12", encoded(b"SET", b"{db1}\0\r\n", b"v"))
    for subscriber in subscribers:
        assert [it[2:] for it in split(subscriber.received)] == [
            [b"__keyspace@12__:{db1}\0\r\n", b"set"],
            [b"__keyevent@12__:set", b"{db1}\0\r\n"],
        ]


@pytest.mark.ci
def test_in_cluster_mode_only_the_leader_of_a_key_delivers() -> None:
    world = cluster("cluster")
    subscribers = {it: subscribed(world, it, "SUBSCRIBE __keyevent@0__:set") for it in world.ids}
    assert answer(world, world.connect(FRONT), SET_FLAGS + "E$") == OK
    gid = owner_of(world, b"{db1}k")
    for _ in range(2):
        leader = world.leader(gid)
        assert answer(world, world.connect(leader), "SET {db1}k v") == OK
        world.tick(30)
        assert messages(subscribers.pop(leader)) == [b"{db1}k"]
        assert not any(it.received or it.closed for it in subscribers.values())
        world.stop(leader)
        world.start(leader)
        world.until(lambda: world.ready(gid))
        subscribers[leader] = subscribed(world, leader, "SUBSCRIBE __keyevent@0__:set")


@pytest.mark.ci
def test_the_flags_count_from_the_next_command_on() -> None:
    world, client, subscriber = listening()
    for flags, expected in {"El": ["lpush l"], "A": [], "E$": ["set k"], '""': []}.items():
        answer(world, client, SET_FLAGS + flags, "SET k v", "LPUSH l a")
        assert heard(world, subscriber) == expected
    assert fronts.shard_of(world).rows.notifier is None


def test_the_flags_are_refused_until_the_upgrade_is_finished() -> None:
    world = cluster("cluster")
    router = world.nodes[1].router
    router.set_table(replace(router.table, protocol=2))
    client = world.connect(1)
    assert client.ask(SET_FLAGS + '""') == OK
    assert b"eraft upgrade finish" in client.ask(SET_FLAGS + "EA")


def test_config_set_waits_for_a_slow_node_but_not_for_ever() -> None:
    world = cluster()
    world.nodes[4].authenticator.learn = lambda _: None
    client = world.connect(FRONT)
    client.send(SET_FLAGS + "EA timeout 9")
    world.run_for(int(limits.PROPAGATION_S / 2 * 1e6))
    assert not client.received
    assert answer(world, client, "CONFIG GET timeout") == OK + replies([b"timeout", b"9"])


def test_without_a_metaserver_only_the_present_flags_can_be_set() -> None:
    world = cluster("cluster")
    client = world.connect(FRONT)
    assert answer(world, client, SET_FLAGS + "Ex") == OK
    for node_id in (1, 2, 3):
        world.stop(node_id)
    assert client.ask(SET_FLAGS + "xE") == OK
    assert b"-TIMEOUT" in answer(world, client, SET_FLAGS + "EA timeout 9")
    assert answer(world, client, "CONFIG GET timeout") == replies([b"timeout", b"0"])


def test_the_flags_survive_a_restart_of_all_nodes_and_old_entries_notify_nobody() -> None:
    world, client, _ = listening()
    answer(world, client, "SET old v")
    for node_id in world.ids:
        world.crash(node_id)
    for node_id in world.ids:
        world.start(node_id)
    world.until(lambda: all(world.ready(gid) for gid in range(3)))
    world.tick(4)
    client, subscriber = world.connect(1), subscribed(world, 2, "PSUBSCRIBE *")
    assert answer(world, client, GET_FLAGS) == replies([b"notify-keyspace-events", b"AE"])
    answer(world, client, "SET new v")
    assert heard(world, subscriber) == ["set new"]


def lose_events_of(world: World, node_id: int) -> None:
    """Let no other node get events from this one."""
    world.nodes[node_id].events._source._send = lambda *_: None
    world.has_lost_frames = True


def test_the_next_leader_has_the_notifications_that_the_last_one_has_not_sent() -> None:
    world, _, subscriber = listening()
    leader = leader_of(world)
    lose_events_of(world, leader)
    answer(world, world.connect(leader), "SET k v PX 100", "RPUSH l a")
    assert not subscriber.received
    world.crash(leader)
    world.until(lambda: b"expired" in subscriber.received)
    assert heard(world, subscriber) == ["set k", "expire k", "rpush l", "expired k"]


def test_a_leader_that_began_to_record_too_late_closes_the_subscribers() -> None:
    world, _, subscriber = listening('""')
    leader = leader_of(world)
    late = [node.authenticator for node_id, node in world.nodes.items() if node_id != leader]
    for authenticator in late:
        authenticator.learn = lambda _: None
    client = world.connect(leader)
    assert answer(world, client, SET_FLAGS + "EA") == OK
    lose_events_of(world, leader)
    answer(world, client, "SET k v")
    world.tick(10)
    for node_id in world.ids:
        with world.acting(node_id) as node:
            vars(node.authenticator).pop("learn", None)
            node.authenticator.learn(world.nodes[leader].authenticator.copy)
    world.crash(leader)
    world.until(lambda: bool(subscriber.closed))
    assert "no longer has the messages" in subscriber.closed


def test_a_move_notifies_of_nothing_and_its_keys_expire_at_the_target() -> None:
    world, client, subscriber = listening("EAn")
    answer(world, client, "SET k v", "HSET h f v", "SET t v EX 5")
    heard(world, subscriber)
    fronts.move(world)
    answer(world, client, "DEL h")
    world.until(lambda: b"expired" in subscriber.received)
    assert heard(world, subscriber) == ["del h", "expired t"]


def test_a_repeated_batch_notifies_once() -> None:
    world, client, subscriber = listening()
    lost = fronts.intercept(world, leader_of(world), frames.RELAYED)
    client.send("INCR k")
    world.until(lambda: bool(lost))
    world.crash(leader_of(world))
    assert answer(world, client) == replies(1)
    assert heard(world, subscriber) == ["incrby k"]


def test_scripts_and_transactions_notify_in_order_with_their_messages() -> None:
    world, client, subscriber = listening()
    script = "redis.call('set', 'a', 1) redis.call('publish', 'news', 'x') redis.call('del', 'a')"
    answer(world, client, f'EVAL "{script}" 0', "MULTI", "INCR b", "LPOP b", "DEL b", "EXEC")
    assert heard(world, subscriber) == ["set a", "news x", "del a", "incrby b", "del b"]


def test_writes_that_are_dropped_notify_nobody() -> None:
    world, client, subscriber = listening()
    answer(world, client, "WATCH w", "SET w 1", "MULTI", "SET a 1", "EXEC")
    answer(world, client, "MULTI", "SET a 1", "DISCARD")
    script = "redis.call('set', 'a', 1) redis.call('bitfield', 'a', 'set', 'u8', 2^32 - 1, 1)"
    assert answer(world, client, f'EVAL "{script}" 0').startswith(b"-")
    assert answer(world, client, "EXISTS a") == replies(0)
    assert heard(world, subscriber) == ["set w"]


def test_a_blocking_pop_notifies_when_it_gets_an_element() -> None:
    world, client, subscriber = listening()
    world.connect(1).ask("BLPOP l 0")
    answer(world, client, "RPUSH l a")
    assert heard(world, subscriber) == ["rpush l", "lpop l", "del l"]


@pytest.mark.ci
def test_a_large_del_notifies_of_each_key_and_an_overflow_closes_subscribers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world, client, subscriber = listening("Eg")
    keys = [b"%d" % number for number in range(4096)]
    commands = encoded(b"MSET", *(it for key in keys for it in (key, b""))), encoded(b"DEL", *keys)
    assert answer(world, client, *commands) == OK + replies(len(keys))
    assert heard(world, subscriber) == [f"del {key.decode()}" for key in keys]
    monkeypatch.setattr(limits, "ENTRY_NOTIFICATION_BYTES", 1000)
    assert answer(world, client, *commands) == OK + replies(len(keys))
    assert "too many keyspace notifications" in subscriber.closed
