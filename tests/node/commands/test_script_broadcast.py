"""SCRIPT LOAD and SCRIPT FLUSH reach the other nodes."""

from dataclasses import replace

import pytest

from eraft import limits
from eraft._impl import frames
from eraft.errors import ProtocolError
from eraft.node.inbound import Inbound
from tests.sim.conversation import Conversation
from tests.sim.opening import opened
from tests.sim.world import World


@pytest.fixture(params=["cluster", "standalone"])
def world(request: pytest.FixtureRequest) -> World:
    return opened(mode=request.param)


@pytest.fixture
def client(world: World) -> Conversation:
    return world.connect(world.others(world.leader(1))[0])


@pytest.mark.slow
def test_the_leader_runs_a_script_that_another_node_has_loaded(
    world: World, client: Conversation
) -> None:
    sha1 = client.ask("SCRIPT LOAD 'return 7'").split()[1].decode()
    assert world.connect(world.leader(1)).ask(f"EVALSHA {sha1} 1 a") == b":7\r\n"


def test_nothing_is_sent_before_an_upgrade_is_finished() -> None:
    world = opened()
    router = world.nodes[1].router
    router.set_table(replace(router.table, protocol=2))
    assert world.connect(1).ask("SCRIPT LOAD return").startswith(b"$40")
    assert [len(it.service.context.scripts.cache) for it in world.nodes.values()] == [1, 0, 0]


@pytest.mark.slow
def test_all_nodes_have_loaded_or_flushed_before_the_reply(
    world: World, client: Conversation
) -> None:
    caches = [node.service.context.scripts.cache for node in world.nodes.values()]
    seen = []
    client.on_data = lambda: seen.append([len(cache) for cache in caches])
    client.ask("SCRIPT LOAD return")
    client.ask("SCRIPT FLUSH")
    assert seen == [[1, 1, 1], [0, 0, 0]]


@pytest.mark.slow
@pytest.mark.parametrize("own", ["SCRIPT LOAD return", "EVAL return 0"])
@pytest.mark.parametrize("order", [1, -1])
def test_a_node_of_a_cluster_keeps_its_own_script_when_another_flushes(
    own: str, order: int
) -> None:
    world = opened()
    for node_id, command in [(1, "SCRIPT LOAD return"), (2, own)][::order]:
        world.connect(node_id).ask(command)
    world.connect(1).ask("SCRIPT FLUSH")
    assert world.nodes[2].service.context.scripts.cache


def test_a_flushed_copy_does_not_run_though_it_was_used_last() -> None:
    world = opened()
    sender, other = world.connect(1), world.connect(2)
    sha1 = sender.ask("SCRIPT LOAD 'return 7'").split()[1].decode()
    assert other.ask(f"EVALSHA {sha1} 0") == b":7\r\n"
    sender.ask("SCRIPT FLUSH")
    assert other.ask(f"EVALSHA {sha1} 0").startswith(b"-NOSCRIPT")


def test_a_copy_stays_until_all_its_senders_have_flushed() -> None:
    world = opened()
    for node_id in (1, 2):
        world.connect(node_id).ask("SCRIPT LOAD return")
    for node_id, left in ((1, 1), (2, 0)):
        world.connect(node_id).ask("SCRIPT FLUSH")
        assert len(world.nodes[3].service.context.scripts.cache) == left


@pytest.mark.slow
def test_a_node_may_flush_a_copy_before_its_sender_does() -> None:
    world = opened()
    world.connect(1).ask("SCRIPT LOAD return")
    for node_id in (2, 1):
        assert world.connect(node_id).ask("SCRIPT FLUSH") == b"+OK\r\n"


def test_a_node_of_a_cluster_keeps_its_own_scripts_longest(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "SCRIPTS", 2)
    world = opened()
    sha1 = world.connect(1).ask("SCRIPT LOAD return").split()[1]
    world.connect(2).ask("SCRIPT LOAD 'return 1'", "SCRIPT LOAD 'return 2'")
    assert sha1 in world.nodes[1].service.context.scripts.cache


@pytest.mark.slow
def test_a_silent_node_only_delays_script_load(world: World, client: Conversation) -> None:
    world.network.block(client.node_id, world.others(client.node_id, world.leader(1))[0])
    assert client.ask("SCRIPT LOAD return") == b""
    world.until(lambda: client.received.startswith(b"$40"), ticks=15)


@pytest.mark.slow
def test_a_malformed_frame_about_scripts_is_refused(world: World) -> None:
    for body in (b"", b"\0", b"\7" + bytes(8)):
        with pytest.raises(ProtocolError):
            Inbound(world.nodes[1]).take(2, frames.SCRIPTS, body)


@pytest.mark.slow
def test_a_node_that_is_down_does_not_delay_script_load(world: World, client: Conversation) -> None:
    [down] = world.others(client.node_id, world.leader(1))
    availability = world.nodes[client.node_id].service.context.availability
    world.crash(down)
    world.until(lambda: not availability.is_up(down))
    assert client.ask("SCRIPT LOAD return").startswith(b"$40")
