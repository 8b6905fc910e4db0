"""Scripts give the same replies as in a real redis-server, word for word."""

from contextlib import closing
from io import BytesIO

import pytest

from eraft._impl import resp
from eraft.scripting import Lua, Script
from tests.scripting.real_redis import reply_of, sent
from tests.shardkv.commands.frames import Frame
from tests.shardkv.commands.redis_server import Connection

pytestmark = pytest.mark.slow


VALUES = r"""
return 1
return 'a'
return {1.9, -1.9, 1e30, 0/0, 1/0, true, false, 3}
return {1.9, -1.9, 1e30, 0/0, 2^63, 2^53, 'a', ''}
return {[2] = 'b', [1] = 'a', [4] = 'd'}
return {1, 2, [-1] = 3, [0] = 4}
return setmetatable({1}, {__index = {5, 6, err = 'A b'}})
return {string.rep('x', 4097), string.rep('x', 40):byte(1, 40)}
return {1, 2, nil, 3}
return {1, {2, {3, {}}}, 'x'}
return {[1] = 'a', x = 5}
return true
return false
return nil
return
return function() end
return redis.call
return 'a', 'b'
return {err = 'abc'}
return {err = 'CODE abc def', 1, 2}
return {ok = 'fine\nx'}
return {err = 5}
return {ok = 5}
return {double = 3.5}
return {double = 1e100}
return {map = {a = 1}}
return {set = {a = true}}
return {big_number = '123'}
return {big_number = '1\r\n2'}
return {{err = 'A b\0c'}, {ok = 'a\0b'}}
return {verbatim_string = {format = 'txt', string = 'abc'}}
return KEYS
return ARGV
return {#KEYS, #ARGV, KEYS[3] == nil}
return {KEYS[1], ARGV[2]}
KEYS[1] = 'x' return KEYS
"""

ERRORS = r"""
return x
x = 1
x()
function f() end
error('abc')
error('abc', 0)
error('abc', 2)
error({err = 'abc'})
error({err = 'CODE abc'})
error()
error(5)
return nil + 1
local a = nil; return a.b
return ('x').y.z
return #5
return {} .. 'a'
return {} < {}
local function f() return f() + 1 end return f()
assert(false)
assert(false, 'msg')
assert(nil, {err = 'X y'})
local x =
return }
for
return 'abc
return pcall(error, 'abc')
return {pcall(error, 'abc')}
return {pcall(error, {err = 'X'})}
return {pcall(function() error('a') end)}
return {type(select(2, pcall(error, {code = 4})))}
return {xpcall(function() error('a') end, function(e) return e .. '!' end)}
return {xpcall(function() return 1, 2 end, function(e) return e .. '!' end)}
return {xpcall(function() redis.call('get') end, function(e) return type(e) end)}
return redis.error_reply('MY abc')
return redis.error_reply('-MY abc')
return redis.error_reply('abc')
return redis.error_reply('-MY \nabc\r\n')
return redis.error_reply()
return redis.status_reply('x')
return redis.status_reply(5)
"""

VARARGS = r"""
local function f(a, b, ...) return {a, b, select('#', ...), ...} end return {f(1, 2, 3, 4), f(1, 2)}
local function f(a, b, c, ...) return {type(b), select('#', ...), type(arg)} end return f(1)
local function f(a, b, ...) return {arg.n, arg[1], b} end return f(1, 2, 3)
local function f(a, b, ...) local c, d = 1, 2 a = ... return {a, b, c, d} end return f(7, 8, 9)
local function f(a, b, ...) local c, d, e = ... return {a, b, c, d, e} end return f(1, 2, 3, 4)
local function f(a, b, ...) while a < 3 do a = a + ... end return a end return f(0, 0, 2)
local function f(a, b, ...) for n = 1, 3 do b = b .. (... or 0) end return b end return f(1, 2, 3)
local function f(a, b, ...) for k in next, {...} do a = a + ... end return a end return f(1, 2, 3)
local function f(a, b, ...) return function(c, d, ...) return a + ... end, ... end f(1)(3, 4, {})
local function f(a, b, ...) local c = ... return b.x end return f(1)
local t = {} function t:f(a, ...) return error(..., 2) end t:f(1, 'x')
return {unpack({1, 2, 3}, 2)}
return {unpack({1, 2, 3}, '1.9', 2^32 + 2)}
return {unpack({1, 2, 3}, nil, -1)}
return select('#', unpack({}, 1, 7990))
return unpack({}, 1, 8000)
return unpack({}, 'x')
return unpack()
return select('#', pcall(function() end))
return {xpcall(function() table.insert({}, 1, 2, 3) end, function(e) return e end)}
return {type(load), type(loadstring), type(coroutine.wrap), type(string.dump)}
"""

