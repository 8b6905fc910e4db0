"""State that no log has, as a connection sees it once another node serves its database."""

from dataclasses import replace
from functools import partial

import pytest

from eraft import limits
from eraft._impl import frames
from eraft.node.relay_leader import write_set_batch
from eraft.scripting import Script
from tests.node.clients.long_values import MEMBERS, fill
from tests.node.clients.steering import transfer
from tests.node.events.subscribers import messages, subscribed
from tests.node.relay.fronts import (
    FRONT,
    OK,
    answer,
    gid_of,
    intercept,
    leader_of,
    move,
    release,
    replies,
)
from tests.node.tickets.workers import NULL, until_returned, worker
from tests.shardkv.types.trees import make_tiny
from tests.sim.commands import parse
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow

TEXT = "return redis.call('ECHO', 'job')"
SHA1 = Script.sha1_of(TEXT.encode()).decode()
EVAL, EVALSHA, LOAD = f'EVAL "{TEXT}" 1 k', f"EVALSHA {SHA1} 1 k", f'SCRIPT LOAD "{TEXT}"'
JOB = replies(b"job")
LONG_EVAL = "EVAL \"for i = 1, 6e7 do end return redis.call('INCR', 'n')\" 0"
SENT_TEXTS = {
    "alone": [EVAL],
    "transaction": ["MULTI", EVAL, "EXEC"],
    "read-only": ["MULTI", EVAL.replace("EVAL", "eval_ro"), "EXEC"],
    "token": [f"ERAFT.ONCE k token {EVAL}"],
    "transaction with token": ["MULTI", "ERAFT.ONCE k token", EVAL, "EXEC"],
    "noloop": ["CLIENT TRACKING ON NOLOOP", EVAL, "CLIENT TRACKING OFF"],
    "both in a transaction": ["MULTI", EVAL, EVALSHA, "EXEC"],
    "both in a pipeline": ["MULTI", EVAL, "EXEC", "MULTI", EVALSHA, "EXEC"],
    "loaded": [LOAD],
    "loaded in a transaction": ["MULTI", LOAD, EVALSHA, "EXEC"],
}
CALLS = {
    "alone": [EVALSHA],
    "read-only": [EVALSHA.replace("EVALSHA", "EVALSHA_RO")],
    "transaction": ["MULTI", EVALSHA, "EXEC"],
    "token": [f"ERAFT.ONCE k token {EVALSHA}"],
}


def crash_leader(world):
    world.crash(leader_of(world))
    world.until(lambda: world.ready(1) and world.ready(2))


def move_to_another_node(world):
    target = 3 - gid_of(world)
    transfer(world, target, max({*world.table.groups[target].node_ids} - {leader_of(world)}))
    move(world)


@pytest.fixture(params=[crash_leader, move_to_another_node])
def change(request, world):
    """Lets another node serve database 0."""
    return partial(request.param, world)


def scripts_of(world, node_id):
    return world.nodes[node_id].service.context.scripts


@pytest.mark.parametrize("way", SENT_TEXTS)
def test_a_script_stays_known_however_its_text_was_sent(ask, change, way):
    assert b"-" not in ask(*SENT_TEXTS[way])
    change()
    assert ask(f"SCRIPT EXISTS {SHA1}") == replies([1])
    assert ask("MULTI", EVALSHA, "EXEC").endswith(JOB)


@pytest.mark.parametrize("way", CALLS)
def test_a_script_that_only_the_leader_had_stays_known_after_a_call(world, ask, change, way):
    answer(world, world.connect(leader_of(world)), EVAL)
    assert ask(*CALLS[way]).endswith(JOB)
    change()
    assert ask(f"SCRIPT EXISTS {SHA1}", EVALSHA) == replies([1]) + JOB


def test_a_leader_sends_a_script_once_and_only_to_a_front_that_lacks_it(world, ask, monkeypatch):
    sent, copy_of = [], write_set_batch.copy_of
    monkeypatch.setattr(write_set_batch, "copy_of", lambda it: sent.append(it) or copy_of(it))
    answer(world, world.connect(leader_of(world)), EVAL)
    for _ in range(2):
        ask("MULTI", EVALSHA, EVALSHA, "EVAL return 0", "EXEC")
    assert sent == [TEXT.encode()]


