"""WAIT and ROLE, and what INFO says of replicas."""

import pytest

from eraft._impl import resp
from tests.node.commands.conftest import RealRedis
from tests.node.commands.local_node import LocalNode
from tests.sim.opening import opened


def test_a_master_names_its_replicas() -> None:
    node = LocalNode(leads=True)
    session, other = node.connect(), 3 - node.node_id
    address = b"10.0.0.%d" % other
    assert node.execute(session, "ROLE") == [b"master", 0, [[address, b"6379", b"0"]]]
    shown = node.execute(session, "INFO replication")
    assert b"\r\nconnected_slaves:1\r\nslave0:ip=%b,port=6379,state=online," % address in shown


def test_a_replica_names_its_master() -> None:
    node = LocalNode()
    address = b"10.0.0.%d" % node.leader
    found = node.execute(node.connect(), "ROLE")
    assert found == [b"slave", address, 6379, b"connected", 0]


@pytest.mark.slow
@pytest.mark.parametrize(("nodes", "certain"), [(1, 0), (2, 1), (3, 1), (4, 2), (5, 2)])
def test_wait_counts_the_replicas_that_certainly_have_a_write(nodes: int, certain: int) -> None:
    world = opened(nodes=nodes)
    client = world.connect(world.leader(1))
    assert client.ask("SET k 1", "WAIT 9 0", "WAIT 0 0") == b"+OK\r\n" + b":%d\r\n" % certain * 2


@pytest.mark.ci
def test_errors_of_wait_are_those_of_redis(redis: RealRedis) -> None:
    node = LocalNode(leads=True)
    session = node.connect()
    for sent in ("WAIT x 0", "WAIT 1 x", "WAIT 1 -1", "WAIT x x", "WAIT 0 1.5"):
        args = sent.encode().split()
        assert resp.encode([node.execute(session, args)], 0, 1, 2) == redis.ask(args)


@pytest.mark.ci
def test_a_replica_refuses_wait() -> None:
    node = LocalNode()
    assert node.execute(node.connect(), "WAIT 0 0").startswith(b"ERR WAIT cannot be used with")
