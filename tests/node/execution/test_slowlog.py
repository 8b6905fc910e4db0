"""Commands that take long are noted, with the client that has sent them."""

import pytest

from eraft import limits
from tests.node.execution.places import ADDRESS, CLUSTER, Place
from tests.node.relay.fronts import answer
from tests.sim.conversation import Conversation
from tests.sim.world import World

SCRIPT = "EVAL return(redis.call([[INCR]],KEYS[1])) 1 k"
IN_CLUSTER_MODE = {SCRIPT: ["INCR k"], "EVAL_RO return(1) 1 k": [], "FLUSHDB": ["FLUSHALL"]}
"""There the slow entry has the effect of these commands, not their text."""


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
        *("PUBLISH news 1", *IN_CLUSTER_MODE),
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


@pytest.mark.parametrize("token", [[], ["ERAFT.ONCE k t"]])
def test_a_transaction_is_noted_with_its_first_command(
    place: Place, client: Conversation, token
) -> None:
    delay(place, client, "MULTI", *token, "INCR k", "EXEC")
    assert noted(place, place.node_id) == [("EXEC INCR k", ADDRESS, b"app")]


def test_the_leader_notes_a_slow_script(place: Place, client: Conversation) -> None:
    place.query(place.leader, "CONFIG SET slowlog-log-slower-than 0")
    client.ask(SCRIPT)
    callers = [it[1:] for it in noted(place, place.leader) if it[0] == SCRIPT]
    assert callers[-1] == ((ADDRESS, b"app") if place.name == CLUSTER else (b"relay:0", b""))


def test_a_slow_change_of_members_is_no_command(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "SLOW_COMMAND_S", 0.0)
    follower = next(node_id for node_id in world.nodes if node_id != world.leader(1))
    assert world.meta(1, "REPLICAS", "1", "REMOVE", str(follower)).startswith(b"$")
    leader = world.nodes[world.leader(1)]
    world.until(lambda: len(leader.replicas[1].members.nodes) == 2)
    assert not leader.turn.timings.slow.found
