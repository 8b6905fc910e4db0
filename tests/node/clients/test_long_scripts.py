"""Scripts and transactions that are too much for a turn run again as long ones."""

import threading
from dataclasses import replace

import pytest

from eraft import limits
from eraft._impl import apply
from eraft.errors import ConfChangeRefused
from eraft.node.replica.member_changes import change_members
from eraft.node.shards.shard_replica import ShardReplica
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened, reopened
from tests.sim.world import World

NOTHING = b"; nothing was executed\r\n"
BUSY = "for i = 1, 3000 do end "
"""Takes about a hundred slices."""
ENDLESS = "redis.call('set', 'k', 'new') while true do end"


@pytest.fixture(autouse=True)
def short_slices(monkeypatch: pytest.MonkeyPatch) -> None:
    """A thousand instructions are long, and each look of the guard ends a slice."""
    monkeypatch.setattr(limits, "SCRIPT_INSTRUCTIONS", 1000)
    monkeypatch.setattr(limits, "LONG_SLICE_S", 2e-9)


@pytest.fixture
def world() -> World:
    """Time passes while a script runs."""
    return opened(conditions=Conditions(turn_us=(5000, 5000)))


def script(body: str, *keys: bytes) -> bytes:
    return encoded(b"EVAL", body.encode(), b"%d" % len(keys), *keys)


def shard_of(world: World, gid: int = 1) -> ShardReplica:
    return world.nodes[world.leader(gid)].replicas[gid]


def begin(world: World, body: str) -> Conversation:
    """Return the client of a long script that is running."""
    client = world.connect(world.leader(1))
    client.send(script(body, b"k"))
    world.until(lambda: shard_of(world).reserved)
    world.tick()
    return client


def answer(world: World, client: Conversation, *sent: str | bytes, end: bytes = b"\r\n") -> bytes:
    before = len(client.received)
    client.send(*sent)
    world.until(lambda: client.received[before:].endswith(end))
    return client.received[before:]


def test_a_long_script_takes_effect_once(world: World, client: Conversation) -> None:
    body = f"redis.call('incr', 'k') {BUSY} return redis.call('incr', 'k')"
    assert (
        answer(world, client, script(body, b"k"), "GET k", end=b"\r\n2\r\n") == b":2\r\n$1\r\n2\r\n"
    )


@pytest.mark.slow
def test_reads_go_on_and_see_nothing_of_it(world: World, client: Conversation) -> None:
    answer(world, client, "SET k old")
    begin(world, ENDLESS)
    assert answer(world, client, "GET k") == b"$3\r\nold\r\n"
    assert answer(world, client, "DBSIZE") == b":1\r\n"
    assert shard_of(world).reserved


@pytest.mark.ci
def test_those_who_wait_behind_it_meet_no_deadline(world: World) -> None:
    shard, leader = shard_of(world), world.leader(1)
    sent = ["INCR a", "SETRANGE b 1000000 x", script("return redis.call('incr', 'c')", b"c")]
    long, *others = [begin(world, ENDLESS), *(world.connect(leader) for _ in sent)]
    index, term = shard.entries.last_index, shard.raft.term
    for client, command in zip(others, sent, strict=True):
        client.send(command)
    world.tick(limits.CHECK_TICKS + 10)
    assert (shard.entries.last_index, shard.raft.term) == (index, term)
    with world.acting(leader) as node:
        node.disconnect(long.client)
    world.until(lambda: all(client.received for client in others))
    assert [it.received for it in others] == [b":1\r\n", b":1000001\r\n", b":1\r\n"]
    assert answer(world, others[0], "EXISTS k") == b":0\r\n"


@pytest.mark.slow
def test_its_entry_has_its_index_its_time_and_nothing_else(
    world: World, client: Conversation
) -> None:
    answer(world, client, "SADD k" + "".join(f" {n}" for n in range(100)))
    long = begin(world, f"{BUSY} return redis.call('spop', 'k')")
    shard = shard_of(world)
    index, began_ms = shard.entries.last_index + 1, shard.now_ms
    answer(world, client, "SET other 1")
    payload = shard.entries.payload(index)
    assert apply.timestamp(payload) <= began_ms < apply.timestamp(shard.entries.payload(index + 1))
    assert b"other" not in payload
    assert answer(world, client, b"SISMEMBER k %b\r\n" % long.received.split()[1]) == b":0\r\n"


@pytest.mark.slow
def test_the_members_stay_meanwhile(world: World) -> None:
    begin(world, ENDLESS)
    with world.acting(world.leader(1)), pytest.raises(ConfChangeRefused, match="long script"):
        change_members(shard_of(world), [], [], print)


@pytest.mark.slow
def test_it_runs_again_if_another_entry_takes_its_index(world: World) -> None:
    long = begin(world, f"local n = redis.call('incr', 'k') {BUSY} return n")
    with world.acting(world.leader(1)):
        shard_of(world).propose(bytes(apply.COMMANDS_OFFSET) + encoded(b"INCR", b"k"), ())
    assert answer(world, long) == b":2\r\n"


@pytest.mark.slow
def test_it_leaves_nothing_if_its_node_stops_leading(world: World) -> None:
    threads, old = threading.active_count(), world.leader(1)
    long = begin(world, ENDLESS)
    world.isolate(old)
    assert answer(world, long).startswith((b"-CLUSTERDOWN", b"-MOVED"))
    assert threading.active_count() <= threads
    world.heal()
    world.until(lambda: world.ready(1))
    assert answer(world, world.connect(world.leader(1)), "EXISTS k") == b":0\r\n"