COROUTINES = r"""
local c = coroutine.wrap(function(a, b) return a + coroutine.yield(b) end) return {c(1, 2), c(3)}
local c = coroutine.create(function(...) return ... end) return {coroutine.resume(c, 1, nil, 3)}
local c = coroutine.create(function() end) coroutine.resume(c) return {coroutine.resume(c)}
local k = coroutine local c = k.create(function() k.yield() end) k.resume(c) return k.status(c)
return {coroutine.resume(coroutine.create(function() error('no') end))}
return {pcall(coroutine.wrap(function() error({1}) end))}
return coroutine.wrap(function() return redis.call('get', KEYS[1]) end)()
local k = coroutine return k.wrap(function() return type(k.running()) end)() .. type(k.running())
return coroutine.wrap(function() error('no') end)()
return coroutine.wrap(function() return {pcall(coroutine.yield)} end)()
return coroutine.create(error)
return coroutine.resume(5)
coroutine.wrap(function() x = 1 end)()
coroutine.wrap = nil
return loadstring('return 1 + 2, ...')(5)
return loadstring('return KEYS[1] .. redis.call("get", KEYS[1])')()
return {loadstring('return +')}
return {type(loadstring('return +')), select(2, loadstring('return +', 'name'))}
return {pcall(loadstring('error("no")'))}
return loadstring('return function(a, b, c, ...) return {a, c, ...} end')()(1, 2, 3, 4)
return (pcall(loadstring('x = 1')))
return {pcall(loadstring('return os'))}
return type(loadstring('\27Lua'))
return loadstring({})
local parts, n = {'return ', 4, '2'}, 0 return load(function() n = n + 1 return parts[n] end)()
return type(load(function() error('no') end))
"""

REDIS = r"""
return redis.call('set', KEYS[1], 1.5)
return redis.call('get', KEYS[1])
return redis.call('set', KEYS[1], 'b').ok
redis.call('set', KEYS[1], 0.125) return redis.call('get', KEYS[1])
redis.call('set', KEYS[1], 1e15) return redis.call('get', KEYS[1])
redis.call('set', KEYS[1], 1e20) return redis.call('get', KEYS[1])
redis.call('set', KEYS[1], 2^53) return redis.call('get', KEYS[1])
redis.call('set', KEYS[1], 1e19) return redis.call('get', KEYS[1])
redis.call('set', KEYS[1], -0.5) return redis.call('get', KEYS[1])
redis.call('set', KEYS[1], 0/0) return redis.call('get', KEYS[1])
return redis.call('incr', KEYS[1])
return redis.pcall('incr', KEYS[1])
return redis.pcall('incr', KEYS[1]).err
return {pcall(redis.call, 'incr', KEYS[1])}
local ok, e = pcall(redis.call, 'incr', KEYS[1]) return {type(e), e}
redis.call('incr', KEYS[1])
local t = {} for k in pairs(redis.pcall('incr', KEYS[1])) do t[#t + 1] = k end return #t
return type(redis.call('get', KEYS[2]))
return {redis.call('get', KEYS[2]), 1}
return redis.call('mget', KEYS[1], KEYS[2])
local t = redis.call('mget', KEYS[2], KEYS[1]) return {#t, type(t[1]), t[2]}
return #redis.call('keys', '')
return redis.call('time')[1] + 0 > 0
return redis.call()
return redis.call({})
return redis.call('mget', 1, 2, 3, 4, 5, 6, 7, {})
return redis.call('mget', 1, 2, 3, nil, 5, 6, 7, 8, 9)
return redis.call('exists', unpack(KEYS, 1, 9))
return redis.call('get', true)
return redis.pcall()
return {pcall(redis.call, {})}
return redis.sha1hex('')
return redis.sha1hex(5)
return redis.sha1hex()
redis.log(1)
redis.log('a', 'b')
redis.log(9, 'b')
return redis.log(redis.LOG_WARNING, 'a', 1, true)
redis.setresp(4)
redis.setresp()
redis.setresp(3) return type(redis.call('get', KEYS[2]))
redis.setresp(3) return redis.call('get', KEYS[2])
redis.setresp(3) return {redis.REPL_ALL}
return redis.set_repl(99)
return redis.set_repl()
return redis.set_repl(redis.REPL_ALL)
return redis.replicate_commands()
return redis.breakpoint()
return redis.debug('x')
return {redis.REDIS_VERSION, redis.REDIS_VERSION_NUM, redis.REPL_ALL, redis.REPL_AOF}
return {redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_NONE, redis.LOG_DEBUG, redis.LOG_WARNING}
return redis.acl_check_cmd('get', 'x')
return redis.acl_check_cmd()
return redis.nosuch
"""

