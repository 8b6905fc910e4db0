"""Before `eraft upgrade finish`, no node gets a frame of pub/sub that it does not know."""

import struct

import pytest

from eraft._impl import frames
from eraft.node.events import event_frames
from tests.node.events.subscribers import subscribed
from tests.node.relay.fronts import answer, intercept, release, shard_of
from tests.sim.opening import opened


@pytest.mark.parametrize(
    ("command", "refusal"),
    [
        ("PUBLISH news 1", b"-ERR 'publish' needs the upgrade"),
        ("SUBSCRIBE news", b"-ERR 'subscribe' needs the upgrade"),
        ("CONFIG SET notify-keyspace-events EA", b"-LOADING"),
    ],
)
def test_a_new_node_sends_nothing_before_it_knows_the_protocol(monkeypatch, command, refusal):
    monkeypatch.setattr("tests.sim.world.PROTOCOL", 2)
    world = opened()
    node = world.nodes[world.add(world.metaserver)]
    with world.acting(node.node_id):
        node.authenticator.learn(world.nodes[1].authenticator.copy)
    assert (world.table.protocol, node.table.opened) == (2, False)
    sent = [intercept(world, node.node_id, kind) for kind in (frames.RELAY, frames.FOLLOW)]
    reply = answer(world, world.connect(node.node_id), command)
    assert not any(sent)
    assert not world.nodes[1].authenticator.copy.notifications
    assert reply.startswith(refusal)


def test_a_client_of_a_new_node_gets_the_fast_path_with_the_first_table():
    world = opened()
    node = world.nodes[world.add(world.metaserver)]
    with world.acting(node.node_id):
        node.authenticator.learn(world.nodes[1].authenticator.copy)
        node.authenticator.use_protocol(world.table.protocol)  # a change would sync all sessions
    parser = world.connect(node.node_id).client.parser
    assert not parser.fast
    with world.acting(node.node_id):
        node.catalog._on_table(world.table)
    assert parser.fast


def test_nodes_of_protocol_3_get_nothing_of_barriers(monkeypatch) -> None:
    monkeypatch.setattr("tests.sim.world.PROTOCOL", 3)
    world = opened(mode="standalone")
    leader = world.leader(1)
    front = leader % 3 + 1
    client = subscribed(world, front)
    asked, told = (intercept(world, front, it) for it in (frames.FOLLOW, frames.CHANNELS))
    assert client.ask("SUBSCRIBE other").endswith(b":2\r\n")
    assert not asked
    assert [event_frames.decode_channels(body)[2] for _, body in told] == [b"", b""]
    client.received, answers = b"", intercept(world, leader, frames.EVENTS)
    for number in range(3):
        answer(world, world.connect(leader), f"PUBLISH news {number}")
    release(world, front)
    world.until(lambda: len(answers) > 1)
    assert [it[0] for it in event_frames.decode_events(answers[-1][1])[2]] == [b"message"] * 3


def test_a_front_of_protocol_3_is_told_the_last_event_of_its_writes(monkeypatch) -> None:
    monkeypatch.setattr("tests.sim.world.PROTOCOL", 3)
    world = opened(mode="standalone")
    leader = world.leader(1)
    front = leader % 3 + 1
    subscribed(world, front)
    answers = intercept(world, leader, frames.RELAYED)
    world.connect(front).send("PUBLISH news 1")
    world.until(lambda: bool(answers))
    *_, gid, index = struct.unpack_from("<BBQQQBIQ", answers[0][1])
    assert gid == 1
    assert index == shard_of(world).ring.last_index > 0
