"""A subscriber misses nothing and gets nothing twice, or it is closed."""

import pytest

from eraft import databases, limits
from eraft._impl import frames, hashing
from eraft.errors import ProtocolError
from eraft.node.events import event_frames
from eraft.node.events.event_frames import Follow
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
from tests.sim.conversation import encoded
from tests.sim.event_faults import lose_events
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow


def publish(world: World, *texts: object, node_id: int = FRONT) -> None:
    client = world.connect(node_id)
    for text in texts:
        assert answer(world, client, f"PUBLISH news {text}").startswith(b":")


@pytest.mark.parametrize("mode", MODES)
def test_a_new_leader_has_the_messages_that_died_with_the_old_one(mode: str) -> None:
    world = cluster(mode)
    client = subscribed(world, FRONT)
    publish(world, 1)
    intercept(world, leader_of(world), frames.EVENTS)
    publish(world, 2, 3)
    assert messages(client) == [b"1"]
    world.crash(leader_of(world))
    publish(world, 4)
    world.until(lambda: len(messages(client)) >= 4)
    assert messages(client) == [b"1", b"2", b"3", b"4"]
    assert not client.closed


@pytest.mark.parametrize("command", ["PUBLISH news 1", "EVAL \"redis.call('publish','news',1)\" 0"])
def test_a_message_is_delivered_only_once_it_is_committed(command: str) -> None:
    world = cluster()
    leader = leader_of(world)
    client = subscribed(world, leader)
    world.isolate(leader)
    world.connect(leader).send(command)
    world.tick(30)
    assert not client.received
    world.heal()
    world.until(lambda: messages(client) == [b"1"])


def test_a_follower_that_lacks_messages_closes_no_subscriber() -> None:
    """A deposed leader keeps its open requests, even while a snapshot replaces its replica."""
    world = cluster()
    client, leader = subscribed(world, FRONT), leader_of(world)
    follower = next(it for it in world.table.groups[gid_of(world)].node_ids if it != leader)
    requests = intercept(world, FRONT, frames.FOLLOW)
    publish(world, 1, 2)
    for change in ("REMOVE", "ADD"):
        world.meta(1, "REPLICAS", str(gid_of(world)), change, str(follower))
        world.until(lambda: not world.table.groups[gid_of(world)].changing)
    for _, body in list(requests):
        deliver(world, FRONT, frames.FOLLOW, follower, body)
    world.tick(10)
    release(world, FRONT)
    world.until(lambda: client.closed or messages(client) == [b"1", b"2"])
    assert not client.closed


def test_a_replica_that_has_just_joined_can_lead_without_closing_subscribers(monkeypatch) -> None:
    """Its ring begins at its snapshot, behind the entry that has added it."""
    monkeypatch.setattr(limits, "EVENTS_PROGRESS_S", 1000)
    world = cluster()
    client, gid, leader = subscribed(world, FRONT), gid_of(world), leader_of(world)
    new, other = (it for it in world.table.groups[gid].node_ids if it != leader)
    publish(world, 1)
    for change, node_id in (("REMOVE", new), ("ADD", new), ("REMOVE", other), ("REMOVE", leader)):
        world.meta(1, "REPLICAS", str(gid), change, str(node_id))
        world.until(lambda: not world.table.groups[gid].changing)
    publish(world, 2)
    world.until(lambda: client.closed or messages(client) == [b"1", b"2"])
    assert not client.closed


def test_an_answer_that_comes_twice_is_handed_out_once() -> None:
    world = cluster()
    client, leader = subscribed(world, FRONT), leader_of(world)
    kept = intercept(world, leader, frames.EVENTS)
    publish(world, 1)
    for to, body in kept * 2:
        deliver(world, leader, frames.EVENTS, to, body)
    assert messages(client) == [b"1"]


def test_the_target_of_a_move_waits_for_the_last_messages_of_the_source() -> None:
    world = cluster()
    client = subscribed(world, FRONT)
    repair = lose_events(world, FRONT, gid_of(world))
    publish(world, 1)
    move(world)
    publish(world, 2)
    assert not client.received
    repair()
    world.until(lambda: messages(client) == [b"1", b"2"])


