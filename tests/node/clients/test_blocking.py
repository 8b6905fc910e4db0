"""Blocking commands: each element goes to one waiter, and none is lost when something goes away."""

import pytest

from eraft import limits
from eraft._impl import hashing, resp
from eraft.shardkv import waits
from eraft.shardkv.command_table.specs import COMMANDS
from eraft.shardkv.waits import BLOCKING_COMMANDS
from tests.node.clients.pipelines import pipeline, redis_says
from tests.node.clients.steering import keys_of, led_by_one, propose
from tests.node.relay.fronts import answer
from tests.node.tickets.workers import let_tickets_be_logged
from tests.shardkv.commands.redis_server import Connection
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened, reopened
from tests.sim.world import TICK_US, World

NULL, OK, PONG = b"*-1\r\n", b"+OK\r\n", b"+PONG\r\n"
WRONG_TYPE = b"-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"


@pytest.fixture
def world() -> World:
    return reopened(1, 3, 1, Conditions())


def reply(value: object) -> bytes:
    return resp.encode([value], 0, 1, 2)


def popped(key: str, element: str) -> bytes:
    return reply([key.encode(), element.encode()])


def entry(key: str, entry_id: str) -> bytes:
    return reply([[key.encode(), [[entry_id.encode(), [b"f", b"v"]]]]])


def blocked(world: World, *commands: str, node_id: int = 0) -> list[Conversation]:
    """Return a client for each command; they have begun to wait in this order."""
    clients = [world.connect(node_id or world.leader(1)) for _ in commands]
    for client, command in zip(clients, commands, strict=True):
        client.send(command)
    let_tickets_be_logged(world)
    assert not any(client.received for client in clients)
    return clients


def last_index(world: World) -> int:
    return world.nodes[world.leader(1)].replicas[1].entries.last_index


def assert_nothing_left(world: World, node_id: int) -> None:
    service = world.nodes[node_id].service
    world.heal()
    world.until(lambda: not service.tickets._active)
    world.tick()
    world.until(lambda: world.leader(1) != 0)
    shard = world.nodes[world.leader(1)].replicas[1]
    assert not (service.blocked.keys or service.blocked._commands or service.blocked._timeouts)
    assert not shard.state_machine.tickets.of_fronts
    assert not (shard.rows.awaited or shard.rows.signalled or service.waiting.held)


def test_every_blocking_command_has_its_condition() -> None:
    assert set(BLOCKING_COMMANDS) == {
        name for name, it in COMMANDS.items() if "blocking" in it.flags
    }


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "push", "expected"),
    [
        ("BLPOP {k}0 {k} 0", "RPUSH {k} a b", [b"{k}", b"a"]),
        ("BRPOP {k} {k} 0", "RPUSH {k} a b", [b"{k}", b"b"]),
        ("BLMOVE {k} {k}2 RIGHT LEFT 0", "RPUSH {k} a b", b"b"),
        ("BRPOPLPUSH {k} {k}2 0", "RPUSH {k} a b", b"b"),
        ("BLMPOP 0 2 {k}0 {k} RIGHT COUNT 3", "RPUSH {k} a b", [b"{k}", [b"b", b"a"]]),
        ("BZPOPMIN {k} 0", "ZADD {k} 1 a 2 b", [b"{k}", b"a", b"1"]),
        ("BZPOPMAX {k} 0", "ZADD {k} 1 a 2 b", [b"{k}", b"b", b"2"]),
        ("BZMPOP 0 1 {k} MAX", "ZADD {k} 1 a 2 b", [b"{k}", [[b"b", b"2"]]]),
        ("XREAD BLOCK 0 STREAMS k 0", "XADD k 1 f v", [[b"k", [[b"1-0", [b"f", b"v"]]]]]),
    ],
)
def test_a_waiter_is_answered_without_a_tick(
    world: World, client: Conversation, command: str, push: str, expected: object
) -> None:
    (waiter,) = blocked(world, command)
    client.ask(push)
    assert waiter.received == reply(expected)
    assert_nothing_left(world, client.node_id)


