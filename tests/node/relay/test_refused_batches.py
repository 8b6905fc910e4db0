"""A refusal is a subclass of bytes, which a compiled `bytes` argument does not take."""

from eraft._impl import frames, resp
from eraft.node.relay import relay_frames
from eraft.node.relay.relay_frames import WRITES, Answer
from tests.node.relay.fronts import FRONT, deliver, intercept, leader_of, release


def test_a_repeated_batch_stops_no_leader_whose_disks_are_full(world):
    leader = leader_of(world)
    for node_id in world.ids:
        with world.acting(node_id) as node:
            node.on_free_disk(0)
    answers = intercept(world, leader, frames.RELAYED)
    second_attempt = WRITES, 0, 1, 1, 2
    command = resp.encode_command([b"SET", b"{db0}k", b"v"])
    body = relay_frames.encode_request(second_attempt, 0, command, [])
    deliver(world, FRONT, frames.RELAY, leader, body)
    _, answer, data = relay_frames.decode_answer(answers[0][1])
    assert (answer, data[:7]) == (Answer.REFUSED, b"MISCONF")


def test_a_leader_serves_its_own_clients_after_an_interception(world):
    leader = leader_of(world)
    intercept(world, leader, frames.RELAYED)
    release(world, leader)
    client = world.connect(leader)
    client.send("SET k v")
    world.until(lambda: bool(client.received))
    assert client.received == b"+OK\r\n"
