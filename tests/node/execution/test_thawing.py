"""A node that has stood still executes no idempotent request from before."""

import pytest

from eraft import limits
from eraft._impl import frames
from eraft.node.thawing import thaw
from tests.node.clients.pipelines import pipeline
from tests.node.execution.places import BARE_FRONT, CLUSTER, only_in
from tests.node.relay.fronts import answer, intercept, release
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow

REQUESTS = {
    "fast path": pipeline("ERAFT.ONCE k t INCR k"),
    "value": pipeline("ERAFT.ONCE k t GETSET k 1"),
    "expensive": encoded(*b"ERAFT.ONCE k t SET k".split(), bytes(2 * limits.CHEAP_WRITE_BYTES)),
    "script": pipeline("ERAFT.ONCE k t EVAL redis.call('incr',KEYS[1]) 1 k"),
    "transaction": pipeline("MULTI", "ERAFT.ONCE k t", "INCR k", "EXEC"),
    "script in a transaction": pipeline(
        "MULTI", "ERAFT.ONCE k t", "INCR k", "EVAL return 1 k", "EXEC"
    ),
}
each_request = pytest.mark.parametrize("sent", REQUESTS.values(), ids=REQUESTS)


@pytest.fixture
def client(place):
    client = place.connect()
    answer(place.world, client, "ERAFT.ONCE n first INCR n")
    return client


@each_request
def test_a_token_closes_an_older_connection_behind_its_replies(place, world, client, sent):
    with world.acting(place.node_id) as node:
        thaw(node)
    client.send(pipeline("INCR n") + sent + pipeline("INCR n"))
    world.until(lambda: client.closed and client.received.startswith(b":2\r\n"))
    assert answer(world, place.connect(), "EXISTS k", "GET n") == b":0\r\n$1\r\n2\r\n"
    assert answer(world, place.connect(), sent, "EXISTS k").endswith(b":1\r\n")


@each_request
def test_a_queued_request_is_not_executed(place, world, client, sent):
    with world.acting(place.node_id) as node:
        client.client.receive(sent)
        thaw(node)
    world.until(lambda: client.closed or b"-TRYAGAIN" in client.received)
    assert place.query(place.node_id, "INCR k") == 1


@only_in(CLUSTER)
def test_a_token_among_other_expensive_writes_is_not_executed(place, world, client):
    other = place.connect()
    with world.acting(place.node_id) as node:
        other.client.receive(encoded(b"SETRANGE", b"n", b"%d" % limits.CHEAP_WRITE_BYTES, b"x"))
        client.client.receive(REQUESTS["expensive"])
        thaw(node)
    assert answer(world, client).startswith(b"-TRYAGAIN")
    assert place.query(place.node_id, "EXISTS k") == 0


def test_other_clients_notice_nothing(place, world):
    client = place.connect()
    with world.acting(place.node_id) as node:
        client.client.receive(pipeline("INCR n", "EVAL return(7) 1 n"))
        thaw(node)
    assert answer(world, client, "INCR n") == b":1\r\n:7\r\n:2\r\n"


@only_in(BARE_FRONT)
def test_a_batch_is_repeated_without_its_tokens(place, world, client):
    lost, other = intercept(world, place.node_id, frames.RELAY), place.connect()
    with world.acting(place.node_id):
        client.client.receive(REQUESTS["fast path"])
        other.client.receive(pipeline("INCR n"))
    world.until(lambda: bool(lost))
    release(world, place.node_id)
    with world.acting(place.node_id) as node:
        thaw(node)
    assert answer(world, other, "EXISTS k") == b":2\r\n:0\r\n"
    assert client.received.startswith(b"-TRYAGAIN")


@only_in(BARE_FRONT)
def test_the_rest_of_a_stopped_batch_loses_its_tokens(place, world, client, monkeypatch):
    monkeypatch.setattr(limits, "BATCH_REPLY_BYTES", 9)  # for one reply
    other, leader = place.connect(), world.leader(1)
    kept = intercept(world, leader, frames.RELAYED)
    with world.acting(place.node_id):
        other.client.receive(pipeline("INCR n"))
        client.client.receive(REQUESTS["fast path"])
    world.until(lambda: bool(kept))
    release(world, leader)
    with world.acting(place.node_id) as node:
        world.inbounds[place.node_id].take(leader, frames.RELAYED, kept[0][1])
        thaw(node)
    assert answer(world, client).startswith(b"-TRYAGAIN")
    assert answer(world, other, "EXISTS k") == b":2\r\n:0\r\n"


@only_in(BARE_FRONT)
@each_request
def test_a_leader_leaves_a_waiting_batch_to_its_front(place, world, client, sent):
    kept = intercept(world, place.node_id, frames.RELAY)
    client.send(sent)
    world.until(lambda: bool(kept))
    with world.acting(place.leader) as node:
        world.inbounds[place.leader].take(place.node_id, frames.RELAY, kept[0][1])
        thaw(node)
    world.tick(2)
    assert place.query(place.leader, "INCR k") == 1