SAME = """
BLPOP k -1 | BLPOP k x | BLPOP k inf | BLPOP k nan | BLPOP k 1e30 | BLPOP k 1_0 | BLPOP k
BLPOP k 9223372036854775807 | BLPOP k -0.002 | BLPOP k 0.0001 | BRPOP k 1e-2 | BZPOPMAX k 0x0.01
BLMOVE k k UP LEFT x | BLMOVE k k LEFT UP 0 | BLMOVE k k LEFT LEFT x | BRPOPLPUSH k k .01
BLMPOP x 0 k LEFT | BLMPOP x 2 k LEFT | BLMPOP x 1 k UP | BLMPOP x 1 k LEFT COUNT 0
BLMPOP x 1 k LEFT | BLMPOP 0 1 k LEFT COUNT | BZMPOP 0 1 k LEFT | BZMPOP -1 1 k MIN
SET {k}s v | RPUSH k a b c d | BLPOP k {k}s -0.0001 | BLPOP {k}s k 0 | BLMOVE k {k}s LEFT LEFT 0
BLMOVE {k}0 {k}s LEFT LEFT 0.01 | BZPOPMIN k 0 | BLMOVE k k LEFT RIGHT 0
BLMPOP 0 1 k RIGHT COUNT 9
ZADD k 1.5 a 2 b 3 c | BZPOPMIN {k}0 k 0 | BZMPOP 0 1 k MAX COUNT 9 | BZMPOP 0.01 1 k MAX
MULTI | BLPOP k x | BRPOPLPUSH k k 0 | BZPOPMIN k 0 | BLMPOP 0 0 k LEFT | BLMPOP 0 1 k LEFT | EXEC
XREAD BLOCK 1 STREAMS k $ | XREAD BLOCK -1 STREAMS k $ | XREAD BLOCK 0 STREAMS k {k}s $ $ | DEL {k}s
"""


@pytest.mark.ci
@pytest.mark.parametrize("protocol", [2, 3])
def test_replies_are_those_of_redis(
    world: World, client: Conversation, redis: Connection, protocol: int
) -> None:
    lines = SAME.strip().replace("\n", " | ").split(" | ")
    sent = pipeline(f"HELLO {protocol}", "FLUSHALL", *lines, "ECHO end")
    client.send(sent)
    world.until(lambda: client.received.endswith(b"end\r\n"))
    ours, theirs = (it.partition(OK)[2] for it in (client.received, redis_says(redis.port, sent)))
    assert ours.splitlines() == theirs.splitlines()


# Order


def test_elements_go_to_the_oldest_waiters_in_the_entry_of_their_push(
    world: World, client: Conversation
) -> None:
    waiters, first_index = blocked(world, *["BLPOP k 0"] * 4), last_index(world)
    client.ask("RPUSH k a b")
    client.ask("RPUSH k c")
    assert [it.received for it in waiters] == [*(popped("k", it) for it in "abc"), b""]
    assert last_index(world) == first_index + 2


@pytest.mark.slow
@pytest.mark.parametrize(
    "behind", ["DEL k", "LPOP k", "EVAL \"return redis.call('DEL', 'k')\" 1 k"]
)
@pytest.mark.parametrize("push", ["RPUSH k a", "EVAL \"return redis.call('RPUSH', 'k', 'a')\" 1 k"])
def test_no_command_comes_between_a_push_and_its_waiter(
    world: World, client: Conversation, push: str, behind: str
) -> None:
    (waiter,) = blocked(world, "BLPOP k 0")
    assert client.ask(push, behind) in (b":1\r\n:0\r\n", b":1\r\n$-1\r\n")
    assert waiter.received == popped("k", "a")


def test_a_transaction_is_one_step_for_waiters(world: World, client: Conversation) -> None:
    (waiter,) = blocked(world, "BLPOP k 0")
    assert client.ask("MULTI", "RPUSH k a", "LPOP k", "EXEC").endswith(reply([1, b"a"]))
    assert not waiter.received


def test_a_waiter_that_takes_many_leaves_the_rest_to_the_next(
    world: World, client: Conversation
) -> None:
    waiters = blocked(world, *["BLMPOP 0 2 {k}1 {k}2 LEFT COUNT 2"] * 3)
    client.ask("MULTI", "RPUSH {k}1 a", "RPUSH {k}2 b", "EXEC")
    assert [it.received for it in waiters] == [
        reply([b"{k}1", [b"a"]]),
        reply([b"{k}2", [b"b"]]),
        b"",
    ]


