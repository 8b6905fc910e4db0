"""What CLUSTER LINKS shows of the connections with other nodes."""

from types import SimpleNamespace

from eraft.net.node_ports import describe_links
from eraft.node.observers import Link
from eraft.node.peers.handshake import BULK, MAIN


def connection(opened_ms: int, unsent_bytes: int) -> SimpleNamespace:
    return SimpleNamespace(opened_ms=opened_ms, unsent_bytes=unsent_bytes)


def test_both_channels_of_a_node_are_one_link_in_each_direction() -> None:
    dialled = {
        (3, MAIN): connection(0, 0),  # not connected
        (3, BULK): connection(30, 1),
        (2, MAIN): connection(20, 100),
        (2, BULK): connection(21, 5),
    }
    accepted = {(3, MAIN): connection(31, 7)}
    links = describe_links(SimpleNamespace(links=dialled), SimpleNamespace(known=accepted))
    assert links == [Link(2, True, 20, 105), Link(3, False, 31, 7)]
