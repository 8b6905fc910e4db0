"""EVAL and its relatives: where scripts run, and when they are answered."""

import hashlib
import time
from collections.abc import Callable
from dataclasses import replace
from itertools import pairwise
from typing import Any

import pytest

from eraft import limits
from eraft.node.session.reply_queue import ReplyQueue
from eraft.scripting import Lua
from tests.node.clients.entries import one_entry
from tests.node.clients.pipelines import END, pipeline, redis_says
from tests.scripting.clock import RUNTIME_S, InstructionClock
from tests.shardkv.commands.redis_server import Connection
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation, close_on_error, encoded
from tests.sim.opening import opened
from tests.sim.world import World

INCR = b"return redis.call('incr', KEYS[1])"
GET = b"return redis.call('get', KEYS[1])"
OK = b"+OK\r\n"
ENDLESS = encoded(b"EVAL", b"while true do end", b"1", b"k")


def limit_time(world: World, time_s: float) -> None:
    """Let long scripts end soon."""
    for node in world.nodes.values():
        node.options = replace(node.options, script_time_s=time_s)
        node.service.context.scripts.script_time_s = time_s


@pytest.mark.parametrize(
    "sent",
    [
        [b"EVAL", INCR, b"1", b"k"],
        [b"EVAL", b"redis.call('set', 'k', 7) return redis.call('incr', 'k')", b"0"],
        [b"EVAL", b"return {KEYS[2], ARGV[1], redis.status_reply('x')}", b"2", b"k", b"k", b"a"],
        [b"EVAL", b"return redis.call('set', 'k', 1, 'EX', 0)", b"0"],
        [b"EVAL", b"return redis.pcall('get')", b"1", b"k"],
        [b"EVAL", b"return redis.pcall('eval', 'return 1', 0)", b"1", b"k"],
        [b"EVAL", b"return redis.pcall('multi')", b"1", b"k"],
        [b"EVAL", b"return redis.call('ping')", b"0"],
        [b"EVAL_RO", b"return redis.pcall('incr', KEYS[1])", b"1", b"k"],
        [b"EVAL_RO", GET, b"1", b"k"],
        [b"EVAL", b"return 1", b"x"],
        [b"EVAL", b"return 1", b"1"],
        [b"EVAL", b"return 1", b"-1"],
        [b"EVAL", b"return 1", b"2", b"k", b"j"],
        [b"EVAL", b"return )", b"0"],
        [b"EVAL", b"#!python\nreturn 1", b"0"],
        [b"EVALSHA", b"0" * 40, b"0"],
        [b"SCRIPT", b"LOAD", INCR],
        [b"SCRIPT", b"EXISTS", b"x", hashlib.sha1(INCR).hexdigest().encode()],
        [b"EVALSHA", hashlib.sha1(INCR).hexdigest().upper().encode(), b"1", b"k"],
        [b"SCRIPT", b"KILL"],
    ],
)
def test_replies_are_those_of_redis(
    redis: Connection, client: Conversation, sent: list[bytes]
) -> None:
    load = [] if b"EXISTS" in sent or sent[0] == b"EVALSHA" else [b"SCRIPT", b"FLUSH"]
    first = encoded(*(load or (b"SCRIPT", b"LOAD", INCR)))
    data = first + pipeline("SET k x", "DEL k") + encoded(*sent) + pipeline("GET k", "ECHO end")
    assert client.ask(data) == redis_says(redis.port, data)


@pytest.mark.parametrize(
    "words",
    ["'set', 'a', 1", "'set', 'b', 1", "'get', 'a'", "'get'", "'nosuch'", "{}", "'config', 'x'"],
)
def test_a_script_knows_what_its_user_may_call(
    redis: Connection, client: Conversation, words: str
) -> None:
    check = f"return redis.acl_check_cmd({words})".encode()
    user = pipeline("ACL SETUSER u on >p +@all -get ~a*", "AUTH u p")
    data = user + encoded(b"EVAL", check, b"0") + pipeline("ECHO end")
    assert client.ask(data) == redis_says(redis.port, data)


