"""The known bugs of Lua and its libraries, as listed in docs/reference/lua.md, are unreachable."""

import pytest

from eraft import limits
from eraft._impl import resp
from eraft.scripting import Lua, Script, ScriptError, Stopped


@pytest.fixture(autouse=True)
def no_time_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "SCRIPT_TIME_S", 60)
    monkeypatch.setattr(limits, "SCRIPT_COMPILE_S", 60)


@pytest.fixture(scope="module")
def lua() -> Lua:
    return Lua()


def run(lua: Lua, source: str, *args: bytes) -> resp.Reply:
    return lua.run(Script.of(source.encode()), [], [*args], lambda words: None)


def names(count: int) -> str:
    return ", ".join(f"a{n}" for n in range(count))


ERRORS = {
    "CVE-2025-46817": ("unpack({}, 0, 2^31 - 1)", b"too many results to unpack"),
    "CVE-2025-46817, all integers": ("unpack({}, -2^31, 2^31 - 1)", b"too many results"),
    "CVE-2025-46817, strings": ("unpack({}, '-2', '0x7fffffff')", b"too many results"),
    "CVE-2025-46817, wrapped": ("unpack({}, 2^32, -2^31 - 1)", b"too many results"),
    "CVE-2025-46817, no end": ("unpack({}, -2^31)", b"too many results"),
    "CVE-2025-46818": ("getmetatable('').__index = {}", b"readonly table"),
    "CVE-2025-46818, nil": ("setmetatable(nil, {})", b"table expected"),
    "CVE-2025-46818, userdata": ("setmetatable(cjson.null, {})", b"table expected"),
    "CVE-2025-46818, environments": ("setfenv(1, getfenv(0))", b"nonexistent global"),
    "CVE-2025-46819": ("return [" + "=" * 1_000_000, b"invalid long string delimiter"),
    "CVE-2024-46981": ("newproxy(true)", b"nonexistent global"),
    "CVE-2022-24736": ("redis.call = nil", b"readonly table"),
    "CVE-2021-32626": ("local t = {} t[1] = {t} return t", b"reached lua stack limit"),
    "CVE-2022-0543": ("package.loadlib('', '')", b"nonexistent global"),
    "CVE-2015-4335": ("\x1bLuaQ", b"byte code is not allowed"),
    "CVE-2015-8080": ("struct.pack('>I2147483648', 1)", b"integral size overflow"),
    "CVE-2020-14147": ("struct.size('c99999999999')", b"integral size overflow"),
    "struct offset": ("struct.unpack('b', 'a', -2^31)", b"offset must be 1 or greater"),
    "struct size": ("struct.unpack('bc0', '\\255a')", b"data string too short"),
    "cmsgpack results": ("cmsgpack.unpack(('\\1'):rep(9000))", b"too many results"),
    "cmsgpack length": ("cmsgpack.unpack('\\219\\255\\255\\255\\255')", b"Missing bytes"),
    "cmsgpack count": ("cmsgpack.unpack('\\221\\255\\255\\255\\255')", b"Missing bytes"),
    "cjson index": ("cjson.encode({[2^31] = 1})", b"excessively sparse"),
    "reader after the end": ("return '", b"unfinished string near '<eof>'"),
}

RESULTS = {
    "CVE-2025-46817, last index": ("return unpack({[2^31 - 1] = 7}, 2^31 - 1, 2^31 - 1)", 7),
    "CVE-2025-46817, first index": ("local t = {1, [-2^31] = 7} return t[-2^31]", 7),
    "CVE-2024-31449": ("return bit.tohex(65535, -2^31)", b"0000FFFF"),
    "cmsgpack arguments": ("return #cmsgpack.pack(unpack({}, 1, 300))", 300),
    "cmsgpack nesting": ("return #cmsgpack.unpack(('\\145'):rep(1000) .. '\\1')", 1),
    "pattern recursion": ("return #('a'):rep(5000):match(('.?'):rep(5000))", 5000),
}

STOPPED = {
    "CVE-2022-24834, cjson": "local s = ('x'):rep(8e6) cjson.encode({s, s, s})",
    "CVE-2022-24834, cmsgpack": "local s = ('x'):rep(8e6) cmsgpack.pack(s, s, s)",
    "pattern recursion": "('a'):rep(3e4):match(('.?'):rep(3e4))",
    "failed resize": "local t = {} pcall(function() for n = 1, 2^31 do t[n] = n end end)",
    "too many lines": "\n" * (limits.SCRIPT_MEMORY_BYTES + 1),
}


@pytest.mark.parametrize(("source", "text"), ERRORS.values(), ids=ERRORS)
def test_the_input_of_a_known_bug_is_an_error(lua: Lua, source: str, text: bytes) -> None:
    reply = run(lua, source)
    assert isinstance(reply, resp.ReplyError) and text in reply


@pytest.mark.parametrize(("source", "result"), RESULTS.values(), ids=RESULTS)
def test_the_input_of_a_known_bug_has_its_result(lua: Lua, source: str, result: object) -> None:
    assert run(lua, source) == result


@pytest.mark.slow
@pytest.mark.parametrize("source", STOPPED.values(), ids=STOPPED)
def test_the_input_of_a_known_bug_is_stopped(lua: Lua, source: str) -> None:
    with pytest.raises(Stopped):
        run(lua, source)


@pytest.mark.parametrize("count", [2, 7, 20, 190])
@pytest.mark.parametrize("result", ["...", "nil"])
def test_missing_parameters_of_a_vararg_function_stay_on_the_stack(count: int, result: str) -> None:
    """CVE-2014-5461. The recursion brings the call to every distance from the end of the stack."""
    source = (
        f"local function f({names(count)}, ...) return {result} end "
        "local function down(n) f() if n > 0 then down(n - 1) end end down(1000) return 1"
    )
    assert run(Lua(), source) == 1


def test_vararg_functions_have_limits(lua: Lua, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(Stopped, match="more than 247 registers"):
        run(lua, f"local function f({names(190)}, ...) return {names(57)}, ... end")
    monkeypatch.setattr(limits, "SCRIPT_VARARG_EDITS", 2)
    assert run(lua, "local function f(a, b, ...) return ..., ... end") is None
    with pytest.raises(Stopped, match="more than 2 jumps and uses"):
        run(lua, "local function f(a, b, ...) return ..., ..., ... end")


def test_the_operands_of_a_long_constructor_are_not_taken_for_instructions(lua: Lua) -> None:
    source = "local function f(a, b, ...) return {%s...} end return f(1, 2, 3)" % ("b, " * 30_000)
    assert run(lua, source) == [2] * 30_000 + [3]


@pytest.mark.slow
def test_the_name_of_a_chunk_survives_collections_in_the_parser() -> None:
    """CVE-2025-49844."""
    strings = "".join(f"a = '{n:0200}' " for n in range(10_000))
    with pytest.raises(ScriptError, match=r"\(new function\): user_script:1: unexpected symbol"):
        Lua().check(Script.of(f"local a {strings} ?".encode()))


@pytest.mark.parametrize("source", ["error(s)", "return {err = s}", "return {ok = s}"])
def test_a_script_cannot_inject_a_second_reply(lua: Lua, source: str) -> None:
    """CVE-2025-67733."""
    reply = run(lua, f"local s = ARGV[1] {source}", b"a\r\n+OK")
    assert resp.encode([reply], 0, 1, 2).count(b"\r\n") == 1
