"""The commands of a subscriber are in order with the messages, also while these are delayed."""

import pytest

from eraft import databases, limits
from eraft._impl import frames
from eraft.node.events.event_frames import LAST, decode_events, decode_follow
from tests.node.events.subscribers import MODES, cluster, messages, owner_of, subscribed
from tests.node.relay.fronts import (
    FRONT,
    answer,
    deliver,
    gid_of,
    intercept,
    leader_of,
    move,
    release,
    replies,
)
from tests.sim.conversation import Conversation
from tests.sim.event_faults import lose_events
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow


def publish(world: World, *texts: str, node_id: int = 1) -> None:
    for text in texts:
        assert answer(world, world.connect(node_id), f"PUBLISH {text}").startswith(b":")


def message(channel: bytes, text: bytes) -> list[bytes]:
    return [b"message", channel, text]


def received(world: World, client: Conversation) -> bytes:
    world.until(lambda: client.client.answered)
    world.settle()
    return client.received


def small(mode: str = "standalone") -> tuple[World, int, int]:
    """Return a cluster of one group, its leader, and a follower that follows the events."""
    world = opened(mode=mode)
    front = world.leader(1) % 3 + 1
    subscribed(world, front, "SUBSCRIBE unused")
    return world, world.leader(1), front


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(
    ("command", "reply"),
    [
        ("UNSUBSCRIBE", replies([b"unsubscribe", b"news", 0])),
        ("PING", replies([b"pong", b""])),
        ("RESET", b"+RESET\r\n"),
        ("QUIT", b"+OK\r\n"),
    ],
)
def test_an_answered_message_comes_before_the_reply(mode: str, command: str, reply: bytes) -> None:
    world, leader, front = small(mode)
    client = subscribed(world, front)
    intercept(world, leader, frames.EVENTS)
    publish(world, "news 1")
    assert client.ask(command) == b""
    release(world, leader)
    assert received(world, client) == replies(message(b"news", b"1")) + reply


@pytest.mark.parametrize("prefix", ["", "P"])
def test_publish_does_not_count_a_subscriber_that_is_leaving(prefix: str) -> None:
    world, leader, front = small()
    client = subscribed(world, front, f"{prefix}SUBSCRIBE news")
    intercept(world, leader, frames.EVENTS)
    publish(world, "news 1")
    assert client.ask(f"{prefix}UNSUBSCRIBE") == b""
    assert answer(world, world.connect(front), "PUBLISH news 2") == replies(0)
    release(world, leader)
    assert b"news\r\n$1\r\n1\r\n" in received(world, client)


@pytest.mark.parametrize("mode", MODES)
def test_each_command_of_a_series_divides_the_messages_where_it_came(mode: str) -> None:
    """All messages arrive late, and in one frame."""
    world, leader, front = small(mode)
    client, kept = world.connect(front), intercept(world, leader, frames.EVENTS)
    for number, command in enumerate(["SUBSCRIBE news", "UNSUBSCRIBE news"] * 2):
        publish(world, f"news {number}")
        client.ask(command)
    publish(world, "news 4")
    release(world, leader)
    for to, body in kept:
        if decode_events(body)[0].after == LAST:
            deliver(world, leader, frames.EVENTS, to, body)
    begun, ended = [b"subscribe", b"news", 1], [b"unsubscribe", b"news", 0]
    assert received(world, client) == replies(
        begun, message(b"news", b"1"), ended, begun, message(b"news", b"3"), ended
    )
    assert list(world.nodes[front].events.subscriptions.tables[0]) == [b"unused"]
    assert not client.client.session.subscriptions


def test_a_message_that_overtakes_the_index_of_an_earlier_subscribe_is_delivered() -> None:
    world, leader, front = small()
    client, kept = world.connect(front), intercept(world, leader, frames.EVENTS)
    client.ask("SUBSCRIBE news")
    publish(world, "news 1")
    for to, body in kept[::-1]:
        deliver(world, leader, frames.EVENTS, to, body)
    assert client.received == replies([b"subscribe", b"news", 1], message(b"news", b"1"))


def test_a_slow_group_makes_nobody_miss_the_messages_of_another() -> None:
    """Celery sends a job without waiting for the reply to its SUBSCRIBE."""
    world = cluster()
    client, other = subscribed(world, FRONT, "SUBSCRIBE a"), subscribed(world, FRONT, "SUBSCRIBE b")
    repair = lose_events(world, FRONT, 3 - gid_of(world))
    client.ask("UNSUBSCRIBE a", "SUBSCRIBE b")
    publish(world, "b 1")
    assert (client.received, messages(other)) == (b"", [b"1"])
    repair()
    assert received(world, client) == replies(
        [b"unsubscribe", b"a", 0], [b"subscribe", b"b", 1], message(b"b", b"1")
    )


def test_other_commands_wait_for_a_subscribe() -> None:
    world, _, front = small()
    client = world.connect(front)
    answer(world, client, "HELLO 3")
    repair = lose_events(world, front, 1)
    client.ask("SUBSCRIBE news", "INCR n", "PUBLISH news 1")
    assert answer(world, world.connect(front), "GET n") == replies(None)
    repair()
    world.until(lambda: b"message" in client.received)
    assert client.client.parser.fast


def test_a_pipeline_shares_one_request_and_needs_no_tick() -> None:
    world, leader, front = small()
    answer(world, world.connect(front), "SET k v")  # an entry without events
    client, asked = world.connect(front), intercept(world, front, frames.FOLLOW)
    client.ask(b"SUBSCRIBE a\r\nUNSUBSCRIBE a\r\n" * 10)
    ((to, body),) = asked
    assert (to, decode_follow(body).after) == (leader, LAST)
    deliver(world, front, frames.FOLLOW, to, body)
    assert client.received.count(b"unsubscribe") == 10


