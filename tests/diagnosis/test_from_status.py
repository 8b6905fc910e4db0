"""What the replies to STATUS say of a node that gives none."""

from eraft.diagnosis import from_status


def test_a_node_with_an_outdated_table_does_not_vouch_for_one_that_it_may_not_know():
    nodes = {
        1: {"table_version": 6, "unconnected": []},
        2: {"table_version": 5, "unconnected": []},
        3: {"table_version": 6, "unconnected": [{"node_id": 4, "refusal": None}]},
        4: {"error": "Connection refused"},
    }
    from_status.mark_silent(nodes, 6)
    assert nodes[4]["connected_to"] == [1]