def test_a_script_sees_the_writes_before_it(client: Conversation) -> None:
    script = encoded(b"EVAL", INCR, b"1", b"k")
    replies = client.ask(b"".join([pipeline("SET k 5"), script, pipeline("INCR k", "GET k")]))
    assert replies == b"+OK\r\n:6\r\n:7\r\n$1\r\n7\r\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    "script",
    [
        encoded(b"EVAL", INCR, b"1", b"k"),
        pipeline("MULTI") + encoded(b"EVAL", INCR, b"1", b"k") + pipeline("EXEC"),
        encoded(b"ERAFT.ONCE", b"k", b"t", b"EVAL", INCR, b"1", b"k"),
        pipeline("PING") + encoded(b"EVAL", INCR, b"1", b"k"),
    ],
)
def test_a_script_does_not_overtake_a_flush(
    world: World, client: Conversation, script: bytes
) -> None:
    client.ask(encoded(b"SCRIPT", b"LOAD", INCR))
    with one_entry(world):
        client.send(pipeline("FLUSHALL") + script)
    assert client.ask("GET k") == b"$1\r\n1\r\n"


@pytest.mark.slow
@pytest.mark.parametrize("call", ["'get', 'k'", "'mget', 'k', 'k'", "'strlen', 'k'"])
def test_a_key_that_a_script_has_seen_expired_is_expired_in_the_log(
    world: World, client: Conversation, call: str
) -> None:
    """Followers and later leaders have clocks of their own, which may be behind."""
    replica = world.nodes[client.node_id].replicas[1]
    script = encoded(b"EVAL_RO", f"redis.call({call}) return 7".encode(), b"1", b"k")
    client.ask("SET k v PX 10")
    expiry_ms, index = replica.clock_ms + 10, replica.applied
    assert (client.ask(script), replica.applied) == (b":7\r\n", index)
    world.run_for(11_000)
    assert replica.clock_ms < expiry_ms
    assert client.ask(script) == b":7\r\n"
    assert replica.clock_ms >= expiry_ms
    assert (client.ask(script), replica.applied) == (b":7\r\n", index + 1)


def test_the_log_gets_the_latest_expiry_that_a_script_has_seen(
    world: World, client: Conversation
) -> None:
    replica = world.nodes[client.node_id].replicas[1]
    client.ask("SET k v PX 10", "SET {k}early v PX 1")
    expiry_ms = replica.clock_ms + 10
    world.run_for(2000)
    client.ask("SET other v")  # from now on the log has the early key as expired
    world.run_for(9000)
    assert replica.clock_ms < expiry_ms
    script = b"return redis.call('exists', 'k', '{k}early')"
    assert client.ask(encoded(b"EVAL_RO", script, b"1", b"k")) == b":0\r\n"
    assert replica.clock_ms >= expiry_ms


def test_a_script_in_use_is_not_evicted(
    client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "SCRIPTS", 4)
    used, loaded = (hashlib.sha1(it).hexdigest() for it in (INCR, GET))
    client.ask(encoded(b"SCRIPT", b"LOAD", GET), encoded(b"EVAL", INCR, b"1", b"k"))
    for number in range(2, 9):
        replies = client.ask(f"EVAL return({number}) 0", f"EVALSHA {used} 1 k")
        assert replies == b":%d\r\n" % number * 2
    assert client.ask(f"EVALSHA {loaded} 1 k") == b"$1\r\n8\r\n"
    client.ask(*(f"SCRIPT LOAD return({number})" for number in range(10, 14)))
    assert client.ask(f"SCRIPT EXISTS {used} {loaded}") == b"*2\r\n:0\r\n:0\r\n"