def test_a_script_in_use_outlasts_those_that_are_evicted(ask, change, monkeypatch):
    monkeypatch.setattr(limits, "SCRIPTS", 2)
    ask("MULTI", EVAL, "EXEC")
    for number in range(3):
        ask("MULTI", f"EVAL 'return {number}' 0", "EXEC", "MULTI", EVALSHA, "EXEC")
    change()
    assert ask(EVALSHA) == JOB


def test_a_flushed_script_stays_unknown(world, ask, change):
    answer(world, world.connect(leader_of(world)), EVAL)
    assert ask(EVALSHA, "MULTI", EVAL, "EXEC", "SCRIPT FLUSH").endswith(JOB + OK)
    change()
    assert ask(EVALSHA).startswith(b"-NOSCRIPT")


def test_a_queued_script_stays_known_after_a_flush_before_its_exec(world, ask, change):
    client = world.connect(FRONT)
    client.ask("MULTI", EVAL)
    ask("SCRIPT FLUSH")
    answer(world, client, "EXEC")
    change()
    assert answer(world, client, EVALSHA) == JOB


def test_a_script_that_does_not_compile_fails_alone_and_is_not_cached(world, ask):
    assert b"*2\r\n:1\r\n-ERR Error compiling" in ask("MULTI", "INCR n", "EVAL ( 0", "EXEC")
    assert not scripts_of(world, FRONT).cache


@pytest.mark.parametrize("has_tokens", [False, True])
def test_a_front_caches_more_scripts_than_a_turn_can_compile(world, monkeypatch, has_tokens):
    monkeypatch.setattr(limits, "TURN_SCRIPTS_S", 1e-9)
    client, cache = world.connect(FRONT), scripts_of(world, FRONT).cache
    calls = [f"EVAL 'return {number}' 1 k" for number in range(5)]
    with_tokens = [f"ERAFT.ONCE k {token} {call}" for token, call in enumerate(calls)]
    client.send(*with_tokens if has_tokens else ["MULTI", *calls, "EXEC"])
    assert not cache
    for _ in range(100):
        before = len(cache)
        world.step()
        assert len(cache) <= before + 1
    assert answer(world, client).endswith(replies(*range(5)))
    assert len(cache) == 5


@pytest.mark.parametrize("before", ["SET k 1", "DEL k"])
def test_a_watch_misses_no_change(ask, change, before):
    ask(before, "WATCH k", "SET k 2", before)
    change()
    assert ask("MULTI", "INCR n", "EXEC", "GET n").endswith(NULL + replies(None))


@pytest.mark.parametrize("before", ["SET k 1", "DEL k"])
def test_a_watch_survives_a_failover_and_gives_a_safe_null_after_a_move(ask, change, before):
    ask(before, "WATCH k")
    change()
    expected = replies([1], b"1") if change.func is crash_leader else NULL + replies(None)
    assert ask("MULTI", "INCR n", "EXEC", "GET n").endswith(expected)


def test_the_session_its_queue_its_tokens_and_functions_survive(world, change):
    client = world.connect(FRONT)
    ask = partial(answer, world, client)
    library = b"#!lua name=jobs\nredis.register_function('seven', function() return 7 end)"
    ask(encoded(b"FUNCTION", b"LOAD", library), "ACL SETUSER app on >secret ~* +@all")
    ask("HELLO 3 AUTH app secret SETNAME worker", "ERAFT.ONCE n token INCR n")
    client.ask("MULTI", "INCR n")
    change()
    assert ask("FCALL seven 0", "EXEC", "ERAFT.ONCE n token INCR n").endswith(replies([2, 7], 1))
    assert ask("ACL WHOAMI", "CLIENT GETNAME", "GET k") == replies(b"app", b"worker") + b"_\r\n"


@pytest.mark.parametrize("scan", ["SCAN", "SSCAN m1000"])
def test_a_cursor_goes_on(ask, change, monkeypatch, scan):
    make_tiny(monkeypatch)
    names = [b"m" + it for it in MEMBERS]
    ask(encoded(b"SADD", names[0], *names), encoded(b"MSET", *sorted(names[1:] * 2)))
    cursor, first = parse(ask(f"{scan} 0 COUNT 50"), 0)[0]
    change()
    end, rest = parse(ask(f"{scan} {cursor.decode()} COUNT 1000"), 0)[0]
    assert first
    assert (end, sorted(first + rest)) == (b"0", names)