@pytest.mark.ci
@pytest.mark.parametrize("fetched", [True, False])
def test_a_group_that_leaves_is_a_gap_only_if_its_messages_were_not_fetched(fetched: bool) -> None:
    world = cluster()
    client, gid = subscribed(world, FRONT), gid_of(world)
    if not fetched:
        lose_events(world, FRONT, gid)
    publish(world, 1)
    assert world.meta(1, "LEAVE", str(gid)).startswith(b"$")
    world.until(lambda: gid in world.nodes[FRONT].table.removed_groups, 2000)
    publish(world, 2)
    assert messages(client) == ([b"1", b"2"] if fetched else [])
    assert bool(client.closed) != fetched


@pytest.mark.parametrize("mode", MODES)
def test_a_group_that_joins_is_followed_from_its_first_entry(mode: str) -> None:
    world = cluster(mode)
    client = subscribed(world, FRONT)
    repair = lose_events(world, FRONT, 3)  # so the group has messages before its first answer
    assert world.meta(1, "JOIN", "3", "1", "2", "3").startswith(b"$")
    assert world.meta(1, "MOVE", "3", str(databases.BUCKET_OF[0])).startswith(b"$")
    world.until(lambda: gid_of(world) == 3, 2000)
    publish(world, 1, 2)
    assert not client.received
    repair()
    world.until(lambda: bool(client.received))
    publish(world, 3)
    assert (messages(client), client.closed) == ([b"1", b"2", b"3"], "")


@pytest.mark.parametrize("frame_bytes", [1, 250], ids=["one entry", "several entries"])
def test_a_backlog_beyond_one_frame_arrives_whole(monkeypatch, frame_bytes: int) -> None:
    monkeypatch.setattr(limits, "EVENTS_FRAME_BYTES", frame_bytes)
    world = cluster()
    client, texts = subscribed(world, FRONT), [str(number) * 60 for number in range(7)]
    repair = lose_events(world, FRONT, gid_of(world))
    publish(world, *texts)
    assert not client.received
    repair()
    world.until(lambda: texts[-1].encode() in client.received)
    assert (messages(client), client.closed) == ([*map(str.encode, texts)], "")


def test_a_gap_closes_the_subscribers_and_new_ones_are_served(monkeypatch) -> None:
    monkeypatch.setattr(limits, "EVENT_RINGS_BYTES", 500)
    world = cluster()
    client = subscribed(world, FRONT)
    intercept(world, leader_of(world), frames.EVENTS)
    publish(world, 1, 2, 3, 4)
    release(world, leader_of(world))
    world.until(lambda: bool(client.closed))
    assert "no longer has" in client.closed
    assert not client.received
    client = subscribed(world, FRONT)
    publish(world, 5)
    assert messages(client) == [b"5"]


@pytest.mark.parametrize("mode", MODES)
def test_a_node_that_is_cut_off_closes_its_subscribers(mode: str) -> None:
    world = cluster(mode)
    client = subscribed(world, FRONT)
    world.isolate(FRONT)
    world.until(lambda: "cut off" in client.closed, 80)


def test_the_first_subscriber_needs_a_leader_of_each_group() -> None:
    world = cluster()
    earlier = subscribed(world, 4)
    world.crash(1)
    world.crash(2)
    first = world.connect(FRONT)
    first.send("SUBSCRIBE news")
    world.tick(70)
    assert not first.received
    world.until(lambda: first.received.startswith(b"-CLUSTERDOWN"), 10)
    world.start(1)
    world.until(lambda: bool(world.leader(1)))
    publish(world, 1)
    world.until(lambda: messages(earlier) == [b"1"])


def test_the_recovery_of_a_group_is_a_gap() -> None:
    world = cluster()
    client = subscribed(world, FRONT)
    world.crash(1)
    world.crash(2)
    world.tick(100)
    assert not client.closed
    assert world.admin(3, "RECOVER", "1", "ACCEPT-DATA-LOSS").startswith(b"$")
    world.until(lambda: "recovered" in client.closed)
    client = subscribed(world, FRONT)
    publish(world, 1)
    assert messages(client) == [b"1"]