@pytest.mark.parametrize("removal", ["SCRIPT FLUSH", "EVAL return(2) 0"])
def test_the_script_that_was_used_last_can_be_removed_too(client, monkeypatch, removal):
    monkeypatch.setattr(limits, "SCRIPTS", 1)
    sha1 = hashlib.sha1(b"return(1)").hexdigest()
    runs = "EVAL return(1) 0", f"EVALSHA {sha1.upper()} 0", f"EVALSHA {sha1} 0"
    assert client.ask(*runs) == b":1\r\n" * 3
    client.ask(removal)
    assert client.ask(runs[-1]).startswith(b"-NOSCRIPT")


def test_a_script_has_no_requests_with_a_token(client: Conversation) -> None:
    script = b"return redis.pcall('eraft.once', 'k', 't', 'incr', 'k')"
    refused = b"-ERR This Redis command is not allowed from script\r\n$-1\r\n"
    assert client.ask(encoded(b"EVAL", script, b"1", b"k"), "GET k") == refused


def test_a_script_stays_in_its_bucket(client: Conversation) -> None:
    write = b"redis.call('set', 'k', 1) return redis.call('set', 'other', 1)"
    reply = client.ask(encoded(b"EVAL", write, b"0"))
    assert reply.startswith(
        b"-REFUSED Script attempted to access a non local key in a cluster node"
    )
    assert client.ask("GET k", "GET other") == b"$-1\r\n$-1\r\n"


def test_what_a_script_reads_is_committed_before_its_reply(world: World) -> None:
    leader = world.leader(1)
    writer, reader = world.connect(leader), world.connect(leader)
    world.stalled.update(world.others(leader))  # they confirm reads, but acknowledge no entry
    writer.send(encoded(b"EVAL", INCR, b"1", b"k"))
    reader.send(encoded(b"EVAL", GET, b"1", b"k"))
    world.tick(4)
    assert (writer.received, reader.received) == (b"", b"")
    world.stalled.clear()
    world.until(lambda: writer.received != b"" and reader.received != b"")
    assert (writer.received, reader.received) == (b":1\r\n", b"$1\r\n1\r\n")


def test_a_script_without_keys_knows_the_time(client: Conversation, world: World) -> None:
    script = b"return server.call('time')[1]"  # by its name in Valkey
    wall_s = world.nodes[client.node_id].turn.wall_ms // 1000
    assert client.ask(encoded(b"EVAL", script, b"0")) == b"$10\r\n%d\r\n" % wall_s


def test_the_scripts_of_a_pipeline_share_an_entry(client: Conversation, world: World) -> None:
    replica = world.nodes[client.node_id].replicas[1]
    before = replica.entries.last_index
    script = encoded(b"EVAL", INCR, b"1", b"k")
    assert client.ask(script * 20 + pipeline("GET k")).endswith(b":20\r\n$2\r\n20\r\n")
    assert replica.entries.last_index == before + 1


