"""The compiled conversions of short values give what those in Lua give."""

import struct
from random import Random

import pytest
from lupa.lua51 import LuaRuntime

from eraft import limits
from eraft._impl import resp
from eraft.scripting import runtime
from eraft.scripting.script import Exceeded, Script
from tests.hot.twin import Twin

SHOW_UNPACKED = b"""
local function show(value)
  if type(value) ~= 'table' then
    return type(value) == 'number' and ('%.17g'):format(value) or type(value) .. tostring(value)
  end
  local shown = {'#' .. #value}
  for name, item in pairs(value) do
    if type(name) == 'table' then return 'the order depends on addresses' end
    shown[#shown + 1] = show(name) .. '=' .. show(item)
  end
  return '{' .. table.concat(shown, ',') .. '}'
end
local function all(...) return select('#', ...) .. show({...}) end
return all(cmsgpack.unpack(ARGV[1]))
"""
NUMBER_BYTES = {0xCA: 4, 0xCB: 8, 0xCC: 1, 0xCD: 2, 0xCE: 4, 0xCF: 8, 0xD0: 1, 0xD1: 2, 0xD2: 4}
SCALARS = ["1", "-2.7", "2^63", "0/0", "''", "'a\\0b'", "'7'"]
RARE = ["nil", "true", "false", "type", "cjson.null", "redis", "('x'):rep(4097)"]
FIELDS = [
    *("err='E'", "ok='fine'", "double=1.5", "big_number='12'", "map={a=1}", "set={a=true}"),
    *("verbatim_string={format='txt', string='s'}", "err=false", "ok=1", "other=1"),
]


def use_twin(monkeypatch, name):
    twin = Twin(name)
    monkeypatch.setattr(
        runtime, "bind_lua", lambda lua: (twin.lua_guard.Guard(lua), twin.lua_calls.Calls(lua))
    )


@pytest.fixture
def same_reply(monkeypatch):
    """A function that runs a script with both twins, and returns the reply that they agree on."""
    monkeypatch.setattr("eraft.limits.SCRIPT_TIME_S", 10)  # sanitizers make scripts slow
    runtimes = {name: runtime.Lua() for name in ("cython", "python")}

    def reply(name, source, args):
        use_twin(monkeypatch, name)
        return resp.encode([runtimes[name].run(Script.of(source), [], [*args], len)], 0, 1, 3)

    def run(source, *args):
        compiled, pure = (reply(name, source, args) for name in runtimes)
        assert compiled == pure, (source, args)
        return compiled

    yield run
    for lua in runtimes.values():
        lua.close()


def head(rng, count, short, *longer):
    first, size = rng.choice([(short + count, 0), *longer])
    return bytes([first]) + count.to_bytes(4)[4 - size :]


def text(rng):
    size = rng.choice([0, 1, 1, 16, 31])
    return head(rng, size, 0xA0, (0xD9, 1), (0xDA, 2)) + rng.randbytes(size)


def message(rng, depth=0):
    count = rng.choice([0, 1, 2, 3, 15 if depth == 0 else 1])
    match rng.randrange(6 if depth < 3 else 4):
        case 0:
            return bytes([rng.choice([0, 0x7F, 0xE0, 0xFF, 0xC0, 0xC2, 0xC3])])
        case 1:
            first = rng.choice([*NUMBER_BYTES])
            return bytes([first]) + rng.randbytes(NUMBER_BYTES[first])
        case 2:
            return struct.pack(">Bd", 0xCB, float(rng.choice(["-0", "nan", "inf", "5e-324"])))
        case 3:
            return text(rng)
        case 4:
            items = (message(rng, depth + 1) for _ in range(count))
            return head(rng, count, 0x90, (0xDC, 2)) + b"".join(items)
    keys = (text(rng) if rng.random() < 0.9 else message(rng, 3) for _ in range(count))
    pairs = (key + message(rng, depth + 1) for key in keys)
    return head(rng, count, 0x80, (0xDE, 2)) + b"".join(pairs)


def expression(rng, depth=0):
    if depth and rng.random() < 0.8:
        return rng.choice(SCALARS if rng.random() < 0.9 else RARE)
    items = [expression(rng, depth + 1) for _ in range(rng.randrange(5))]
    return "{" + ",".join(items + rng.sample(FIELDS, rng.random() < 0.2)) + "}"


@pytest.mark.ci
def test_whole_and_damaged_messages_are_unpacked_alike(same_reply):
    rng = Random(1)
    for _ in range(1000):
        data = message(rng)
        at = rng.randrange(len(data))
        for it in (data, data[:-1], data + b"\1", data[:at] + rng.randbytes(1) + data[at + 1 :]):
            same_reply(SHOW_UNPACKED, it)


@pytest.mark.slow
def test_random_replies_are_the_same(same_reply):
    rng = Random(1)
    for _ in range(500):
        same_reply(f"return {expression(rng)}".encode())


@pytest.mark.slow
@pytest.mark.parametrize("depth", [7, 8, 9, 60])
def test_deep_values_stay_whole(same_reply, depth):
    reply = same_reply(b"return cmsgpack.unpack(ARGV[1])", b"\x91" * depth + b"\5")
    assert reply == b"*1\r\n" * depth + b":5\r\n"


@pytest.mark.slow
@pytest.mark.parametrize("count", [*range(124, 130), 4093, 4094])
def test_long_values_stay_whole(same_reply, count):
    reply = same_reply(b"return cmsgpack.unpack(ARGV[1])", struct.pack(f">BH{count}x", 0xDC, count))
    assert reply == b"*%d\r\n" % count + b":0\r\n" * count


def test_compiled_code_takes_short_values_and_no_long_ones():
    lua = LuaRuntime(encoding=None)
    calls = Twin("cython").lua_calls.Calls(lua)
    assert calls.flatten_short(lua.eval(b"{{'a'}, 5}")) == (3, 2, 3, 1, 1, b"a", 1, 5)
    assert calls.flatten_short(lua.eval(b"{('a'):rep(4097)}")) is None
    assert dict(calls.unpack_short(b"\xde\0\1\xa1a\xc3")) == {b"a": True}
    assert calls.unpack_short(b"\xda\x10\0" + bytes(4096)) is None


@pytest.mark.parametrize("name", ["cython", "python"])
def test_a_short_reply_meets_the_memory_limit_too(monkeypatch, name):
    use_twin(monkeypatch, name)
    monkeypatch.setattr(limits, "SCRIPT_MEMORY_BYTES", limits.MIB)
    source = b"local s = ('x'):rep(2^16) for i = 1, 17 do KEYS[i] = s:sub(i) end return {1}"
    with pytest.raises(Exceeded, match="bytes of memory"):
        runtime.Lua().run(Script.of(source), [], [], len)


def test_the_arguments_end_at_a_hole(same_reply):
    assert same_reply(b"ARGV[2] = nil return #ARGV", b"a", b"b", b"c") == b":1\r\n"