PROTECTED = r"""
redis.call = 1
redis.x = 1
string.x = 1
math.x = 1
rawset(redis, 'x', 1)
rawset(_G, 'x', 1)
table.insert(redis, 1)
setmetatable(_G, {})
local meta = getmetatable(_G) meta.__index = {}
rawset(getmetatable(_G), '__index', {})
return print
return os
return io
return debug
return require
return string.nosuch
return _VERSION
return _G._G == _G
return type(_G.redis)
return collectgarbage('count') > 0
return type(collectgarbage('step'))
return getmetatable('').__index == string
"""

STRINGS = r"""
return ('x'):rep(3)
return ('ab'):rep(5000)
return ('x'):rep(0)
return ('x'):rep(-1)
return #(('abc'):rep(10001))
return ('x'):rep({})
return string.rep()
return string.format('%5.2f|%s|%q|%x', 3.14159, 'a', 'b"c', 255)
return {('hello world'):find('o w')}
return {('hello world'):find('(o)(.)', 6)}
return {('hello'):find('')}
return {('hello'):find('', 10)}
return {('a.b'):find('.', 1, true)}
return {('hello'):match('^(h)(.-)l')}
return {('x = 1, y = 2'):gsub('(%w) = (%w)', '%2 = %1')}
return {('abc'):gsub('%w', {a = 1, b = true})}
return {('abc'):gsub('%w', function(c) if c == 'b' then return 'X' end end)}
local t = {} for k, v in ('a=1, b=2'):gmatch('(%w)=(%w)') do t[#t + 1] = k .. v end return t
return ('x'):find('[a')
return ('x'):find('%')
return ('x'):find('(x')
return ('x'):gsub('x', '%2')
return ('x'):gsub('x')
return string.find()
return string.find('a')
return {string.byte('abc', 1, -1)}
return {('abcabc'):find('b', 2.9)}
return {('abc'):rep(500):find('b.-c.-a', -2.5 - 3)}
return {('abc'):rep(500):find('b.-c.-a', 2.9)}
return ('abc'):find('b', 'x')
return {('abc'):rep(500):gsub('b.-c.-', '%0%%%', 1.9)}
return ('abc'):gsub('.', setmetatable({}, {__index = {a = 1}}))
return ('abc'):gsub('.', string.byte)
return {(('x'):rep(1100000) .. 'yz'):find('yz', 1, true)}
return {(('x'):rep(300000) .. 'yz'):find('[y]z')}
return #(('x'):rep(1100000)):gsub('y', 'z')
return {('ab'):rep(0/0), ('a'):rep(2^32 + 2), ('a'):rep(2.9)}
return string.upper()
return redis.sha1hex(('abc'):rep(50000):reverse())
return string.format('%d', 'x')
return {math.max(1, 2, 3, 4, '5'), math.min(5, 4, 3, 2, 1), string.char(1, 2, 3, 4, 5)}
return ('abc'):upper() .. ('ABC'):lower() .. ('abc'):reverse() .. ('abc'):sub(-2)
"""

