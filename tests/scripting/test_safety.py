"""No script can stop, freeze or leave the process, or reach the next one."""

import time
from contextlib import suppress

import pytest
from lupa.lua51 import LuaError, LuaRuntime

from eraft import limits
from eraft._impl import bind_lua, resp
from eraft._pure.lua.lua_guard import Guard as PureGuard
from eraft.scripting import Lua, Script, ScriptError, Stopped
from tests.scripting.clock import LOOK_S, RUNTIME_S, InstructionClock
from tests.scripting.hostile import ENDLESS

pytestmark = pytest.mark.slow


NO_MEMORY = "it needs more than 16777216 bytes of memory"
CROWDED = "for n = 1, 2 ^ 14 + 1 do t[2 ^ 52 + (n * (2 ^ 15 - 1) - 0x43300000) % 2 ^ 32] = true end"
"""Its numbers are apart until the last one doubles the table `t`, so filling that is fast."""

only_compiled = pytest.mark.skipif(
    type(bind_lua(LuaRuntime(encoding=None))[0]) is PureGuard,
    reason="only compiled code can refuse the memory",
)


def run(lua: Lua, source: str, *args: bytes) -> resp.Reply:
    return lua.run(Script.of(source.encode("latin-1")), [], [*args], lambda words: b"x")


def reason(lua: Lua, source: str, *args: bytes) -> str:
    """Return why the script is stopped."""
    with pytest.raises(Stopped) as raised:
        run(lua, source, *args)
    return raised.value.text.decode().removeprefix("ERR Error running script: ")


@pytest.mark.parametrize("source", ENDLESS.values(), ids=ENDLESS.keys())
def test_a_script_that_does_not_end_is_stopped(source: str) -> None:
    lua = Lua()
    run(lua, "return 1")
    assert reason(lua, source)
    assert run(lua, "return 1") == 1


@pytest.mark.timed
@pytest.mark.parametrize("source", ENDLESS.values(), ids=ENDLESS.keys())
def test_a_script_that_does_not_end_is_stopped_within_a_second(source: str) -> None:
    lua = Lua()
    run(lua, "return 1")
    start = time.thread_time()
    assert reason(lua, source)
    assert time.thread_time() - start < 1  # in fact 0.1; some of them would take years


def test_a_script_that_is_stopped_pays_for_the_next_runtime(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clock, counted = InstructionClock(monkeypatch), [0.0]
    lua = Lua(counted.append)
    run(lua, "return 1")
    for _ in range(3):
        start_s = clock.now_s
        assert reason(lua, "while true do end") == "it takes more than 80 ms of CPU time"
        assert counted[-1] == pytest.approx(clock.now_s - start_s)
        assert counted[-1] == pytest.approx(limits.SCRIPT_TIME_S + RUNTIME_S, abs=5 * LOOK_S)


@pytest.mark.timed
def test_scripts_that_are_stopped_pay_for_most_of_their_real_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "SCRIPT_INSTRUCTIONS", 1000)
    counted = [0.0]
    lua = Lua(counted.append)
    run(lua, "return 1")
    start = time.process_time()
    for _ in range(10):
        assert reason(lua, "while true do end") == "it executes more than 1000 Lua instructions"
    assert sum(counted) > 0.8 * (time.process_time() - start)


def test_compiling_a_script_again_counts_for_its_run() -> None:
    lua, script = Lua(), Script.of(b"local t = {} " + b"t[1] = t " * 10_000)
    lua.check(script)
    assert lua.run(script, [], [], lambda words: b"x") is None
    reason(lua, "while true do end")
    with pytest.raises(Stopped, match="it takes more than 0.1 ms of CPU time"):
        lua.run(script, [], [], lambda words: b"x", 1e-4)


def test_a_script_has_its_instructions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "SCRIPT_INSTRUCTIONS", 10_000)
    lua = Lua()
    assert run(lua, "for n = 1, 8000 do end return 1") == 1
    assert "10000 Lua instructions" in reason(lua, "for n = 1, 11000 do end return 1")


@pytest.mark.parametrize(
    "source",
    [
        "local t = {} while true do t[#t + 1] = {} end",
        "local s = 'x' while true do s = s .. s end",
        "return ('x'):rep(1e9)",
        "return ('x'):rep(3e6):gsub('x', ('x'):rep(1000))",
        "return table.concat({('x'):rep(8e6), ('x'):rep(8e6)})",
        "return string.format('%s%s', ('x'):rep(6e6), ('x'):rep(6e6))",
        "local t = {} for n = 1, 1e7 do t[n] = ('x'):rep(1000) .. n end",
        "return redis.call(('x'):rep(15e6)) .. ('x'):rep(15e6)",
    ],
)
def test_a_script_cannot_take_all_memory(source: str) -> None:
    lua = Lua()
    assert reason(lua, source)
    assert run(lua, "return #ARGV[1]", b"x" * 5 * limits.MIB) == 5 * limits.MIB