def test_commands_around_a_blocked_one_keep_their_order(world: World, client: Conversation) -> None:
    assert client.ask("SET k v", "BLPOP k 0") == OK + WRONG_TYPE
    assert client.ask("DEL k", "BLPOP k 0", "LLEN k", "PING") == b":1\r\n"
    world.connect(client.node_id).ask("RPUSH k a b")
    assert client.received.endswith(popped("k", "a") + b":1\r\n" + PONG)


def test_a_key_of_another_type_ends_no_wait(world: World, client: Conversation) -> None:
    (waiter,) = blocked(world, "BLPOP k 0.1")
    client.ask("ZADD k 1 a")
    world.tick(3)
    assert waiter.received == NULL


def test_nothing_blocks_in_a_transaction_or_a_script(client: Conversation) -> None:
    commands = ("BLPOP k 0", "BLMOVE k k LEFT LEFT 0", "XREAD BLOCK 0 STREAMS k $")
    assert client.ask("MULTI", *commands, "EXEC").endswith(b"*3\r\n*-1\r\n$-1\r\n*-1\r\n")
    assert client.ask("EVAL \"return redis.call('BLPOP', 'k', 0)\" 1 k") == b"$-1\r\n"


# Costs


def test_idle_waiters_at_their_leader_write_nothing(world: World) -> None:
    blocked(world, "BLPOP k 0", "BLPOP other 0")
    first_index = last_index(world)
    world.tick(25)
    assert last_index(world) == first_index