TABLES = r"""
return table.concat({1, 2, 3}, ',')
return table.concat({1, {}, 3})
local t = {3, 1, 2} table.sort(t) return t
local t = {3, 1, 2} table.sort(t, function(a, b) return a > b end) return t
local t = {1, 2} table.insert(t, 3) table.insert(t, 1, 0) return t
local t = {1, 2, 3} return {table.remove(t), table.remove(t, 1), #t}
table.insert({}, 1, 2, 3)
local t = {1, 2} table.insert(t, 0, 5) table.insert(t, 9, 6) return {t[0], t[2], t[3], t[9]}
local t = {1, 2, 3} return {select('#', table.remove(t, 4)), table.remove(t, 2.5), t}
local t = setmetatable({1, 2}, {__newindex = error}) table.insert(t, 1, 0) return t
local t = setmetatable({1, nil, 3, 4}, {__index = error}) table.remove(t, 1) return t[2]
table.remove({}, 'x')
table.sort({3, 1}, false)
return {table.foreachi({5, 6}, function(n, v) return v > 5 and n or nil end)}
return {table.foreach({a = 1}, function(k) return k end), table.foreach({}, error)}
table.foreach({})
return #table.concat({('x'):rep(7000):byte(1, -1)}, ',', 2, 6999)
local t = {} for n = 1, 20000 do t[n] = 'a' end return redis.sha1hex(table.concat(t, ','))
return table.concat({1}, ',', 1, 2^30)
table.insert({})
table.insert('a', 1)
return table.getn({1, 2})
return table.maxn({1, 2, [10] = 1})
return {unpack({1, 2, 3})}
return {select('#', 1, nil, nil), select(2, 'a', 'b')}
return {math.floor(1.5), math.ceil(1.5), math.max(1, 5, 3), math.fmod(7, 3), math.pi}
math.randomseed(5) return {tostring(math.random()), math.random(100), math.random(5, 60)}
math.randomseed(-5) return tostring(math.random())
math.randomseed(1234567890) return {math.random(10), math.random(1000000)}
return math.random(0)
return math.random(3, 1)
return math.random(1, 2, 3)
return {tostring(1e15), tostring(0.1), tostring(nil), tonumber('0x10'), tonumber('z', 36)}
"""

BIT = r"""
return {bit.band(0xff, 0x0f), bit.bor(1, 2, 4), bit.bxor(5, 1), bit.bnot(0), bit.tobit(0xffffffff)}
return {bit.lshift(1, 31), bit.rshift(-1, 4), bit.arshift(-256, 4), bit.rol(0x12345678, 12)}
return {bit.ror(0x12345678, 12), bit.bswap(0x12345678), bit.rol(1, 0), bit.lshift(1, 33)}
return {bit.tohex(255), bit.tohex(255, 4), bit.tohex(-1, -4), bit.tohex(1, 0)}
return {bit.tobit(2^40 + 5), bit.tobit(1.5), bit.tobit(2.5), bit.tobit(-1.5), bit.band(-1)}
return {bit.tobit(1/0), bit.tobit(0/0)}
return bit.band()
return bit.band('x')
return bit.lshift(1)
"""