def test_a_deposed_leader_lets_no_reply_overtake_a_message() -> None:
    world = opened(mode="standalone")
    old = world.leader(1)
    client = subscribed(world, old)
    world.isolate(old)
    client.ask("UNSUBSCRIBE")
    assert not client.received
    world.heal()
    assert received(world, client) == replies([b"unsubscribe", b"news", 0])


def test_a_silent_group_closes_only_the_subscribers_that_wait_for_it() -> None:
    world, _, front = small()
    waiting, idle = subscribed(world, front), subscribed(world, front)
    repair = lose_events(world, front, 1)
    publish(world, "news 1")
    waiting.ask("UNSUBSCRIBE")
    world.until(lambda: bool(waiting.closed))
    assert not waiting.received
    refused = world.connect(front)
    assert answer(world, refused, "SUBSCRIBE news").startswith(b"-CLUSTERDOWN")
    repair()
    world.until(lambda: messages(idle) == [b"1"])
    assert subscribed(world, front)


def test_a_gap_confirms_no_unsubscribe(monkeypatch) -> None:
    monkeypatch.setattr(limits, "EVENT_RINGS_BYTES", 1)
    world, leader, front = small()
    client = subscribed(world, front)
    intercept(world, leader, frames.EVENTS)
    publish(world, "news 1")
    client.ask("UNSUBSCRIBE")
    release(world, leader)
    assert received(world, client) == b""
    assert client.closed
    assert not world.nodes[front].events.subscriptions.size_bytes


def test_a_barrier_before_a_move_lies_before_the_messages_of_its_target(monkeypatch) -> None:
    monkeypatch.setattr(limits, "HOLD_LONGEST_S", 60)
    world = cluster()
    subscribed(world, FRONT, "SUBSCRIBE unused")
    client, target = world.connect(FRONT), 3 - gid_of(world)
    repair = lose_events(world, FRONT, target)
    client.ask("SUBSCRIBE news")
    publish(world, "news 1")
    move(world)
    publish(world, "news 2")
    repair()
    assert received(world, client) == replies(
        [b"subscribe", b"news", 1], message(b"news", b"1"), message(b"news", b"2")
    )


def test_a_barrier_waits_for_a_group_that_has_joined_and_not_for_one_without_buckets() -> None:
    world = cluster()
    client = subscribed(world, FRONT)
    repair = lose_events(world, FRONT, 3)
    assert world.meta(1, "JOIN", "3", "1", "2", "3").startswith(b"$")
    assert world.meta(1, "MOVE", "3", str(databases.BUCKET_OF[0])).startswith(b"$")
    world.until(lambda: gid_of(world) == 3 and bool(leader_of(world)), 2000)
    publish(world, "news 1")
    assert client.ask("PING") == b""
    repair()
    assert received(world, client) == replies(message(b"news", b"1"), [b"pong", b""])
    assert world.meta(1, "MOVE", "1", str(databases.BUCKET_OF[0])).startswith(b"$")
    world.until(lambda: not world.nodes[FRONT].table.bucket_count(3), 2000)
    lose_events(world, FRONT, 3)
    client.ask("PING")
    assert received(world, client).count(b"pong") == 2
    assert not client.closed


def test_a_shard_channel_waits_only_for_its_own_group() -> None:
    world = cluster("cluster")
    gid = owner_of(world, b"news")
    leader = world.leader(gid)
    follower = next(it for it in world.table.groups[gid].node_ids if it != leader)
    subscribed(world, follower, "SUBSCRIBE unused")
    lose_events(world, follower, 3 - gid)
    client = subscribed(world, follower, "READONLY", "SSUBSCRIBE news")
    repair = lose_events(world, follower, gid)
    answer(world, world.connect(leader), "SPUBLISH news 1")
    assert client.ask("SUNSUBSCRIBE") == b""
    repair()
    assert received(world, client) == replies(
        [b"smessage", b"news", b"1"], [b"sunsubscribe", b"news", 0]
    )


def test_barriers_on_different_groups_are_passed_in_the_order_of_their_connection() -> None:
    world = cluster("cluster")
    gid = owner_of(world, b"news")
    follower = next(it for it in world.table.groups[gid].node_ids if it != world.leader(gid))
    other = subscribed(world, follower, "SUBSCRIBE unused")
    client = subscribed(world, follower, "READONLY", "SSUBSCRIBE news")
    repair = lose_events(world, follower, gid)
    other.ask("PING")
    client.ask("PING", "SUBSCRIBE brief", "UNSUBSCRIBE brief")
    world.tick()
    repair()
    received(world, client)
    assert world.connect(follower).ask("PUBSUB NUMSUB brief") == replies([b"brief", 0])


@pytest.mark.parametrize(
    ("command", "count"), [("SUBSCRIBE news", 2), ("UNSUBSCRIBE news", 0), ("RESET", 0)]
)
def test_publish_at_another_node_counts_what_is_confirmed(command: str, count: int) -> None:
    world, leader, front = small()
    first = subscribed(world, front)
    client = world.connect(front) if count else first
    intercept(world, front, frames.CHANNELS)
    assert client.ask(command) == b""
    release(world, front)
    assert received(world, client)
    assert answer(world, world.connect(leader), "PUBLISH news 1") == replies(count)


def test_a_node_that_acknowledges_no_counts_delays_replies_only_once() -> None:
    world, leader, front = small()
    intercept(world, leader, frames.CHANNELS)
    client = world.connect(front)
    assert client.ask("SUBSCRIBE a") == b""
    assert received(world, client) == replies([b"subscribe", b"a", 1])
    assert client.ask("SUBSCRIBE b") == replies([b"subscribe", b"b", 2])
