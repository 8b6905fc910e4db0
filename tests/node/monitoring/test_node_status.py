"""The status document of a node."""

from dataclasses import replace

from eraft.node.monitoring import node_status
from tests.sim.world import World


def test_a_published_port_is_reached_directly_at_the_port_that_is_bound() -> None:
    node = World(nodes=1).nodes[1]
    node.options = replace(
        node.options, client="0.0.0.0:6379", advertise_client="127.0.0.1:6381", admin="0.0.0.0:8000"
    )
    assert node_status.of_node(node, {})["direct"] == {"127.0.0.1:6381": "10.0.0.1:6379"}


def test_each_election_counts_once() -> None:
    world = World(nodes=1)
    node = world.nodes[1]
    world.until(lambda: world.ready(0))
    assert node.counters["elections_won"] == 1