def test_ticks_look_at_few_of_the_groups_that_wait_for_one_stream(
    world: World, client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    groups, looks = range(4 * limits.WAIT_CHECKS), []
    client.ask(*(f"XGROUP CREATE k {it} 0 MKSTREAM" for it in groups))
    blocked(world, *(f"XREADGROUP GROUP {it} a BLOCK 0 STREAMS k >" for it in groups))
    world.tick()
    monkeypatch.setattr(waits, "holds", lambda *it: looks.append(it))
    world.tick(8)
    assert len(looks) == 8 * limits.WAIT_CHECKS


def test_a_repeated_command_is_checked_as_the_first_one_was() -> None:
    world = opened(nodes=1)
    client = world.connect(1)
    client.ask("ACL SETUSER app on >secret ~* +@all", "RPUSH k a b c d")
    worker = world.connect(client.node_id)
    assert worker.ask("AUTH app secret", "BLPOP k 0") == OK + popped("k", "a")
    assert worker.ask("blpop k 0") + worker.ask("BRPOP k 0") == popped("k", "b") + popped("k", "d")
    assert worker.ask("MULTI") + worker.ask("BRPOP k 0") == OK + b"+QUEUED\r\n"
    client.ask("ACL SETUSER app resetkeys")
    assert worker.ask("DISCARD") + worker.ask("BRPOP k 0")[:7] == OK + b"-NOPERM"
    assert b"cmdstat_blpop:calls=2," in client.ask("INFO commandstats")


def test_a_command_that_is_repeated_in_another_database_pops_there() -> None:
    world = opened(nodes=1, mode="standalone")
    client = world.connect(1)
    answer(world, client, "RPUSH k a b", "SELECT 1", "RPUSH k c", "SELECT 0")
    assert answer(world, client, "BLPOP k 0") == popped("k", "a")
    assert answer(world, client, "SELECT 1", "BLPOP k 0") == OK + popped("k", "c")


def test_a_large_element_is_popped(world: World, client: Conversation) -> None:
    (waiter,), element = blocked(world, "BLPOP k 0"), bytes(2 * limits.CHEAP_WRITE_BYTES)
    client.ask(encoded(b"RPUSH", b"k", element))
    assert waiter.ask("PING")
    assert waiter.received == reply([b"k", element]) + PONG


@pytest.mark.parametrize("limit", ["WAIT_KEYS", "WAITED_KEYS"])
def test_too_many_keys_are_refused(
    client: Conversation, limit: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, limit, 2)
    assert b"wait for at most" in client.ask("BLPOP {k}1 {k}2 {k}3 0")
    assert client.ask("BLPOP {k}1 {k}2 0") == b""


def test_the_input_behind_a_blocked_command_has_a_limit(world: World) -> None:
    (waiter,) = blocked(world, "BLPOP k 0")
    waiter.client.memory.input_limit_bytes = 100
    assert waiter.ask(b"PING\r\n" * 16) == b""
    assert waiter.ask("PING").startswith(b"-REFUSED more than 100 bytes")
    assert_nothing_left(world, waiter.node_id)


# Timeouts


@pytest.mark.parametrize("command", ["BLMOVE k k LEFT LEFT 0.52", "XREAD BLOCK 520 STREAMS k $"])
def test_a_timeout_is_precise_to_a_tick(world: World, command: str) -> None:
    (waiter,) = blocked(world, command)
    world.run_for(510_000)
    assert not waiter.received
    world.run_for(TICK_US + 20_000)
    assert waiter.received == NULL
    assert_nothing_left(world, waiter.node_id)


def test_the_timeout_of_an_earlier_command_ends_no_later_one(
    world: World, client: Conversation
) -> None:
    waiter, _ = blocked(world, "BLPOP k 0.1", "BLPOP other 0")
    client.ask("RPUSH k a")
    waiter.ask("BLPOP k 0")
    world.tick(4)
    assert waiter.received == popped("k", "a")


def popping(world: World, command: str) -> Conversation:
    """Return a client whose pop of `a` from `k` is in the log of a leader that is cut off."""
    client = world.connect(world.leader(1))
    client.ask("RPUSH k a")
    world.isolate(client.node_id)
    return blocked(world, command, node_id=client.node_id)[0]


def test_a_timeout_does_not_end_a_command_while_its_pop_is_under_way(world: World) -> None:
    waiter = popping(world, "BLPOP k 0.05")
    world.tick(3)
    world.heal()
    world.until(lambda: bool(waiter.received))
    assert waiter.received == popped("k", "a")


@pytest.mark.slow
@pytest.mark.parametrize("timeout", ["0", "0.05"])
def test_a_leader_that_is_cut_off_answers_no_null_and_keeps_nobody_waiting(
    world: World, timeout: str
) -> None:
    (waiter,) = blocked(world, f"BLPOP k {timeout}")
    world.isolate(waiter.node_id)
    world.until(lambda: bool(waiter.received), ticks=120)
    assert waiter.received.startswith(b"-CLUSTERDOWN")
    assert_nothing_left(world, waiter.node_id)


# Clients, leaders and buckets that go away


def test_clients_that_hang_up_get_nothing_and_leave_nothing(
    world: World, client: Conversation
) -> None:
    for waiter in blocked(world, *(f"BLPOP {{k}}{it} {{k}} 1000" for it in range(50))):
        waiter.hang_up()
    assert_nothing_left(world, client.node_id)
    assert client.ask("RPUSH {k} a") + client.ask("LLEN {k}") == b":1\r\n:1\r\n"


def test_the_element_of_a_woken_client_that_hangs_up_goes_to_the_next(
    world: World, client: Conversation
) -> None:
    first, second = blocked(world, "BLPOP k 0", "BLPOP k 0")
    first.client.hung_up = lambda: True
    client.ask("RPUSH k a")
    world.tick()
    assert (first.received, second.received) == (b"", popped("k", "a"))


def test_the_element_of_a_client_that_has_closed_its_side_goes_back(
    world: World, client: Conversation
) -> None:
    client.ask("RPUSH k a b")
    waiter = world.connect(client.node_id)
    waiter.send("BLPOP k 0", "BLPOP k 0")
    while not world.nodes[client.node_id].replicas[1].proposals:
        world.run_one()
    waiter.client.on_input_ended()
    world.settle()
    assert client.ask("LRANGE k 0 -1") == reply([b"a", b"b"])
    assert waiter.closed
    assert not waiter.received


@pytest.mark.parametrize(("after", "is_answered"), [("0", True), ("1-1", False), ("$", False)])
def test_a_read_of_a_half_closed_client_goes_on_until_it_has_to_wait(
    world: World, client: Conversation, after: str, is_answered: bool
) -> None:
    client.ask("XADD s 1-1 a b")
    reader = world.connect(client.node_id)
    reader.send(f"XREAD BLOCK 0 STREAMS s {after}")
    reader.client.on_input_ended()
    world.settle()
    assert reader.received.startswith(b"*1\r\n") == is_answered
    assert bool(reader.closed) != is_answered


def test_a_new_leader_ends_the_wait_with_a_redirection(world: World) -> None:
    (waiter,) = blocked(world, "BLPOP k 0")
    world.isolate(waiter.node_id)
    world.until(lambda: world.leader(1) not in (0, waiter.node_id))
    world.heal()
    world.until(lambda: bool(waiter.received))
    assert waiter.received.startswith(b"-MOVED")
    assert_nothing_left(world, waiter.node_id)


def test_a_pop_that_another_leader_has_overwritten_is_executed_there(world: World) -> None:
    waiter = popping(world, "BLPOP k 0")
    world.until(lambda: world.leader(1) not in (0, waiter.node_id))
    world.heal()
    world.until(lambda: bool(waiter.received))
    assert waiter.received == popped("k", "a")


def test_a_repeated_pop_waits_anew_for_a_leader(world: World) -> None:
    leader = world.leader(1)
    world.isolate(leader)
    world.until(lambda: not world.nodes[leader].replicas[1].leading)
    waiter = world.connect(leader)
    waiter.send("BLPOP k 0")
    world.until(lambda: waiter.received.startswith(b"-CLUSTERDOWN"))
    assert waiter.ask("BLPOP k 0") == b""


def test_a_pop_that_ends_with_an_error_has_no_effect(world: World) -> None:
    waiter = popping(world, "BLPOP k 0")
    world.until(lambda: bool(waiter.received))
    assert waiter.received.startswith(b"-CLUSTERDOWN")
    assert_nothing_left(world, waiter.node_id)
    assert world.connect(world.leader(1)).ask("LLEN k") == b":1\r\n"


@pytest.mark.slow
def test_waiters_follow_their_bucket_to_another_group_on_their_node() -> None:
    world, node_id = led_by_one()
    (key,) = keys_of(world, 1, 1)
    waiters = blocked(world, *[f"BLPOP {key} 0"] * 2)
    world.meta(node_id, "MOVE", "2", str(hashing.bucket_of(key.encode())))
    world.until(lambda: world.nodes[node_id].replicas[2].state_machine.tickets.count() == (2, 0))
    world.tick(2)
    world.connect(node_id).ask(f"RPUSH {key} a b")
    assert [it.received for it in waiters] == [popped(key, "a"), popped(key, "b")]
    assert_nothing_left(world, node_id)


def test_waiters_keep_their_order_over_a_freeze(
    world: World, client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("eraft.node.clients.waiting_clients.HELD_RESUMED", 2)
    waiters = blocked(world, *["BLPOP k 0"] * 5)
    propose(world, "_EXPORT 99 2 0 16383", "_FREEZE 99")
    world.tick()
    propose(world, "_RESUME 99 2 0 16383 1")
    world.tick(2)
    client.ask("RPUSH k a b c d e")
    assert [it.received for it in waiters] == [popped("k", it) for it in "abcde"]


def test_a_pop_behind_a_freeze_is_not_repeated_for_a_client_that_has_hung_up(
    world: World, client: Conversation
) -> None:
    client.ask("RPUSH k a")
    propose(world, "_EXPORT 99 2 0 16383", "_FREEZE 99")
    (waiter,) = blocked(world, "BLPOP k 0")
    waiter.hang_up()
    propose(world, "_RESUME 99 2 0 16383 1")
    world.tick(2)
    assert client.ask("LLEN k") == b":1\r\n"


# Streams


def test_all_readers_get_an_entry_and_one_consumer_of_each_group(
    world: World, client: Conversation
) -> None:
    client.ask("XGROUP CREATE k g 0 MKSTREAM", "XGROUP CREATE k h 0")
    consumers = (f"XREADGROUP GROUP {it} BLOCK 0 STREAMS k >" for it in ("g a", "g b", "h a"))
    waiters = blocked(world, *["XREAD BLOCK 0 STREAMS k $"] * 2, *consumers)
    client.ask("XADD k 1 f v")
    assert [it.received == entry("k", "1-0") for it in waiters] == [True, True, True, False, True]


def test_the_last_id_stays_that_of_the_first_look(world: World, client: Conversation) -> None:
    client.ask("XADD k 1 f v")
    (waiter,) = blocked(world, "XREAD BLOCK 0 STREAMS k $")
    propose(world, "XADD k 2 f v", "_EXPORT 99 2 0 16383", "_FREEZE 99")
    world.tick()
    assert not waiter.received
    propose(world, "_RESUME 99 2 0 16383 1")
    world.tick()
    assert waiter.received == entry("k", "2-0")


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ("DEL k", b"-NOGROUP No such key 'k'"),
        ("SET k v", WRONG_TYPE),
        ("FLUSHALL", b"-NOGROUP No such key 'k'"),
        ("XGROUP DESTROY k g", b"-NOGROUP No such key 'k' or consumer group 'g'"),
    ],
)
def test_a_consumer_is_told_that_its_group_is_gone(
    world: World, client: Conversation, change: str, error: bytes
) -> None:
    client.ask("XGROUP CREATE k g 0 MKSTREAM")
    consumer, reader = blocked(
        world, "XREADGROUP GROUP g a BLOCK 0 STREAMS k >", "XREAD BLOCK 0 STREAMS k 0"
    )
    client.ask(change)
    world.tick()
    assert consumer.received.startswith(error)
    assert not reader.received