STRUCT = r"""
return struct.pack('>I2hbB', 258, -2, -1, 255)
return struct.pack('<i4l', -5, 2^40)
return struct.pack('>dfd', 1.5, 0.1, -1e-310)
return struct.pack('fd', 1/0, -0.0)
return struct.pack('>f', 3.4e38 * 10)
return struct.pack('!4bi', 1, 2)
return struct.pack('!bhld', 1, 2, 3, 4)
return struct.pack('sc3c0', 'ab', 'defg', 'hij')
return struct.pack('xBx', 7)
return struct.pack('c5', 'ab')
return struct.pack('I', 'x')
return struct.pack('q', 1)
return struct.pack('i33', 1)
return struct.pack('!3i', 1)
return {struct.unpack('>I2hbB', struct.pack('>I2hbB', 258, -2, -1, 255))}
return {struct.unpack('<i8I8', struct.pack('<i8I8', -2^40, 2^40))}
return {struct.unpack('Bc0s', struct.pack('Bc0s', 3, 'abc', 'de'))}
return {struct.unpack('>h', 'xxab', 3)}
local a, b = struct.unpack('>fd', struct.pack('>fd', 0.1, 0.1)) return {tostring(a), tostring(b)}
return {struct.unpack('i', 'abc')}
return {struct.unpack('s', 'abc')}
return {struct.unpack('c0', 'abc')}
return {struct.unpack('i', 'abcd', 0)}
return {struct.size('!8bi8'), struct.size('bhil'), struct.size('c5')}
return struct.size('s')
return struct.size('c0')
"""

CMSGPACK = r"""
return cmsgpack.pack(1, -1, 127, 128, -32, -33, 255, 256, 65535, 65536, 2^32, 2^40, -2^40)
return cmsgpack.pack(-128, -129, -32768, -32769, -2^31, -2^31 - 1)
return cmsgpack.pack(1.5, 0.1, 1e300, 1/0, -1/0)
return cmsgpack.pack('', 'a', ('x'):rep(31), ('x'):rep(32), ('x'):rep(256), ('x'):rep(70000))
return cmsgpack.pack({}, {1, 2, 3}, {a = 1}, {[1] = 1, [3] = 3}, true, false, nil)
local t = {} for n = 1, 20 do t[n] = n end return cmsgpack.pack(t)
local t = {} for n = 1, 30 do t = {t} end return cmsgpack.pack(t)
return cmsgpack.pack()
return {cmsgpack.unpack('\160\162ab\161c')}
return cmsgpack.unpack('\162a')
return {cmsgpack.unpack(cmsgpack.pack(1, -1, 'a', {1, 2}, 300, -300, 70000, -70000))}
return {cmsgpack.unpack(cmsgpack.pack(true, false, 2^40, -2^40, ('x'):rep(300)))}
return tostring(cmsgpack.unpack(cmsgpack.pack(0.1))) .. cmsgpack.unpack(cmsgpack.pack({a = 'b'})).a
return {cmsgpack.unpack_one(cmsgpack.pack(1, 2, 3))}
return {cmsgpack.unpack_one(cmsgpack.pack(1, 2, 3), 2)}
return {cmsgpack.unpack_limit(cmsgpack.pack(1, 2, 3), 2)}
return {cmsgpack.unpack_limit(cmsgpack.pack(1, 2, 3), 2, 1)}
return cmsgpack.unpack('\146\1')
return cmsgpack.unpack('\193')
return cmsgpack.unpack('')
return cmsgpack.unpack({})
return cmsgpack.unpack_one('a', 5)
return cmsgpack.unpack_limit('a', -1)
"""

