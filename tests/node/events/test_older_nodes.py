"""Before `eraft upgrade finish`, nothing of pub/sub reaches another node."""

import pytest

from eraft._impl import frames
from tests.node.relay.fronts import answer, intercept
from tests.sim.opening import opened


@pytest.mark.parametrize(
    ("command", "refusal"),
    [
        ("PUBLISH news 1", b"-ERR unknown command"),
        ("SUBSCRIBE news", b"-ERR unknown command"),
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
