"""State that no log has, as a connection sees it once another node serves its database."""

from functools import partial

import pytest

from eraft import limits
from eraft.node.relay_leader import write_set_batch
from eraft.scripting import Script
from tests.node.clients.steering import transfer
from tests.node.relay.fronts import FRONT, OK, answer, gid_of, leader_of, move, replies

pytestmark = pytest.mark.slow

TEXT = "return redis.call('ECHO', 'job')"
SHA1 = Script.sha1_of(TEXT.encode()).decode()
EVAL, EVALSHA, LOAD = f'EVAL "{TEXT}" 1 k', f"EVALSHA {SHA1} 1 k", f'SCRIPT LOAD "{TEXT}"'
JOB = replies(b"job")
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
