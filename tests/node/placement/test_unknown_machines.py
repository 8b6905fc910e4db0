"""Nodes whose machines are unknown do not count as sharing one."""

from eraft.node.placement.leadership import next_transfer


def test_a_leader_stays_on_a_node_whose_machine_is_unknown() -> None:
    leads, successors = {1: 1, 2: 2}, {1: [3]}
    assert next_transfer(1, leads, successors, {1: "a", 2: "a", 3: "b"}) == (1, 3)
    assert next_transfer(1, leads, successors, {1: "", 2: "", 3: "b"}) is None
