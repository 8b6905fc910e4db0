"""Operators' commands take turns, and end early once the operator has left."""

from collections.abc import Iterator

import pytest

from eraft import limits
from eraft.node.admin.admin_client import AdminClient
from eraft.shardkv import scan
from tests.sim.opening import opened


def test_an_operator_gets_one_command_a_turn() -> None:
    """However many are sent at once, clients wait for one."""
    world = opened(nodes=1)
    admin = AdminClient(world.nodes[1], lambda: None, lambda why, at_once: None)
    with world.acting(1):
        admin.receive(b"STATUS\r\n" * 100)
        assert len(admin.replies.output) == 1
    world.settle()
    assert len(admin.replies.output) == 100


@pytest.mark.parametrize("port", ["client", "admin"])
def test_keys_are_not_counted_for_clients_that_are_gone(
    port: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def endless(*_: object) -> Iterator[int]:
        while True:
            yield 0

    world = opened(nodes=1)
    node = world.nodes[1]
    monkeypatch.setattr(scan, "execute", endless)
    monkeypatch.setattr(scan, "count_all", endless)
    client = world.connect(1)
    admin = AdminClient(node, lambda: None, lambda why, at_once: None)
    if port == "client":
        client.send("DBSIZE")
    else:
        with world.acting(1):
            admin.receive(b"STATUS KEYS\r\n")
    for _ in range(100):
        world.step()
    assert node.turn.jobs
    client.hang_up()
    admin.on_lost()
    for _ in range(100):
        world.step()
    assert not node.turn.jobs


@pytest.mark.slow
def test_operators_that_are_gone_leave_the_metaserver_to_others() -> None:
    world = opened()
    world.network.block(1, 2)
    world.network.block(1, 3)
    world.until(lambda: not world.nodes[1].leader_of(0))
    for _ in range(limits.META_REQUESTS):
        gone = AdminClient(world.nodes[1], lambda: None, lambda why, at_once: None)
        with world.acting(1):
            gone.receive(b"META QUERY\r\n")
        gone.on_lost()
    world.tick()
    world.heal()
    assert world.meta(1, "QUERY").startswith(b"$")
