"""Libraries of functions give the same replies as in a real redis-server, word for word."""

from typing import Any

import pytest

from eraft._impl import resp
from eraft.scripting import Library, Lua, ScriptError, Stopped
from tests.scripting.real_redis import reply_of, sent
from tests.shardkv.commands.redis_server import Connection

pytestmark = pytest.mark.slow


F = "redis.register_function('f', function(keys, args) return {keys, args} end)"

FIRST_LINES = """
return 1
#!lua
#!lua name=mylib x=1
#!lua name=a name=b
#!js name=a
#!lua name=a-b
#!lua name=
#!lua  name=mylib
#!lua name=mylib flags=x
#!lua name='mylib'
#! lua name=mylib
#!Lua NAME=mylib
"""

BODIES = r"""
return 1
while true do end
x = 1
local x =
error('a')
redis.call('get', 'x')
redis.register_function('f')
redis.register_function()
redis.register_function('a-b', function() end)
redis.register_function('f', 5)
redis.register_function({}, 5)
redis.register_function(1, 2, 3)
redis.register_function('f', function() end) redis.register_function('f', function() end)
redis.register_function{function_name = 'f'}
redis.register_function{callback = function() end}
redis.register_function{function_name = {}}
redis.register_function{x = 1}
redis.register_function{[1] = 1}
redis.register_function{description = {}}
redis.register_function{callback = 1}
redis.register_function{flags = 1}
redis.register_function{flags = {'x'}}
redis.register_function{[{}] = 1}
redis.register_function{function_name = 'f', callback = redis.log, flags = {'no-writes'}}
redis.register_function{function_name = 'f', callback = redis.log, description = 'd', flags = {}}
redis.register_function('f', function(k, a) return x end)
redis.register_function('f', function(k, a) return KEYS end)
redis.register_function('f', function(k, a) return type(_G.redis.call) end)
redis.register_function('f', function(k, a) x = getmetatable(_G) end)
redis.register_function('f', function(k, a) _G.x = 1 end)
redis.register_function('f', function(k, a) return _G end)
local g = _G
redis.register_function('f', function(k, a) return redis.register_function('g', redis.log) end)
redis.register_function('f', function(k, a) return redis.call('set', k[1], a[1]) end)
redis.register_function('f', function(k, a) return redis.call('incr', k[1], a[1], 1) end)
redis.register_function('f', function(k, a) return math.pi, 1 end)
redis.register_function('f', function(k, a) error('a') end)
local r = redis redis.register_function('f', function(k, a) return r.call('get', k[1]) end)
local r = redis.register_function r('f', function(k, a) return r('g', r) end)
local n = 0 redis.register_function('f', function(k, a) n = n + 1 return n end)
local function g(a, b, ...) return ... end redis.register_function(g(1, 2, 'f', redis.log))
local m = math.pi redis.register_function('f', function(k, a) return 1 end)
redis.log(redis.LOG_DEBUG, 'x') redis.register_function('f', function(k, a) return 1 end)
"""

LIBRARIES = [f"{line}\n{F}" for line in FIRST_LINES.strip().splitlines()]
LIBRARIES += [f"#!lua name=mylib\n{body}" for body in BODIES.strip().splitlines()]
LIBRARIES += ["#!lua name=mylib"]


@pytest.mark.parametrize("source", LIBRARIES)
def test_a_library_works_as_in_redis(redis: Connection, source: str) -> None:
    lua, code = Lua(), source.encode()

    def call(args: list[bytes]) -> resp.Reply:
        if len(args) > 3:
            return resp.ReplyError(b"ERR Wrong number of args calling Redis command from script")
        return reply_of(redis.execute(*args))

    redis.execute(b"FUNCTION", b"FLUSH")
    loaded = redis.execute(b"FUNCTION", b"LOAD", code)
    try:
        library = Library.of(code)
        functions = lua.load(library)
    except ScriptError as error:
        assert error.text == loaded
        return
    assert library.name == loaded
    listed: Any = dict(zip(*[iter(redis.execute(b"FUNCTION", b"LIST")[0])] * 2, strict=True))
    assert [
        [b"name", it.name, b"description", it.description, b"flags", sorted(it.flags)]
        for it in functions
    ] == listed[b"functions"]
    for _ in range(2):
        expected = reply_of(redis.execute(b"FCALL", b"f", b"1", b"k", b"a"))
        assert sent(lua.run_function(library, b"f", [b"k"], [b"a"], call)) == sent(expected)


@pytest.mark.ci
def test_a_library_is_there_again_after_a_script_was_stopped() -> None:
    lua = Lua()
    library = Library.of(
        b"#!lua name=a\nredis.register_function('loop', function() while true do end end)"
        b"redis.register_function('one', function() return 1 end)"
    )
    assert {it.name for it in lua.load(library)} == {b"loop", b"one"}
    with pytest.raises(Stopped):
        lua.run_function(library, b"loop", [], [], lambda words: None)
    assert lua.run_function(library, b"one", [], [], lambda words: None) == 1
