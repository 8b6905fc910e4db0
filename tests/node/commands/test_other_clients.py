"""In standalone mode CLIENT LIST, KILL and UNBLOCK reach the clients of all nodes."""

import re
from dataclasses import replace

import pytest

from eraft._impl import frames, reply_codec
from eraft.errors import ProtocolError
from eraft.node.commands import other_clients
from eraft.node.inbound import Inbound
from tests.node.relay.fronts import OK, answer, replies
from tests.sim.conversation import Conversation
from tests.sim.opening import opened
from tests.sim.world import World


@pytest.fixture
def world() -> World:
    world = opened(mode="standalone")
    world.tick(4)
    return world


def named(world: World, node_id: int, name: str) -> Conversation:
    client = world.connect(node_id)
    client.client.session.addr = f"{name}:1"
    answer(world, client, f"CLIENT SETNAME {name}")
    return client


def names(text: bytes) -> list[bytes]:
    return re.findall(rb" name=(\w+)", text)


def test_the_list_has_the_clients_of_all_nodes(world: World) -> None:
    a, b, c = (named(world, node_id, name) for node_id, name in enumerate("abc", 1))
    answer(world, a, "HELLO 3", "SUBSCRIBE news")
    for options, shown in {
        "": [b"a", b"b", b"c"],
        "LOCAL": [b"b"],
        "TYPE pubsub": [b"a"],
        "TYPE pubsub LOCAL": [],
        f"ID {c.client.session.id} {b.client.session.id} 7": [b"b", b"c"],
    }.items():
        assert names(answer(world, b, f"CLIENT LIST {options}")) == shown


def test_the_list_keeps_its_place_in_a_pipeline_and_a_transaction(world: World) -> None:
    named(world, 1, "a")
    client = named(world, 2, "b")
    text = answer(world, client, "SET k 1", "CLIENT LIST", "MULTI", "CLIENT LIST", "GET k", "EXEC")
    assert names(text) == [b"a", b"b"] * 2
    assert text.startswith(OK) and text.endswith(replies(b"1"))


def test_a_silent_node_is_left_out(world: World) -> None:
    clients = [named(world, node_id, name) for node_id, name in enumerate("abc", 1)]
    world.network.block(1, 3)
    assert names(answer(world, clients[0], "CLIENT LIST")) == [b"a", b"b"]


def test_a_node_lists_in_slices_and_up_to_a_limit(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    for number in range(5):
        named(world, 1, f"c{number}")
    monkeypatch.setattr(other_clients, "LISTED_AT_ONCE", 2)
    assert len(names(answer(world, world.connect(2), "CLIENT LIST"))) == 5
    monkeypatch.setattr(other_clients, "LISTED_BYTES", 1)
    assert len(names(answer(world, world.connect(2), "CLIENT LIST"))) <= 1


@pytest.mark.slow
@pytest.mark.parametrize("selector", ["ID {id}", "ADDR far:1", "far:1"])
def test_a_listed_client_can_be_killed(world: World, selector: str) -> None:
    far, other, client = named(world, 1, "far"), named(world, 1, "other"), world.connect(2)
    command = "CLIENT KILL " + selector.format(id=far.client.session.id)
    has_filter = " " in selector
    assert answer(world, client, "SET k 1", command) == OK + (replies(1) if has_filter else OK)
    assert far.closed and not other.closed
    world.nodes[1].disconnect(far.client)
    missed = replies(0) if has_filter else b"-ERR No such client\r\n"
    assert answer(world, client, command) == missed


@pytest.mark.parametrize("selector", ["TYPE normal", "USER default"])
def test_other_filters_kill_the_clients_of_all_nodes(world: World, selector: str) -> None:
    far, near, client = named(world, 1, "far"), named(world, 2, "near"), world.connect(2)
    assert answer(world, client, f"CLIENT KILL {selector}") == replies(2)
    assert near.closed and far.closed and not client.closed


def test_a_client_that_kills_itself_with_the_others_gets_their_number(world: World) -> None:
    far, client = named(world, 1, "far"), world.connect(2)
    client.send("CLIENT KILL USER default SKIPME no")
    world.until(lambda: bool(client.received))
    assert client.received == replies(2) and far.closed and client.closed


def test_a_listed_client_can_be_unblocked(world: World) -> None:
    far, client = world.connect(1), world.connect(2)
    far.ask("BLPOP list 0")
    world.tick(4)
    command = f"CLIENT UNBLOCK {far.client.session.id} ERROR"
    assert answer(world, client, command) == replies(1)
    assert answer(world, far).startswith(b"-UNBLOCKED")
    assert answer(world, client, command) == replies(0)


def test_the_list_is_local_in_cluster_mode() -> None:
    world = opened()
    named(world, 1, "a")
    assert names(named(world, 2, "b").ask("CLIENT LIST")) == [b"b"]


@pytest.mark.slow
def test_the_list_is_local_before_an_upgrade_is_finished(world: World) -> None:
    named(world, 1, "a")
    router = world.nodes[2].router
    router.set_table(replace(router.table, protocol=3))
    assert names(named(world, 2, "b").ask("CLIENT LIST")) == [b"b"]


def test_a_malformed_frame_about_clients_is_refused(world: World) -> None:
    values = (7, [], [b"CLIENT"], [b"CLIENT", b"PAUSE"], [b"CLIENT", 1])
    requests = [bytes(9) + reply_codec.encode(it) for it in values]
    for body in (b"", bytes(9), b"\1" + bytes(8) + b"*0\r\n", *requests):
        with pytest.raises(ProtocolError):
            Inbound(world.nodes[1]).take(2, frames.CLIENTS, body)