@pytest.mark.parametrize(
    ("command", "reply"),
    [("LRANGE {k}list 0 -1", MEMBERS), (LONG_EVAL, 1)],
    ids=["read", "script"],
)
def test_a_long_command_is_answered_once(world, change, monkeypatch, command, reply):
    client, leader = world.connect(FRONT), world.nodes[leader_of(world)]
    fill(client, monkeypatch)
    answer(world, client)
    world.conditions.turn_us = (5000, 5000)
    client.send(command)
    while not (leader.turn.jobs or client.received):
        world.run_one()
    assert not client.received
    change()
    assert answer(world, client) == replies(reply)


@pytest.mark.ci
def test_a_reply_whose_pieces_have_begun_is_whole(world, ask, change):
    jobs = [bytes([number]) * limits.MIB for number in range(20)]
    ask(encoded(b"RPUSH", b"q", *jobs))
    client, asked = world.connect(FRONT), intercept(world, FRONT, frames.NEXT_PIECE)
    assert not client.ask("LRANGE q 0 -1")
    assert asked
    change()
    release(world, FRONT)
    assert answer(world, client) == replies(jobs)


def test_a_blocked_worker_gets_its_job(world, ask, change):
    client = worker(world)
    change()
    ask("RPUSH q job")
    assert answer(world, client, "LLEN q") == replies([b"q", b"job"], 0)


def test_the_job_of_a_dead_front_returns(world, ask, change):
    ask("RPUSH q job")
    assert worker(world).received.endswith(JOB)
    world.crash(FRONT)
    change()
    until_returned(world)
    assert answer(world, world.connect(leader_of(world)), "LPOP q") == JOB


def test_a_subscriber_gets_each_message_once(world, ask, change):
    client = subscribed(world, FRONT)
    ask("PUBLISH news 1")
    change()
    assert ask("PUBLISH news 2") == replies(1)
    world.until(lambda: messages(client) == [b"1", b"2"])


def test_a_cache_is_emptied_and_tracking_goes_on(world, ask, change):
    client = world.connect(FRONT)
    answer(world, client, "HELLO 3", "CLIENT TRACKING ON", "GET k")
    change()
    world.tick()
    assert b"invalidate\r\n_\r\n" in answer(world, client, "GET k")
    ask("SET k 1")
    assert client.received.endswith(replies(b"invalidate", [b"k"]))


def test_a_monitor_sees_the_scripts_of_the_next_leader(world, ask, change):
    monitor = world.connect(FRONT)
    monitor.ask("MONITOR")
    change()
    ask("EVAL \"redis.call('INCR', 'n')\" 0")
    world.until(lambda: b'lua] "INCR" "n"' in monitor.received)


def test_a_pause_stays_with_its_node(world, ask, change):
    ask("CLIENT PAUSE 60000 WRITE")
    client = world.connect(FRONT)
    client.ask("INCR n")
    change()
    assert answer(world, world.connect(leader_of(world)), "INCR n") == replies(1)
    ask("CLIENT UNPAUSE")
    assert answer(world, client) == replies(2)


@pytest.mark.ci
def test_the_limits_of_time_and_memory_are_those_of_the_leader(world, ask, change):
    leader, commands = world.nodes[leader_of(world)], (LONG_EVAL, "SORT l STORE l")
    leader.options = replace(leader.options, script_time_s=0, command_memory_bytes=1000)
    ask("RPUSH l" + " 1" * 10)
    world.tick()
    refusals = ask(*commands)
    assert b"script_time_s" in refusals
    assert b"command_memory_bytes" in refusals
    change()
    world.tick()  # the new leader logs its limit
    assert ask(*commands) == replies(1, 10)


def test_the_slowlog_and_the_acl_log_stay_with_their_nodes(world, ask, change):
    def denials():
        return answer(world, world.connect(leader_of(world)), "ACL LOG")

    ask("CONFIG SET slowlog-log-slower-than 0", "ACL SETUSER app on nopass +@all", "AUTH app x")
    ask("EVAL \"redis.call('GET', 'secret')\" 0")
    assert b"secret" in denials()
    change()
    assert denials() == replies([])
    assert b"secret" in ask("SLOWLOG GET")