def most_arguments(size_bytes: int) -> list[bytes]:
    """Return strings that differ in few bytes, so that many have equal hashes in Lua."""
    return [b"%d" % n + b"x" * size_bytes for n in range(limits.COMMAND_ARGS)]


def test_passing_the_arguments_counts_for_a_script(monkeypatch: pytest.MonkeyPatch) -> None:
    clock, lua = InstructionClock(monkeypatch), Lua()
    run(lua, "return 1")
    start_s = clock.now_s
    assert reason(lua, "return 1", *most_arguments(1)) == "it takes more than 80 ms of CPU time"
    assert clock.now_s - start_s < limits.SCRIPT_TIME_S + RUNTIME_S + 5 * LOOK_S


@pytest.mark.timed
def test_arguments_with_equal_hashes_take_less_than_a_second() -> None:
    lua = Lua()
    for size in range(10, 120, 10):
        many = most_arguments(size)
        start = time.thread_time()
        with suppress(Stopped):
            assert run(lua, "return #ARGV", *many) == len(many)
        assert time.thread_time() - start < 1  # they could take a minute


@pytest.mark.system
@pytest.mark.usefixtures("ample_time")
def test_what_does_not_fit_into_memory_never_comes_to_lua() -> None:
    large = b"x" * 17 * limits.MIB
    lua = Lua()
    assert reason(lua, "return 1", large) == NO_MEMORY
    for size in range(10, 120, 10):
        with suppress(Stopped):
            assert run(lua, "return #ARGV", *most_arguments(size)) == limits.COMMAND_ARGS
    script = Script.of(b"return pcall(redis.call, 'x')")
    for reply in (large, [b"x" * limits.MIB] * 17, {b"a": [large]}):
        with pytest.raises(Stopped, match=NO_MEMORY):
            lua.run(script, [], [], lambda words, reply=reply: reply)
    with pytest.raises(Stopped, match="the reply of a command has more than 100000 items"):
        lua.run(script, [], [], lambda words: [[b""] * 1000] * 1000)
    keep = Script.of(b"local t = {} for n = 1, 30 do t[n] = redis.call('x', n) end")
    with pytest.raises(Stopped):
        lua.run(keep, [], [], lambda words: words[1] * limits.MIB)
    assert run(lua, "return 1") == 1


@pytest.mark.parametrize("use", ["t", "redis.pcall(unpack(t))", "{{ok = s}, t}"])
@pytest.mark.usefixtures("ample_time")
def test_a_string_that_is_used_many_times_takes_no_memory_outside_of_lua(use: str) -> None:
    many = f"local t, s = {{}}, ('x'):rep(1e6) for n = 1, 2000 do t[n] = s end return {use}"
    assert reason(Lua(), many) == "a command or its reply has more than 33554432 bytes"