def test_nothing_is_asked_without_subscribers_and_rings_are_emptied(monkeypatch) -> None:
    monkeypatch.setattr("eraft.node.events.event_fetcher.FOLLOW_LINGER_S", 0.2)
    monkeypatch.setattr(limits, "EVENT_RING_S", 0.2)
    world = cluster()
    client = subscribed(world, FRONT)
    world.tick(10)
    publish(world, 1)
    assert messages(client) == [b"1"]
    client.hang_up()
    world.tick(10)
    asked = intercept(world, FRONT, frames.FOLLOW)
    world.tick(20)
    assert not asked
    assert not any(it.ring.size_bytes for it in world.nodes[2].router.groups.values())


def test_a_shard_channel_is_served_by_its_group_until_its_bucket_moves() -> None:
    world = cluster("cluster")
    gid = owner_of(world, b"news")
    for command in ("SSUBSCRIBE news", "SPUBLISH news 0"):
        assert world.connect(FRONT).ask(command).startswith(b"-MOVED")
    leader = world.leader(gid)
    follower = next(it for it in world.table.groups[gid].node_ids if it != leader)
    clients = [subscribed(world, it, "READONLY", "SSUBSCRIBE news") for it in (leader, follower)]
    assert world.connect(leader).ask("SPUBLISH news 1") == b":1\r\n"
    assert world.meta(1, "MOVE", str(3 - gid), str(hashing.bucket_of(b"news"))).startswith(b"$")
    world.until(lambda: owner_of(world, b"news") != gid)
    for client in clients:
        assert client.received == replies(
            [b"smessage", b"news", b"1"], [b"sunsubscribe", b"news", 0]
        )
        assert client.ask("PING") == b"+PONG\r\n"


def test_in_standalone_mode_a_shard_channel_outlasts_a_move() -> None:
    world = cluster()
    client = subscribed(world, FRONT, "SSUBSCRIBE {db0}")
    move(world)
    answer(world, world.connect(FRONT), "SPUBLISH {db0} 1")
    assert messages(client) == [b"1"]


def test_in_cluster_mode_a_message_waits_for_the_writes_of_its_connection() -> None:
    world = opened()
    publish(world, 0, node_id=world.leader(1))
    client, relayed = (
        world.connect(world.leader(1)),
        intercept(world, world.leader(1), frames.RELAY),
    )
    world.isolate(world.leader(1))
    client.ask("SET k v", "PUBLISH news 1")
    assert not relayed


def test_in_cluster_mode_each_leader_takes_a_script_that_only_publishes() -> None:
    world = opened(2, 7, replicas=3, members=1)
    client = subscribed(world, 1)
    for gid in (1, 2):
        script = f"EVAL \"return redis.call('publish', 'news', {gid})\" 0"
        assert answer(world, world.connect(world.leader(gid)), script) == b":0\r\n"
    assert messages(client) == [b"1", b"2"]


def test_malformed_frames_are_refused() -> None:
    world = opened()
    request = Follow(1, 1, 1, 5)
    counts = event_frames.encode_channels(0, [(0, b"news", 1)])
    for kind, body in (
        (frames.FOLLOW, b"short"),
        (frames.EVENTS, b"short"),
        (frames.EVENTS, event_frames.encode_events(request, 6, b"*1\r\n$9\r\ncut")),
        (frames.EVENTS, event_frames.encode_events(request, 4, b"")),
        (frames.EVENTS, event_frames.encode_events(request, 5, encoded(b"message", b"a", b"b"))),
        (frames.CHANNELS, b"short"),
        (frames.CHANNELS, counts[:-1]),
        (frames.CHANNELS, counts + event_frames.encode_ack(1)[:-1]),
        (frames.CHANNELS, event_frames.encode_channels(0, [(3, b"news", 1)])),
        (frames.CHANNELS, event_frames.encode_channels(0, [(1, b"?" * 2000, 1)])),
    ):
        with pytest.raises(ProtocolError):
            world.inbounds[1].take(2, kind, body)


@pytest.mark.parametrize("event", [b"unknown", b"message news", b"activated a b c d"])
def test_a_malformed_event_is_a_gap(event: bytes) -> None:
    world = cluster()
    client, asked = subscribed(world, FRONT), intercept(world, FRONT, frames.FOLLOW)
    world.until(lambda: bool(asked))
    leader, request = asked[0][0], event_frames.decode_follow(asked[0][1])
    body = event_frames.encode_events(request, request.after + 1, encoded(*event.split()))
    deliver(world, leader, frames.EVENTS, FRONT, body)
    assert "malformed" in client.closed
