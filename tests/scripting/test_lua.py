"""Scripts give the replies that they return."""

import pytest
from lupa import lua51

from eraft._impl import resp
from eraft.scripting import Lua, Script, Stopped

RELEASE = b"""
if redis.call('get', KEYS[1]) == ARGV[1] then
  return redis.call('del', KEYS[1])
end
return 0
"""


def run(lua: Lua, source: str, *args: bytes) -> resp.Reply:
    return lua.run(Script.of(source.encode()), [], [*args], lambda words: words)


def test_a_lock_is_released_only_by_its_owner() -> None:
    rows = {b"lock": b"mine"}

    def call(words: list[bytes]) -> resp.Reply:
        if words[0] == b"get":
            return rows.get(words[1])
        return int(rows.pop(words[1], None) is not None)

    lua, script = Lua(), Script.of(RELEASE)
    assert lua.run(script, [b"lock"], [b"other"], call) == 0
    assert lua.run(script, [b"lock"], [b"mine"], call) == 1
    assert lua.run(script, [b"lock"], [b"mine"], call) == 0


def test_the_script_that_ran_last_is_compiled_again_after_its_eviction(monkeypatch) -> None:
    monkeypatch.setattr("eraft.scripting.runtime.SCRIPTS_COMPILED", 1)
    lua, script = Lua(), Script.of(b"return 1")
    lua.check(script)
    assert lua.run(script, [], [], list) == 1
    lua.check(Script.of(b"return 2"))
    assert lua.run(script, [], [], list) == 1


def test_an_option_of_the_first_line_may_be_quoted() -> None:
    assert Script.of(b'#!lua "flags=no-writes"\nreturn 1').flags == {b"no-writes"}


def test_an_exception_of_a_command_ends_the_script_and_comes_out() -> None:
    def call(words: list[bytes]) -> resp.Reply:
        raise KeyError(words[0])

    lua = Lua()
    script = Script.of(b"pcall(redis.pcall, 'get') return 1")
    with pytest.raises(KeyError, match="get"):
        lua.run(script, [], [], call)
    assert run(lua, "return 2") == 2


@pytest.mark.parametrize("count", [8, 9, 50, 51, 101, 7998])
@pytest.mark.usefixtures("ample_time")
def test_a_command_gets_all_its_words(count: int) -> None:
    words = [b"%d" % n for n in range(count)]
    lua = Lua()
    assert run(lua, "return redis.call('a', unpack(ARGV))", *words) == [b"a", *words]
    assert run(lua, "return redis.call(unpack(ARGV))", b"b", *words[2:]) == [b"b", *words[2:]]


def test_a_number_in_a_command_has_the_text_of_redis_7_4() -> None:
    words = run(Lua(), "return redis.call(2^53 - 1, 1e17, -1e19)")
    assert words == [b"9007199254740991", b"100000000000000000", b"-1e+19"]


def test_a_command_can_stop_the_script_for_good_without_losing_the_runtime() -> None:
    refusal, called = Stopped("it writes too much"), []

    def call(words: list[bytes]) -> resp.Reply:
        called.append(words)
        raise refusal

    lua, other = Lua(), Lua()
    run(lua, "return math.random()")
    run(other, "return math.random()")
    script = Script.of(b"for n = 1, 2 do xpcall(function() redis.pcall(n) end, redis.pcall) end")
    with pytest.raises(Stopped) as raised:
        lua.run(script, [], [], call)
    assert raised.value is refusal
    assert called == [[b"1"]]
    second = "return math.random(1e9)"  # a new runtime would repeat the first number
    assert run(lua, second) == run(other, second)


def test_scripts_run_with_a_lupa_that_cannot_load_c_functions(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Like lupa 2.4 and the build of conda-forge."""

    def without_dlopen(**options: object) -> object:
        lua = real(**options)
        lua.execute(b"function package.loadlib() return nil, 'not enabled', 'absent' end")
        return lua

    real, lua = lua51.LuaRuntime, Lua()
    monkeypatch.setattr(lua51, "LuaRuntime", without_dlopen)
    assert run(lua, "return redis.call(ARGV[1])", b"a") == [b"a"]
    with pytest.raises(Stopped):
        run(lua, "while true do end")


@pytest.mark.usefixtures("ample_time")
def test_many_and_large_values_pass_both_ways() -> None:
    lua = Lua()
    many = [b"%d" % n for n in range(10_000)]
    assert run(lua, "return ARGV", *many) == many
    assert run(lua, "return redis.call('a', ARGV[1])", b"x" * 2_000_000)[1] == b"x" * 2_000_000
    reply = lua.run(Script.of(b"return redis.call('x')"), [], [], lambda words: many)
    assert reply == many
