"""Compiled code executes the calls of scripts as the declared functions of the commands do."""

import gc
import random
import weakref
from functools import partial

import pytest

import eraft
from eraft._impl import resp
from eraft.scripting import Lua, Script
from eraft.shardkv import transactions
from eraft.shardkv.command_table.specs import ALL_COMMANDS, Kind
from eraft.shardkv.errors import Aborted
from tests.shardkv import random_types
from tests.shardkv.calling import calls_on
from tests.shardkv.group import START_MS, Group, encode
from tests.shardkv.random_writes import KEYS, draw
from tests.shardkv.types.trees import make_tiny

pytestmark = pytest.mark.slow


READS = (b"get", b"EXISTS", b"TTL", b"pttl", b"STRLEN", b"GETRANGE")


def call(rng: random.Random) -> list[bytes]:
    """Return a random command as a script can send it."""
    if rng.random() < 0.3:
        name = rng.choice(READS)
        return [name, rng.choice(KEYS), *([b"0", b"1"] if name == b"GETRANGE" else [])]
    while True:
        args = draw(rng)
        if args[0][:1] != b"_":
            return [args[0].lower(), *args[1:]] if rng.random() < 0.2 else args


@pytest.mark.parametrize("seed", range(3))
def test_both_ways_do_the_same(seed: int) -> None:
    rng = random.Random(seed)
    group = Group()
    now_ms = START_MS
    for index in range(2, 300):
        now_ms += rng.choice([0, 1, 1000, 40_000])
        if rng.random() < 0.2:
            group.rows.write()
        fast, slow = (
            calls_on(group.rows, index, now_ms, is_fast=is_fast) for is_fast in (True, False)
        )
        for calls in (fast, slow):
            calls.reads_only = rng.random() < 0.05
            slow.reads_only = fast.reads_only
        for _ in range(rng.choice((1, 3, 20))):
            args = call(rng)
            assert fast(list(args)) == slow(list(args)), args
        assert fast.writes.commands == slow.writes.commands
        group.index += 1
        group.state_machine.apply(
            group.rows, group.index, 1, encode(now_ms) + fast.writes.commands, replies := []
        )
        assert len(replies) == fast.writes.count


@pytest.mark.parametrize("type_name", random_types.TYPES)
def test_both_ways_do_the_same_for_each_type(type_name: str, monkeypatch) -> None:
    make_tiny(monkeypatch)
    rng, group = random.Random(type_name), Group()
    group.configure()
    for _ in range(150):
        group.wall_ms += rng.choice((0, 1, 300))
        index, now_ms = group.index + 1, group.wall_ms
        fast, slow = (calls_on(group.rows, index, now_ms, is_fast=it) for it in (True, False))
        for args in (random_types.mixed(rng, type_name) for _ in range(rng.choice((1, 12)))):
            draws = group.rows.draws.count
            found = answer(fast, args)
            group.rows.draws.count = draws  # the two write sets share it
            assert found == answer(slow, args), args
        assert fast.writes.commands == slow.writes.commands
        group.entry(*transactions.split(fast.writes.commands))


def answer(calls, args: list[bytes]) -> bytes:
    try:
        return resp.encode([calls(list(args))], 0, 1, 3)
    except Aborted as end:
        return bytes(end.reply)


@pytest.mark.skipif(eraft.IMPL != "cython", reason="only compiled code has handlers")
def test_compiled_code_serves_the_script_of_a_bloom_filter() -> None:
    group = Group()
    group.configure()
    group.execute("SETBIT", KEYS[0], 10**7, 1)
    calls = calls_on(group.rows, 9, START_MS, is_fast=True)
    lines = ("getbit 10000000", "setbit 999999 1", "getbit 999999")
    found = [calls([name, KEYS[0], *rest]) for name, *rest in (it.encode().split() for it in lines)]
    assert found == [1, 0, 1] and not calls.work_bytes


@pytest.mark.parametrize("arguments", [[], [KEYS[0]]])
def test_a_call_with_too_few_arguments_does_not_run_with_those_of_the_last(arguments) -> None:
    group = Group()
    fast, slow = (calls_on(group.rows, 2, START_MS, is_fast=is_fast) for is_fast in (True, False))
    for name, spec in ALL_COMMANDS.items():
        if spec.kind in (Kind.READ, Kind.WRITE) and not spec.accepts(1 + len(arguments)):
            for args in ([b"RPOPLPUSH", *KEYS[:2]], [name, *arguments]):
                assert fast(list(args)) == slow(list(args)), args
    assert fast.writes.commands == slow.writes.commands


def test_much_work_is_left_to_python() -> None:
    group = Group()
    calls = calls_on(group.rows, 2, START_MS, is_fast=True)
    calls([b"SET", KEYS[0], b"x" * 10_000])
    found = [calls([b"APPEND", KEYS[0], b"x"]) for _ in range(60)]
    assert found == list(range(10_001, 10_061))
    assert calls.work_bytes, "declared functions have done some, and looked at the limits"


def test_a_value_that_looks_like_a_key_does_not_hide_the_next_key() -> None:
    group = Group()
    group.execute("SET", "{k}b", "old")
    calls = calls_on(group.rows, 9, START_MS, is_fast=True)
    assert calls([b"MSETNX", b"{k}a", b"{k}value", b"{k}b", b"new"]) == 0


WORDS = (
    *("''", "'a\\0b'", "string.rep('x', 16000)", "string.rep('x', 17000)"),
    *("0", "-0", "7", "-7", "2.5", "1e15", "2^53 - 1", "1 - 2^53", "2^53", "2^63", "0/0", "1/0"),
    *("true", "nil", "{}", "unpack({1, 2, 3}, 1, 3)", "string.rep('x', 30):byte(1, 30)"),
    "string.rep('x', 31):byte(1, 31)",
)


@pytest.mark.parametrize("word", WORDS)
def test_words_from_the_stack_of_lua_are_those_that_python_gets(word: str) -> None:
    """Only the calls themselves, and no function around them, take words from the stack."""
    text = "return {redis.pcall('rpush', KEYS[1], %s), redis.call('LRANGE', KEYS[1], 0, -1)}"
    script, group = Script.of((text % word).encode()), Group()
    group.configure()
    direct, wrapped = (calls_on(group.rows, 9, START_MS, is_fast=True) for _ in range(2))
    reply = Lua().run(script, [KEYS[0]], [], direct)
    assert reply == Lua().run(script, [KEYS[0]], [], partial(wrapped))
    assert direct.writes.commands == wrapped.writes.commands
    assert direct.writes.count == (word not in ("true", "nil", "{}"))


def test_no_script_catches_an_abort_of_its_command() -> None:
    script = Script.of(b"pcall(redis.call, 'SETRANGE', KEYS[1], 2^28, 'x') return 1")
    calls = calls_on(Group().rows, 9, START_MS, is_fast=True)
    with pytest.raises(Aborted):
        Lua().run(script, [KEYS[0]], [], calls)


def test_a_closed_runtime_is_freed_without_the_collector() -> None:
    """The collector does not see the memory of Lua, so it would come far too late."""
    lua, call = Lua(), partial(calls_on(Group().rows, 9, START_MS, is_fast=True))
    lua.run(Script.of(b"return redis.call('GET', KEYS[1])"), [KEYS[0]], [], call)
    last_call = weakref.ref(call)
    gc.disable()
    try:
        del call
        lua.close()
        assert last_call() is None
    finally:
        gc.enable()
