"""Which nodes run, but take no part in their cluster, and why."""

import pytest

from eraft.diagnosis import inactive
from eraft.diagnosis.advice import next_step


def node(unconnected=(), uptime_s=60.0, **more):
    others = [{"node_id": it, "refusal": why} for it, why in dict(unconnected).items()]
    return {"uptime_s": uptime_s, "quarantined": None, "unconnected": others, **more}


DOWN = {"error": "Connection refused"}


@pytest.mark.parametrize(
    ("nodes", "found"),
    [
        ([node(), node(), node()], {}),
        ([node({2: None}), DOWN, node({2: None})], {}),
        # Only one side of a refusal may report it, and the other one may be at fault.
        (
            [node({3: "x"}), node(), node({2: "refuses this one: 'y'"})],
            {3: "refused by nodes 1 and 2: x; y"},
        ),
        ([node({2: "x"}), node(uptime_s=1)], {2: "refused by node 1: x"}),
        ([node({2: "x"}), node(quarantined="why")], {}),
        ([node({2: "x"}), node(formatted_again=True)], {}),
        # Cut off, without a refusal
        (
            [node({3: None}), node({3: None}), node({1: None, 2: None})],
            {3: "no connection to nodes 1 and 2"},
        ),
        ([node({2: None}), node({1: None}), node()], {}),
        ([node(), node({1: None, 3: None}, uptime_s=1), node()], {}),
        ([node(unregistered="no answer"), node()], {1: "not registered: no answer"}),
        ([node(disk_busy_s=12.3), node()], {1: "its disk has not answered for 12 s"}),
        # Nodes of 040397c do not tell any of this.
        ([{"uptime_s": 60, "quarantined": None}, node()], {}),
    ],
)
def test_nodes_that_take_no_part(nodes, found):
    nodes = dict(enumerate(nodes, start=1))
    inactive.mark(nodes)
    assert {it: one["inactive"] for it, one in nodes.items() if one["inactive"]} == found


def test_what_to_do_is_said():
    assert next_step("refused by node 1: its cluster uses version 2") == (
        "start it with a newer eraft"
    )
    assert next_step("anything else") == "see its log for details"