CJSON = r"""
return cjson.encode({1, 2, {a = 'b'}})
return cjson.encode({})
return cjson.encode({[1] = 1, [3] = 3})
return cjson.encode({1.5, 1e15, 123456789012345, 1e100, 0.1, -0.0, 100000000000000})
return cjson.encode('a/b"c\\d\n\t\0\1\127\200')
return cjson.encode({true, false, cjson.null})
return cjson.encode({[1] = 1, [1000] = 2})
return cjson.encode({[1.5] = 1})
return cjson.encode({[true] = 1})
return cjson.encode(function() end)
return cjson.encode(1/0)
return cjson.encode()
return cjson.encode(nil)
local t = {} t[1] = t return cjson.encode(t)
return cjson.decode('[1, 2, {"a": [true, false, null]}]')[3].a[1]
return cjson.decode('[1, 2.5, -3e2, 0x10, "a"]')
return cjson.decode('"\\u00e9\\ud83d\\ude00\\n\\/"')
return cjson.decode(' {"a" : {"b" : "c"} } ').a.b
return cjson.decode('[null]')[1] == cjson.null
return type(cjson.null)
return tostring(cjson.null)
local it = cjson.new() it.encode_number_precision(2) return {it.encode(1.234), cjson.encode(1.234)}
return cjson.null
return {1, cjson.null, 2}
return cjson.decode('')
return cjson.decode('{')
return cjson.decode('{"a"}')
return cjson.decode('{"a":}')
return cjson.decode('{"a":1,}')
return cjson.decode('{"a":1 2')
return cjson.decode('{1:2}')
return cjson.decode('[1,')
return cjson.decode('[1 2]')
return cjson.decode('[1]]')
return cjson.decode('tru')
return cjson.decode('"abc')
return cjson.decode('"\\x"')
return cjson.decode('"\\ud800"')
return cjson.decode('-')
return cjson.decode('[+1, 0x1p4, 1.e1, -.5e1, 01, 1E+2]')
return tostring(cjson.decode('[-Infinity, inf]')[1])
return cjson.decode('1e')
return cjson.decode('+')
return #cjson.decode('"' .. ('x'):rep(1100000) .. '"')
return cjson.decode('x')
return cjson.decode({})
return cjson.decode(5)
return cjson.decode(('['):rep(2000))
return {cjson.encode_sparse_array(true, 2, 3)}
return {cjson.encode_max_depth(), cjson.decode_max_depth(5), cjson.encode_number_precision(3)}
cjson.encode_number_precision(3) return cjson.encode(1.23456)
cjson.encode_number_precision(14) return cjson.encode(1.23456)
return cjson.encode_number_precision(15)
return cjson.encode_invalid_numbers('x')
"""

LIBRARIES = (STRINGS, TABLES, BIT, STRUCT, CMSGPACK, CJSON)
SCRIPTS = [
    line
    for block in (VALUES, ERRORS, VARARGS, COROUTINES, REDIS, PROTECTED, *LIBRARIES)
    for line in block.strip().splitlines()
]

KEYS = [b"{k}1", b"{k}2"]
ARGS = [b"x", b"y"]


@pytest.fixture(scope="module")
def lua() -> Lua:
    return Lua()


@pytest.mark.parametrize("source", SCRIPTS)
@pytest.mark.usefixtures("ample_time")
def test_a_script_gives_the_reply_of_redis(redis: Connection, lua: Lua, source: str) -> None:
    def call(args: list[bytes]) -> resp.Reply:
        return reply_of(redis.execute(*args))

    code = source.encode("latin-1")
    redis.execute(b"SET", KEYS[0], b"text")
    expected = redis.execute(b"EVAL", code, b"2", *KEYS, *ARGS)
    redis.execute(b"SET", KEYS[0], b"text")
    assert sent(lua.run(Script.of(code), KEYS, ARGS, call)) == sent(reply_of(expected))


@pytest.mark.parametrize(
    "value", ["{set = {a = true}}", "{set = {}}", "{map = {a = {set = {5}}}}", "{double = 3.5}"]
)
def test_a_client_of_resp3_gets_the_types_of_redis(redis: Connection, lua: Lua, value: str) -> None:
    code = f"return {value}".encode()
    with closing(Connection(redis.port)) as client:
        client.frame(b"HELLO", b"3")
        expected = client.frame(b"EVAL", code, b"0")
    reply = lua.run(Script.of(code), [], [], lambda _: None)
    assert Frame.read(BytesIO(resp.encode([reply], 0, 1, 3))) == expected


@pytest.mark.ci
@pytest.mark.parametrize("count", [2, 1000])
def test_a_map_reaches_a_script_as_names_and_values(lua: Lua, count: int) -> None:
    fields = {b"f%d" % number: b"v%d" % number for number in range(count)}
    reply = lua.run(Script.of(b"return redis.call('hgetall', 'k')"), [], [], lambda _: fields)
    assert reply == [item for pair in fields.items() for item in pair]