@pytest.mark.slow
def test_it_ends_without_effect_after_its_time(world: World, client: Conversation) -> None:
    node = world.nodes[world.leader(1)]
    node.options = replace(node.options, script_time_s=0.002)
    reply = answer(world, client, script(f"pcall(function() {ENDLESS} end)", b"k"))
    assert reply.endswith(b"more than 0.002 s of CPU time (script_time_s)" + NOTHING)
    assert answer(world, client, "EXISTS k") == b":0\r\n"


@pytest.mark.slow
def test_a_command_on_many_elements_yields(monkeypatch: pytest.MonkeyPatch) -> None:
    world = opened(nodes=1)
    client = world.connect(1)
    world.connect(1).ask("SADD k" + "".join(f" {n}" for n in range(9000)))
    monkeypatch.setattr(limits, "LONG_SLICE_S", 1)
    monkeypatch.setattr(limits, "APPLY_WORK_BYTES", limits.TREE_WORK_BYTES)
    monkeypatch.setattr(limits, "TRANSACTION_WORK_BYTES", limits.TREE_WORK_BYTES)
    store = script("return redis.call('sunionstore', '{k}2', 'k')", b"k")
    client.send(store)
    slices = 0
    while not client.received:
        world.step()
        slices += shard_of(world).reserved
    assert client.received == b":9000\r\n" and slices > 100
    world.nodes[1].options = replace(world.nodes[1].options, script_time_s=1e-4)
    for sent in ([store], ["MULTI", "DBSIZE", "SUNIONSTORE {k}3 k", "EXEC"]):
        assert client.ask(*sent).endswith(b"(script_time_s)" + NOTHING)


def test_two_groups_of_a_node_have_one_each() -> None:
    world = opened(groups=2, nodes=1)
    clients = [world.connect(1) for _ in range(2)]
    for client, key in zip(clients, (b"a", b"b"), strict=True):
        client.send(script(f"{BUSY} return redis.call('incr', KEYS[1])", key))
    while not all(shard_of(world, gid).reserved for gid in (1, 2)):
        assert not any(client.received for client in clients)
        world.step()
    world.until(lambda: all(client.received for client in clients))
    assert [client.received for client in clients] == [b":1\r\n"] * 2


@pytest.mark.parametrize("end", ["return 1", "return redis.call('incr', 'k')"])
def test_a_script_that_names_no_key_may_be_long(end: str) -> None:
    client = opened(nodes=1).connect(1)
    assert client.ask("GET k", script(BUSY + end), "DEL k").startswith(b"$-1\r\n:1\r\n:")
    replies = client.ask("GET k", "MULTI", script(BUSY + end), "EXEC", "PING")
    assert replies.endswith(b"+QUEUED\r\n*1\r\n:1\r\n+PONG\r\n")


@pytest.mark.slow
def test_one_that_names_no_key_is_refused_without_a_leader(world: World) -> None:
    client = world.connect(world.leader(1))
    world.isolate(client.node_id)
    world.until(lambda: not world.nodes[client.node_id].replicas[1].serving)
    client.send(script(BUSY + "return redis.call('incr', 'k')"))
    world.until(lambda: bool(client.received), ticks=100)
    assert client.received.startswith(b"-CLUSTERDOWN")


def test_a_function_and_a_request_with_a_token_may_be_long() -> None:
    world = opened(nodes=1)
    client = world.connect(1)
    body = f"function() {BUSY} return redis.call('incr', 'k') end"
    library = f"#!lua name=l\nredis.register_function('f', {body})"
    answer(world, client, encoded(b"FUNCTION", b"LOAD", library.encode()))
    assert client.ask(*["ERAFT.ONCE k token FCALL f 1 k"] * 2).endswith(b":1\r\n:1\r\n")


def test_the_first_run_of_a_transaction_does_not_change_its_watched_keys() -> None:
    client = opened(nodes=1).connect(1)
    client.ask("WATCH k")
    replies = client.ask("MULTI", "SET k 1", "DEL k", script(BUSY + "return 7"), "EXEC")
    assert replies.endswith(b"*3\r\n+OK\r\n:1\r\n:7\r\n")


@pytest.mark.parametrize(
    ("limit", "body"),
    [
        ("SCRIPT_REPLY_ITEMS", "return #redis.call('lrange', 'k', 0, -1)"),
        ("SCRIPT_MEMORY_BYTES", "return #('x'):rep(3e6) / 1e6"),
    ],
)
def test_it_has_more_room(monkeypatch: pytest.MonkeyPatch, limit: str, body: str) -> None:
    monkeypatch.setattr(limits, limit, 2 if "ITEMS" in limit else limits.MIB)
    monkeypatch.setattr(limits, "LONG_SLICE_S", 1)
    client = opened(nodes=1).connect(1)
    assert client.ask("RPUSH k a b c", script(body, b"k")) == b":3\r\n:3\r\n"


@pytest.mark.ci
def test_a_short_script_that_names_no_key_is_refused_without_a_leader() -> None:
    world = reopened(1, 3, 1, Conditions())
    client = world.connect(world.leader(1))
    world.isolate(client.node_id)
    world.tick(40)
    client.send(encoded(b"EVAL", b"for i = 1, 1200 do end return redis.call('incr', 'k')", b"0"))
    world.until(lambda: bool(client.received), ticks=60)
    assert client.received.startswith(b"-CLUSTERDOWN")