@pytest.mark.usefixtures("ample_time")
def test_a_command_of_few_words_has_a_size_limit_too() -> None:
    few = "local s = ARGV[1] return redis.call(s, s, s, s, s, s, s, s, s)"
    word = bytes(limits.REPLY_SIZE_BYTES // 9 + 1)
    assert reason(Lua(), few, word) == "a command or its reply has more than 33554432 bytes"


@pytest.mark.usefixtures("ample_time")
def test_a_script_that_leaves_no_memory_does_not_harm_the_next_one() -> None:
    fill = (
        "local t, s = {}, ('x'):rep(2e4) ARGV.x = t "
        "while gcinfo() < 21400 do t[#t + 1] = s:sub(#t) end return #t"
    )
    lua = Lua()
    for _ in range(3):
        assert run(lua, fill) > 10
        for size in range(60_000, 60_040):
            assert run(lua, "return #ARGV[1]", b"x" * size) == size


LIMITS = {
    "return ('x'):rep(1e9)": NO_MEMORY,
    "local function g(n) if n > 0 then return g(n - 1) end end g(30000)": "it nests",
    "cmsgpack.unpack(('\\145'):rep(1e5))": "it nests more than 16000 calls",
    "local function f() pcall(f) end f()": "or 195 through pcall",
    "coroutine.resume(coroutine.create(function() return ('x'):rep(1e9) end))": NO_MEMORY,
    "local function f() coroutine.resume(coroutine.create(f)) end f()": "it nests",
    "load(function() string.dump(error) end)": "it calls string.dump,",
    "coroutine.resume(coroutine.create(function() pcall(string.dump) end))": "string.dump,",
    "string.dump(error)": "it calls string.dump, which eraft does not have",
}


@pytest.mark.parametrize("source", LIMITS)
@pytest.mark.parametrize("use", ["f()", "pcall(f)", "xpcall(f, type)", "xpcall(error, f)"])
@pytest.mark.usefixtures("ample_time")
def test_no_script_catches_a_limit_that_redis_lacks(source: str, use: str) -> None:
    assert LIMITS[source] in reason(Lua(), f"local function f() {source} end {use} return 1")


@pytest.mark.parametrize(
    "text", ["queue: stack overflow", "C++ stack overflow", "1 stack overflow"]
)
@pytest.mark.parametrize("use", ["pcall(error, ARGV[1])", "pcall(f)", "xpcall(f, tostring)"])
def test_a_script_catches_its_own_error_about_a_stack_overflow(text: str, use: str) -> None:
    source = f"local function f() error(ARGV[1]) end return select(2, {use})"
    assert run(Lua(), source, text.encode()).endswith(text.encode())


def test_a_reply_has_a_depth() -> None:
    nested = "local t = {} for n = 2, ARGV[1] do t = {t} end return t"
    assert isinstance(run(Lua(), nested, b"100"), list)
    assert reason(Lua(), nested, b"101") == "its reply has more than 100 nested tables"


def test_collecting_after_a_script_does_not_fail_at_its_limits(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lua = Lua()
    monkeypatch.setattr(limits, "SCRIPT_MEMORY_BYTES", limits.MIB)
    monkeypatch.setattr(limits, "SCRIPT_INSTRUCTIONS", 200)
    for steps in range(200):  # one of them ends with the last instruction that it has
        try:
            assert run(lua, f"for n = 1, {steps} do end return 1", b"x" * 400_000) == 1
        except Stopped:
            return
    pytest.fail("no script was stopped")


@pytest.mark.parametrize(
    "source",
    [
        "local function f() return f() + 1 end return f()",
        "local function f() ('x'):gsub('x', f) end f()",
        "local function f() return f() end error('stack overflow')",
        "local t = setmetatable({}, {}) getmetatable(t).__index = t return t.x .. 'a'",
        "return cjson.decode(('['):rep(1e5))",
        "return " + "(" * 10_000 + "1" + ")" * 10_000,
        "return " + "{" * 10_000 + "1" + "}" * 10_000,
        "local a = " + "a .. " * 10_000 + "a",
    ],
)
@pytest.mark.usefixtures("ample_time")
def test_deep_recursion_is_an_error(source: str) -> None:
    lua = Lua()
    assert isinstance(run(lua, source), resp.ReplyError)
    assert run(lua, "return 1") == 1


@only_compiled
def test_a_table_does_not_grow_if_its_numbers_would_then_share_a_place() -> None:
    lua = LuaRuntime(encoding=None)
    guard, _ = bind_lua(lua)
    guard.begin(1e9, 100)
    with pytest.raises(LuaError):
        lua.execute(f"t = {{}} {CROWDED}".encode())
    guard.begin(1e9, 100)
    assert lua.execute(b"local n = 0 for _ in pairs(t) do n = n + 1 end return n") == 2**14


@only_compiled
@pytest.mark.timed
def test_a_table_whose_numbers_would_share_a_place_is_refused_at_once() -> None:
    lua = Lua()
    start = time.thread_time()
    assert "10000000 hash collisions" in reason(lua, f"local t = {{}} {CROWDED}")
    assert time.thread_time() - start < 0.1  # in fact 0.002, and otherwise 0.2


@only_compiled
@pytest.mark.usefixtures("ample_time")
def test_only_numbers_that_would_share_a_place_stop_a_script() -> None:
    lua = Lua()
    assert "10000000 hash collisions" in reason(lua, f"local t = {{}} {CROWDED}")
    for step in ("n", "n * 1024", "1.7e12 + 1000 * n", "n / 7", "n .. ''"):
        assert run(lua, f"local t = {{}} for n = 1, 30000 do t[{step}] = n end return 1") == 1


GONE = "python io os package require loadfile dofile module print setfenv getfenv newproxy debug"


@pytest.mark.parametrize("name", GONE.split())
def test_dangerous_functions_are_not_there(name: str) -> None:
    assert b"nonexistent global variable '%b'" % name.encode() in run(Lua(), f"return {name}")


def test_time_between_two_scripts_counts_for_neither(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "SCRIPT_TIME_S", 0.01)
    clock, lua = InstructionClock(monkeypatch), Lua()
    for steps in range(110):  # the guard looks at the time after every 100 instructions
        assert run(lua, f"for n = 1, {steps} do end return 1") == 1
        clock.now_s += 0.011


@pytest.mark.timed
def test_real_time_between_two_scripts_counts_for_neither(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "SCRIPT_TIME_S", 0.01)
    lua = Lua()
    for steps in range(110):  # the guard looks at the time after every 32 or 100 instructions
        assert run(lua, f"for n = 1, {steps} do end return 1") == 1
        end = time.thread_time() + 0.011
        while time.thread_time() < end:
            pass


def test_byte_code_is_refused() -> None:
    with pytest.raises(ScriptError, match="byte code is not allowed"):
        Lua().check(Script.of(b"\x1bLuaQ\0\1\4\x08\4\x08\0"))
    with pytest.raises(ScriptError, match="byte code is not allowed"):
        Lua().check(Script.of(b"#!lua\n\x1bLua"[6:]))


def test_a_long_script_is_stopped_while_it_is_compiled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "SCRIPT_COMPILE_S", 5 * LOOK_S)
    InstructionClock(monkeypatch)
    source = b"local a return " + b"a or " * 4000 + b"an error that the parser never reaches"
    with pytest.raises(ScriptError, match="it takes more than 0.5 ms of CPU time"):
        Lua().check(Script.of(source))


@pytest.mark.timed
def test_compiling_a_long_script_is_stopped_within_a_second() -> None:
    source = b"local a return " + b"a or " * 1_000_000 + b"a"
    start = time.thread_time()
    with pytest.raises(ScriptError, match="CPU time|control structure|memory"):
        Lua().check(Script.of(source))
    assert time.thread_time() - start < 1


@pytest.mark.parametrize(
    "change",
    [
        "x = 1",
        "rawset(_G, 'x', 1)",
        "_G.x = 1",
        "redis.x = 1",
        "rawset(redis, 'x', 1)",
        "rawset(string, 'x', 1)",
        "table.insert(redis, 1)",
        "getmetatable('').__index.x = 1",
        "getmetatable(redis).__index.x = 1",
        "getmetatable(redis).x = 1",
        "rawset(getmetatable(redis), 'x', 1)",
        "table.insert(getmetatable(''), 1)",
        "setmetatable(getmetatable(redis), {__index = {x = 1}})",
        "setmetatable(redis, {__index = {x = 1}})",
        "setmetatable(string, nil)",
        "string.x = 1",
        "table.insert(redis, 1, 1)",
        "rawset(getmetatable('').__index, 'x', 1)",
        "rawset(getmetatable(''), '__index', {})",
        "cjson.new().encode_number_precision(2)",
        "table.sort(redis, function() end)",
        "KEYS.x, ARGV.x = 1, 1",
        "math.randomseed(7)",
        "cjson.encode_number_precision(2)",
        "cjson.encode_sparse_array(true, 1, 1)",
        "redis.setresp(3)",
        "collectgarbage('stop')",
        "for k, v in pairs(_G) do v.x = 1 end",
        "('x'):gsub('x', function() rawset(redis, 'x', 1) end)",
    ],
)
@pytest.mark.usefixtures("ample_time")
def test_a_script_leaves_nothing_for_the_next_one(change: str) -> None:
    look = (
        "local ok, x = pcall(function() return x end) "
        "return {ok, type(KEYS.x), type(ARGV.x), type(redis.x), type(redis[1]), type(string.x), "
        "type(getmetatable(redis).x), type(getmetatable(redis)[1]), "
        "type(('').x), cjson.encode({1.2345}), {pcall(cjson.encode, {[1] = 1, [30] = 1})}, "
        "redis.call('get'), math.random() == 0.5, type(redis.call)}"
    )
    lua = Lua()
    before = run(lua, look)
    run(lua, change)
    run(lua, f"pcall(function() {change} end)")
    assert run(lua, look) == before


def test_random_numbers_continue_after_a_script_that_chose_its_own() -> None:
    one, other = Lua(), Lua()
    first = [run(one, "return tostring(math.random())") for _ in range(4)]
    second = []
    for _ in range(4):
        run(other, "math.randomseed(5) return math.random()")
        second.append(run(other, "return tostring(math.random())"))
    assert first == second
    assert len({*first}) == 4


def test_errors_of_commands_are_no_objects_of_python() -> None:
    source = (
        "local found = {} "
        "for _, f in pairs({redis.call, redis.pcall, redis.sha1hex, redis.log, redis.setresp}) do "
        "  local ok, e = pcall(f, {}, {}, {}) found[#found + 1] = type(e) end "
        "found[#found + 1] = type(redis.call) return table.concat(found, ' ')"
    )
    assert b"userdata" not in run(Lua(), source)


def test_values_of_lua_do_not_pass_for_words_of_a_command() -> None:
    for value in ("{}", "function() end", "true", "nil", "cjson.null", "redis"):
        reply = run(Lua(), f"return redis.pcall('get', {value})")
        assert reply == b"ERR Lua redis lib command arguments must be strings or integers"
