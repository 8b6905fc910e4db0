"""Where a node is dialled."""

from eraft.metaserver.table import ConfigTable
from eraft.node.peers.addresses import candidates
from eraft.types import NodeAddress

TABLE = ConfigTable(
    nodes={
        node_id: NodeAddress(node_id, "s", "", peer, "", machine=machine)
        for node_id, peer, machine in ((1, "a:100", "m1"), (2, "a:101", "m1"), (3, "b:100", ""))
    }
)


def test_the_config_table_comes_first_and_no_address_twice() -> None:
    assert candidates(3, TABLE, "", "") == candidates(3, TABLE, "b:100", "3=b:100") == ["b:100"]
    assert candidates(3, TABLE, "c:1", "1=x:1; 3 = [::1]:2") == ["b:100", "c:1", "[::1]:2"]


def test_the_nodes_of_a_machine_move_together() -> None:
    assert [candidates(it, TABLE, "", "m1=new:200")[1] for it in (1, 2)] == ["new:200", "new:201"]
