"""Commands that take long are noted, with the client that has sent them."""

import pytest

from eraft import limits
from tests.node.execution.places import ADDRESS, CLUSTER, Place
from tests.node.relay.fronts import answer
from tests.sim.conversation import Conversation, encoded
from tests.sim.world import World

SCRIPT = "EVAL return(redis.call([[INCR]],KEYS[1])) 1 k"
IN_CLUSTER_MODE = {"EVAL_RO return(1) 1 k": [], "FLUSHDB": ["FLUSHALL"]}
"""There a script without writes is timed until it has run, and an entry has no FLUSHDB."""


@pytest.fixture
def client(place: Place) -> Conversation:
    client = place.connect()
    client.ask("CLIENT SETNAME app", "SELECT 0" if place.name == CLUSTER else "SELECT 3")
    return client


def delay(place: Place, client: Conversation, *commands: str) -> None:
    """Send commands while the leader reaches no follower for four ticks, and await the replies."""
    for node_id in {1, 2, 3} - {place.leader}:
        place.world.cut_link(place.leader, node_id)
    client.send(*commands)
    place.world.tick(4)
    place.world.heal()
    answer(place.world, client)


def noted(place: Place, node_id: int) -> list[tuple[str, bytes, bytes]]:
    """Return the command, and the client's address and name, of each entry at a node."""
    entries = place.query(node_id, "SLOWLOG GET -1")
    return [(b" ".join(args).decode(), address, name) for *_, args, address, name in entries]


def test_only_slow_commands_are_counted_until_a_reset(place: Place, client: Conversation) -> None:
    client.ask("SET quick 1", "GET quick")
    delay(place, client, "SET slow 1")
    ((_, _, duration_us, *_),) = place.query(place.node_id, "SLOWLOG GET")
    assert duration_us > 150_000
    assert client.ask("SLOWLOG LEN", "SLOWLOG RESET", "SLOWLOG LEN") == b":1\r\n+OK\r\n:0\r\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        *("SET k 1 EX 100", "GET k", "MSET k 1 {k}2 2", "OBJECT ENCODING k", "SCAN 0"),
        *("PUBLISH news 1", "FLUSHALL", SCRIPT, *IN_CLUSTER_MODE),
    ],
)
def test_a_command_is_noted_as_it_was_sent_at_the_node_of_its_client(
    place: Place, client: Conversation, command: str
) -> None:
    delay(place, client, command)
    assert not any(noted(place, it) for it in place.world.others(place.node_id))
    shown = IN_CLUSTER_MODE.get(command, [command]) if place.name == CLUSTER else [command]
    assert noted(place, place.node_id) == [(it, ADDRESS, b"app") for it in shown]


def test_a_command_is_noted_without_its_token(place: Place, client: Conversation) -> None:
    delay(place, client, "ERAFT.ONCE k t INCR k")
    assert noted(place, place.node_id) == [("INCR k", ADDRESS, b"app")]


@pytest.mark.slow
@pytest.mark.parametrize("token", [[], ["ERAFT.ONCE k t"]])
def test_a_transaction_is_noted_with_its_first_command(
    place: Place, client: Conversation, token
) -> None:
    delay(place, client, "MULTI", *token, "INCR k", "EXEC")
    assert noted(place, place.node_id) == [("EXEC INCR k", ADDRESS, b"app")]


def test_all_commands_of_a_slow_batch_are_noted_with_their_clients(
    place: Place, client: Conversation
) -> None:
    other = place.connect()
    other.ask("CLIENT SETNAME other", f"SELECT {client.client.session.database}")
    with place.world.acting(place.node_id):  # in one turn
        other.client.receive(encoded(b"SET", b"c", b"3"))
        client.client.receive(encoded(b"SET", b"a", b"1") + encoded(b"SET", b"b", b"2"))
        for node_id in {1, 2, 3} - {place.leader}:
            place.world.cut_link(place.leader, node_id)
    delay(place, client)
    assert noted(place, place.node_id) == [
        ("SET b 2", ADDRESS, b"app"),
        ("SET a 1", ADDRESS, b"app"),
        ("SET c 3", ADDRESS, b"other"),
    ]


@pytest.mark.parametrize("name", ["GET", "INCR"])
def test_of_a_large_batch_the_last_commands_are_kept(
    place: Place, client: Conversation, name: str
) -> None:
    client.ask("CONFIG SET slowlog-max-len 2")
    delay(place, client, b"".join(encoded(name.encode(), b"{k}%d" % it) for it in range(9)))
    assert [it[0] for it in noted(place, place.node_id)] == [f"{name} {{k}}8", f"{name} {{k}}7"]


EACH_KIND = (
    *("SET k 1", "GET k", "HGET h f", "MGET k {k}2", "OBJECT ENCODING k", "SCAN 0", "DBSIZE"),
    *(SCRIPT, "EVAL_RO return(1) 1 k", "EVAL return(1) 0", "EVAL redis.call([[INFO]]) 1 k"),
    *("EVAL redis.call([[INCR]],[[k]]) 0", "RPUSH l a", "PUBLISH news 1"),
    *("XREAD STREAMS s 0", "WATCH k", "UNWATCH", "FLUSHALL"),
    *("CLIENT LIST", "SCRIPT LOAD return"),
)


@pytest.mark.slow
@pytest.mark.parametrize("at_once", [False, True])
def test_with_a_threshold_of_0_each_command_is_noted_once(
    place: Place, client: Conversation, at_once: bool
) -> None:
    for node in place.world.nodes.values():
        node.turn.slow_s = 0.0
    for commands in [EACH_KIND] if at_once else zip(EACH_KIND):
        answer(place.world, client, *commands)
    found = {
        node_id: [b" ".join(it.args).decode() for it in node.turn.timings.slow.found]
        for node_id, node in place.world.nodes.items()
    }
    assert sorted(it for it in found.pop(place.node_id) if it != "ECHO end") == sorted(EACH_KIND)
    assert not any(found.values())
    slow = place.world.nodes[place.node_id].turn.timings.slow
    assert {(it.addr, it.name) for it in slow.found} == {(ADDRESS, b"app")}


def test_a_slow_change_of_members_is_no_command(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "SLOW_COMMAND_S", 0.0)
    follower = next(node_id for node_id in world.nodes if node_id != world.leader(1))
    assert world.meta(1, "REPLICAS", "1", "REMOVE", str(follower)).startswith(b"$")
    leader = world.nodes[world.leader(1)]
    world.until(lambda: len(leader.replicas[1].members.nodes) == 2)
    assert not leader.turn.timings.slow.found