def test_scripts_of_a_pipeline_that_only_read_share_a_round(
    world: World, client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    raft = world.nodes[world.leader(1)].replicas[1].raft
    rounds, ask = [], raft.read_index
    monkeypatch.setattr(raft, "read_index", lambda: rounds.append(1) or ask())
    script = encoded(b"EVAL_RO", GET, b"1", b"k")
    replies = client.ask(pipeline("SET k 1") + script * 20 + pipeline("SET k 2", "GET k"))
    assert replies == OK + b"$1\r\n1\r\n" * 20 + OK + b"$1\r\n2\r\n"
    assert len(rounds) < 5


def test_a_script_waits_for_a_large_reply_before_it(world: World) -> None:
    """Otherwise a pipeline could take all memory while the other nodes do not answer."""
    client = world.connect(world.leader(1))
    world.isolate(world.leader(1))
    runs = len(client.client.replies)
    client.send(encoded(b"EVAL", b"return ('x'):rep(5000)", b"1", b"k") * 20)
    world.settle()
    assert len(client.client.replies) == runs + 1


def test_the_end_of_a_pipeline_is_answered(client: Conversation) -> None:
    scripts = b"".join(encoded(b"EVAL", INCR, b"1", b"k") for _ in range(20))
    assert client.ask(scripts + pipeline("ECHO end")).endswith(b":20\r\n" + END)


def after_each(world: World, method: str, then: Callable[[], object]) -> None:
    """Have a function called after each call of a method of the leader's Lua."""
    scripts = world.nodes[world.leader(1)].service.context.scripts

    def call(*args: Any) -> Any:
        try:
            return getattr(Lua, method)(*args)
        finally:
            then()

    scripts.lua = type("Watched", (Lua,), {method: call})(scripts._turn.count_script)


@pytest.mark.slow
def test_a_turn_has_one_slow_script(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    limit_time(world, 0.01)
    runs = []
    after_each(world, "run", lambda: runs.append(1))
    monkeypatch.setattr(limits, "TURN_SCRIPTS_S", 1e-9)  # also on a fast machine
    clients = [world.connect(world.leader(1)) for _ in range(4)]
    for client in clients:
        client.send(ENDLESS)
    while len(runs) < len(clients):
        before = len(runs)
        world.step()
        assert len(runs) <= before + 1
    world.until(lambda: all(client.received for client in clients))


def send_at_once(world: World, count: int) -> list[Conversation]:
    """Let clients send a script each, all in one round of the event loop."""
    leader = world.leader(1)
    clients = [world.connect(leader) for _ in range(count)]
    with world.acting(leader):
        for client in clients:
            client.client.receive(encoded(b"EVAL", INCR, b"1", b"k"))
    return clients


def test_an_entry_has_no_more_scripts_than_fit_into_a_turn(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    replica = world.nodes[world.leader(1)].replicas[1]
    before = replica.entries.last_index
    monkeypatch.setattr("eraft.node.shards.script_queue.SCRIPT_WORK_BYTES", 1024 * limits.MIB)
    clients = send_at_once(world, 3)
    world.settle()
    assert [client.received for client in clients] == [b":1\r\n", b":2\r\n", b":3\r\n"]
    assert replica.entries.last_index == before + 3


def test_nobody_sees_what_a_broken_script_has_written(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ReplyQueue, "close_on_error", close_on_error)
    errors = [RuntimeError("a bug")]

    def break_once() -> None:
        if errors:
            raise errors.pop()

    after_each(world, "run", break_once)
    broken, sound = send_at_once(world, 2)
    world.settle()
    assert (broken.closed, sound.received) == ("RuntimeError: a bug", b":1\r\n")
    assert sound.ask("GET k") == b"$1\r\n1\r\n"


SLOW = b"while true do pcall(error, 'x') end"
LARGE = b"do local t = {} " + b"local function f() " + b"t[1] = t " * 60_000 + b"end end "
with_costly_scripts = pytest.mark.parametrize(
    "sent",
    [
        encoded(b"EVAL", SLOW, b"1", b"k"),
        encoded(b"EVAL", LARGE, b"1", b"k"),
        encoded(b"EVAL", LARGE + SLOW, b"0"),
        pipeline("MULTI") + encoded(b"EVAL", SLOW, b"1", b"k") * 9 + pipeline("EXEC"),
        encoded(b"EVAL", b"return ('x'):rep(1e9)", b"1", b"k") * 90,
    ],
    ids=["slow", "large", "large and slow", "transaction", "many that are stopped"],
)


def longest_step_s(sent: bytes, read_clock: Callable[[], float]) -> float:
    """Return the longest time for which a node is busy while four clients send this."""
    world = opened(nodes=1)
    limit_time(world, 0.05)
    clients = [world.connect(1) for _ in range(4)]
    times = [read_clock()]
    with world.acting(1):  # all in one round of the event loop
        for client in clients:
            client.client.receive(sent)
    times.append(read_clock())
    # MULTI and the commands behind it are answered before any script runs.
    while not all({*client.received.split()} - {b"+OK", b"+QUEUED"} for client in clients):
        world.step()
        times.append(read_clock())
    return max(after - before for before, after in pairwise(times))


@pytest.mark.slow
@with_costly_scripts
def test_no_scripts_hold_up_a_node(sent: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = InstructionClock(monkeypatch)
    max_s = limits.TURN_SCRIPTS_S + limits.TRANSACTION_SCRIPTS_S + 2 * RUNTIME_S
    assert limits.TURN_SCRIPTS_S < longest_step_s(sent, lambda: clock.now_s) < max_s


@pytest.mark.slow
@pytest.mark.timed
@with_costly_scripts
def test_no_scripts_hold_up_a_node_for_a_quarter_of_a_second(sent: bytes) -> None:
    assert longest_step_s(sent, time.thread_time) < 0.25, "in fact 0.06"


def test_a_turn_compiles_one_long_script(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    checks = []
    after_each(world, "check", lambda: checks.append(1))
    monkeypatch.setattr(limits, "TURN_SCRIPTS_S", 1e-9)
    clients = [world.connect(world.leader(1)) for _ in range(4)]
    with world.acting(world.leader(1)):  # all in one round of the event loop
        for number, client in enumerate(clients):
            client.client.receive(encoded(b"EVAL", b"return %d" % number, b"0"))
    while len(checks) < len(clients):
        before = len(checks)
        world.step()
        assert len(checks) <= before + 1
    world.settle()
    assert [client.received for client in clients] == [b":%d\r\n" % it for it in range(4)]


def test_the_scripts_of_a_transaction_have_a_limit_together(
    world: World, client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    limit_time(world, 0.01)
    monkeypatch.setattr(limits, "TRANSACTION_SCRIPTS_S", 0.001)
    replies = client.ask(pipeline("INCR k", "MULTI", "INCR k") + ENDLESS * 9 + pipeline("EXEC"))
    assert replies.endswith(b"(script_time_s); nothing was executed\r\n")
    monkeypatch.setattr(limits, "TRANSACTION_SCRIPTS_S", 0)
    replies = client.ask(pipeline("MULTI", "INCR k") + ENDLESS + pipeline("EXEC"))
    assert replies.endswith(b"(script_time_s); nothing was executed\r\n")
    many = encoded(b"EVAL", INCR, b"1", b"k") * (limits.TRANSACTION_SCRIPTS + 1)
    replies = client.ask(pipeline("MULTI") + many + pipeline("EXEC", "GET k"))
    assert replies.count(b"-REFUSED a transaction has at most 1000 scripts") == 1
    assert replies.endswith(b"$1\r\n1\r\n")


def test_the_scripts_of_a_transaction_return_no_more_than_one_command(
    client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "TRANSACTION_SCRIPTS_S", 60)  # a busy machine takes longer
    script = encoded(b"EVAL", b"return string.rep('x', 5000000)", b"0")
    replies = client.ask("MULTI", *[script] * 8, "INCR {k}n", "EXEC")
    assert replies.endswith(
        b"D\r\n-REFUSED the reply exceeds 33554432 bytes; nothing was executed\r\n"
    )
    assert client.ask("EXISTS {k}n") == b":0\r\n"


def test_a_read_does_not_see_what_a_later_script_with_a_token_writes() -> None:
    world = opened(conditions=Conditions(turn_us=(500, 500)))
    client = world.connect(world.leader(1))
    script = encoded(b"ERAFT.ONCE", b"k", b"t", b"EVAL", INCR, b"1", b"k")
    client.send(pipeline("GET k") + script)
    world.until(lambda: client.received.endswith(b":1\r\n"))
    assert client.received == b"$-1\r\n:1\r\n"