def test_reads_of_streams_that_fail_or_are_for_pending_entries_do_not_block(
    client: Conversation,
) -> None:
    client.ask("XGROUP CREATE k g 0 MKSTREAM", "SET s v")
    assert client.ask("XREAD BLOCK 0 STREAMS s $") == WRONG_TYPE
    assert client.ask("XREAD BLOCK 0 STREAMS k x").startswith(b"-ERR Invalid stream ID")
    assert client.ask("XREADGROUP GROUP h a BLOCK 0 STREAMS k >").startswith(b"-NOGROUP No such")
    assert client.ask("XREADGROUP GROUP g a BLOCK 0 STREAMS k 0") == reply([[b"k", []]])


# Server commands


@pytest.mark.parametrize(
    ("reason", "expected"),
    [("", NULL), ("ERROR", b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n")],
)
def test_a_blocked_client_is_shown_and_can_be_unblocked(
    world: World, client: Conversation, reason: str, expected: bytes
) -> None:
    (waiter,) = blocked(world, "BLPOP k 0")
    number = waiter.client.session.id
    assert b" flags=b " in client.ask(f"CLIENT LIST ID {number}")
    assert b"blocked_clients:1\r" in client.ask("INFO clients")
    assert client.ask(f"CLIENT UNBLOCK {number} {reason}") == b":1\r\n"
    assert waiter.received == expected
    assert client.ask(f"CLIENT UNBLOCK {number} {reason}") == b":0\r\n"
    assert b"blocked_clients:0\r" in client.ask("INFO clients")


def test_a_blocked_client_is_not_idle(world: World, client: Conversation) -> None:
    (waiter,) = blocked(world, "BLPOP k 0")
    node = world.nodes[client.node_id]
    since_s = node.turn.now_s
    node.service._close_idle(since_s)
    assert client.closed
    world.tick()
    world.connect(client.node_id).ask("RPUSH k a")
    node.service._close_idle(since_s)
    assert (waiter.received, waiter.closed) == (popped("k", "a"), "")


def test_a_pause_holds_pops_but_not_timeouts(world: World, client: Conversation) -> None:
    client.ask("RPUSH k a")
    (early,) = blocked(world, "BLPOP other 0.05")
    client.ask("CLIENT PAUSE 60000 WRITE")
    (late,) = blocked(world, "BLPOP k 0.05")
    world.tick(40)
    assert (early.received, late.received) == (NULL, b"")
    client.ask("CLIENT UNPAUSE")
    assert late.received == popped("k", "a")


def test_a_waiter_that_has_lost_its_permission_gets_no_element() -> None:
    world = opened(nodes=1)
    client, waiter = world.connect(1), world.connect(1)
    client.ask("ACL SETUSER worker on >secret ~* +@all")
    assert waiter.ask("AUTH worker secret", "BLPOP k 0") == OK
    client.ask("ACL SETUSER worker -blpop")
    client.ask("RPUSH k a")
    assert waiter.received.startswith(OK + b"-NOPERM")
    assert client.ask("LLEN k") == b":1\r\n"
