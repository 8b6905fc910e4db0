"""Reads that are routed again keep the order of their connection."""

from tests.sim.conversation import Conversation
from tests.sim.world import World


def test_a_rerouted_read_waits_for_an_earlier_one(world: World, client: Conversation) -> None:
    client.ask("SET k 1")
    reader = world.connect(client.node_id)
    reader.send("GET k", "GET k")
    reads = world.nodes[reader.node_id].replicas[1].reads
    (first, second), reads.collecting = reads.collecting, []
    with world.acting(reader.node_id):
        second.reroute()
    world.tick()
    client.ask("SET k 2")
    with world.acting(reader.node_id):
        first.reroute()
    world.until(lambda: len(reader.received.split()) == 4)
    assert reader.received.split()[1::2] == [b"2", b"2"]
