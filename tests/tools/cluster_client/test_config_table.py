"""Queries on the JSON form of the config table."""

from eraft.tools.cluster_client import config_table


def test_numbers_of_removed_groups_and_nodes_are_not_used_again() -> None:
    table = {"groups": {"0": {}, "2": {}}, "nodes": {"1": {}, "10": {}}}
    for removed, group, node in (([], 3, 11), ([12], 13, 13)):
        table |= {"removed_groups": removed, "removed_nodes": removed}
        assert config_table.next_group(table) == group
        assert config_table.next_node(table) == node
