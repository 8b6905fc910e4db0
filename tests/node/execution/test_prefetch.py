"""While reads are slow, the rows of commands and of a script's declared keys are prefetched."""

import pytest

from tests.node.disk.cold_store import KEYS, ColdStore, apply_everywhere, make_cold, waits
from tests.node.execution.places import Place
from tests.sim.conversation import Conversation, encoded
from tests.sim.world import World

SCRIPT = encoded(b"EVAL", b"return redis.call('INCR', KEYS[2])", b"2", *KEYS[:2])


@pytest.fixture(autouse=True)
def _cold(world: World, client: Conversation) -> None:
    make_cold(world, client)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("commands", "replies"),
    [
        ("GET {k}1, GET {k}2, TTL {k}3, GET none", "$1 1 $1 1 :-1 $-1"),
        ("MGET {k}1 {k}2, BITCOUNT {k}3", "*2 $1 1 $1 1 :3"),
        ("MULTI, STRLEN {k}1, STRLEN {k}2, EXEC", "+OK +QUEUED +QUEUED *2 :1 :1"),
        ("INCR {k}1, SET {k}3 x GET, EXPIRE {k}4 9", ":2 $1 1 :1"),
        ("WATCH {k}1, MULTI, INCR {k}2, EXEC", "+OK +OK +QUEUED *1 :2"),
        ("GET {k}1, INCR {k}1, GET {k}1", "$1 1 :2 $1 2"),
    ],
)
def test_no_node_waits_for_the_disk(
    world: World, client: Conversation, commands: str, replies: str
) -> None:
    assert client.ask(*commands.split(", ")).split() == replies.encode().split()
    apply_everywhere(world)
    assert not any(waits(world))


@pytest.mark.slow
def test_no_write_that_needs_an_old_row_waits_for_the_disk(
    place: Place, client: Conversation
) -> None:
    assert client.ask("INCR {k}1", "APPEND {k}2 x", "SET {k}3 x GET") == b":2\r\n:2\r\n$1\r\n1\r\n"
    apply_everywhere(place.world)
    assert not any(waits(place.world))


@pytest.mark.slow
def test_writes_that_need_no_old_row_prefetch_nothing(world: World, client: Conversation) -> None:
    assert client.ask("SET {k}1 x", "MSET {k}2 x {k}3 x") == b"+OK\r\n" * 2
    apply_everywhere(world)
    assert not any(node.store.warm for node in world.nodes.values())


@pytest.mark.slow
def test_a_row_is_prefetched_once_even_if_no_cache_keeps_it(
    client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ColdStore, "cached", {})
    assert client.ask("GET {k}1", "BITCOUNT {k}2", "INCR {k}3") == b"$1\r\n1\r\n:3\r\n:2\r\n"


def test_the_leader_does_not_wait_for_the_rows_of_a_script(
    world: World, client: Conversation
) -> None:
    assert client.ask(SCRIPT * 2) == b":2\r\n:3\r\n"
    assert not any(waits(world))


@pytest.mark.slow
@pytest.mark.parametrize("read_us", [1_000, 9_000_000])
def test_a_script_runs_although_its_rows_stay_cold(
    world: World, client: Conversation, read_us: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ColdStore, "cached", {})
    world.conditions.read_us = (read_us, read_us)
    client.send(encoded(b"EVAL", b"return redis.call('STRLEN', KEYS[1])", b"1", KEYS[0]))
    world.tick(2)
    assert client.received == b":1\r\n"


@pytest.mark.slow
def test_a_script_is_not_late_because_its_client_reads_late(
    world: World, client: Conversation
) -> None:
    turn = world.nodes[client.node_id].turn
    client.ask(SCRIPT.replace(b"{k}", b"{j}"))  # a new script would wait to be compiled
    client.send(SCRIPT)
    client.client.output_full = True
    late_s = turn.now_s + turn.hold_s
    world.until(lambda: turn.now_s > late_s)
    client.client.output_full = False
    with world.acting(client.node_id):
        client.client.resume()
    world.settle()
    assert client.received == b":1\r\n:2\r\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    "sent",
    [
        b"MULTI\r\n" + SCRIPT + b"EXEC\r\n",
        """ERAFT.ONCE {k} t EVAL "return redis.call('INCR', KEYS[1])" 1 {k}1""",
    ],
    ids=["transaction", "token"],
)
def test_the_rows_of_a_script_within_a_request_are_prefetched(
    world: World, client: Conversation, sent: str | bytes
) -> None:
    assert client.ask(sent).endswith(b":2\r\n")
    assert not any(waits(world))


def test_a_leader_that_steps_down_keeps_no_parked_script(
    place: Place, world: World, client: Conversation
) -> None:
    node = world.nodes[place.leader]
    node.prefetching.take_batches = list  # no thread gets to the rows
    client.ask(SCRIPT)
    (prefetch,) = node.prefetching._reads
    assert prefetch.is_wanted()
    with world.acting(place.leader):
        node.replicas[1].raft.step_down("the test asks for it")
        node.turn.touch(node.replicas[1])
    world.settle()
    assert not prefetch.is_wanted()
