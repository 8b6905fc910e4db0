"""Scripts that try to stop, freeze or leave the process."""

SPARSE = "local t = {" + ", ".join(f"[{2**n}] = 1" for n in range(30)) + "} "
"""A table of 30 items whose length is 2 ** 29."""

HOLES = (
    "local t = {} for n = 1, 8192 do t[n] = n end for n = 1, 8191, 2 do t[n] = nil end "
    "for n = 1, 2 ^ 15 - 4096 do t[-n] = n end "
)
"""A list with holes in a table that is full, so that a new key rehashes it."""

DIGIT = "local s, t = (' '):rep(4e6) .. 1, {} for n = 1, 7000 do t[n] = s end "
"""Arguments that each take milliseconds to convert to a number."""

ENDLESS = {
    "remove from a sparse table": SPARSE + "table.remove(t, 1)",
    "insert into a sparse table": SPARSE + "table.insert(t, 1, 1)",
    "remove among holes": HOLES + "while true do table.remove(t, 2) end",
    "insert among holes": HOLES + "while true do table.insert(t, 1, 1) end",
    "max of a few long strings": DIGIT + "while true do math.max(s, s, s, s, s, s, s, s) end",
    "lazy item before a class": "return ((' '):rep(1e6) .. 'x'):find('^.-%s*$')",
    "sort with a C function": SPARSE + "table.sort(t, rawequal)",
    "foreachi with a C function": SPARSE + "table.foreachi(t, getmetatable)",
    "max of long strings": DIGIT + "math.max(unpack(t))",
    "min of long strings": DIGIT + "math.min(unpack(t))",
    "char of long strings": DIGIT + "string.char(unpack(t))",
    "format of long strings": DIGIT + "string.format(('%d'):rep(7000), unpack(t))",
    "long replacement": "('x'):rep(9e4):gsub('', ('%0'):rep(1e6))",
    "long set": "('x'):rep(1e6):find('[' .. ('a'):rep(2e4) .. ']')",
    "repeated long set": "('x'):rep(1e6):find('^[' .. ('a'):rep(2e4) .. 'x]*y')",
    "long number in json": "while true do cjson.decode(('1'):rep(1e6)) end",
    "pcall on a full C stack": "local function f() while true do pcall(f) end end f()",
    "loop": "while true do end",
    "loop in a coroutine": "coroutine.resume(coroutine.create(function() while true do end end))",
    "short coroutines": "while true do coroutine.wrap(function() end)() end",
    "nested coroutines": "local function f() while true do pcall(coroutine.wrap(f)) end end f()",
    "loaded loop": "pcall(loadstring('while true do end'))",
    "endless text to load": "load(function() return ' ' end)",
    "long text to load": "while true do loadstring(('f=function(a,b,...)f(...)end '):rep(99)) end",
    "much code to load": "loadstring(('f=function() end '):rep(15000))",
    "loop in pcall": "while true do pcall(function() while true do end end) end",
    "pcall in a loop": "while true do pcall(error, 'x') end",
    "handler of xpcall": "xpcall(error, function() while true do end end)",
    "handler in a handler": "local function f() xpcall(error, f) while true do end end f()",
    "repeat of nothing": "while true do (''):rep(1e9) end",
    "repeats": "while true do pcall(string.rep, 'x', 1e9) end",
    "repeats that fit": "while true do ('x'):rep(4e6) end",
    "format": "local s = ('x'):rep(4e6) while true do pcall(string.format, '%s%s', s, s) end",
    "concat": "local t = {} for n = 1, 1000 do t[n] = ('x'):rep(3000) end "
    "while true do pcall(table.concat, t) end",
    "join": "local s = ('x'):rep(4e6) while true do pcall(function() return s .. 'a' end) end",
    "sort": "local t = {} for n = 1, 1e4 do t[n] = n end "
    "while true do pcall(table.sort, t, function(a, b) return true end) end",
    "sort that is slow": "local t = {} for n = 1, 1e5 do t[n] = n % 2 end "
    "while true do table.sort(t) end",
    "insert": "while true do pcall(table.insert, {}, -2147483648, 1) end",
    "insert at the front": "local t = {} while true do table.insert(t, 1, 1) end",
    "gsub with a function": "('x'):rep(300):gsub('x', function() while true do end end)",
    "optional items": "return ('a'):rep(300):find(('a?'):rep(300) .. ('a'):rep(300))",
    "many optional items": "return ('a'):rep(3e5):find(('a?'):rep(3e5) .. ('a'):rep(3e5))",
    "repeated items": "return ('a'):rep(1e4):find(('.-'):rep(20) .. 'b')",
    "repeated items in a short text": "while true do ('a'):rep(40):find('.-.-b') end",
    "back references": "return ('a'):rep(1e5):find('(.*)%1b')",
    "balanced items": "return ('('):rep(1e6):gsub('%b()', '')",
    "long plain text": "local s = ('a'):rep(1e6) "
    "while true do s:find(('a'):rep(5e5) .. 'b', 1, true) end",
    "gmatch": "for _ in ('a'):rep(1e6):gmatch('.-.-.-b') do end",
    "metamethods": "local t = setmetatable({}, {__index = function(t, k) return t[k + 1] end}) "
    "while true do pcall(function() return t[1] end) end",
    "tostring": "local t = setmetatable({}, {__tostring = function() while true do end end}) "
    "return tostring(t)",
    "reply with an index": "local function f() while true do end end "
    "return setmetatable({}, {__index = f})[1]",
    "garbage": "while true do local t = {{}, {}, {}} end",
    "collections": "local t = {} for n = 1, 1e5 do t[n] = {} end "
    "while true do collectgarbage() end",
    "variable arguments": "local function f(...) return select('#', ...) end "
    "local t = {} for n = 1, 7000 do t[n] = n end while true do f(unpack(t)) end",
    "equal hashes": "local a, b = ('x'):rep(40), ('y'):rep(40) local t, n = {}, 0 "
    "while true do n = n + 1 t[a .. n .. b] = true end",
    "upper": "local s = ('x'):rep(4e6) while true do pcall(string.upper, s) end",
    "compare": "local a = ('x'):rep(3e6) local b = a:sub(1, -2) .. 'y' "
    "while true do local c = a < b end",
    "json": "local t = {} for n = 1, 1e4 do t[n] = n end while true do cjson.encode(t) end",
    "json of itself": "local t = {} t[1], t[2] = t, t while true do pcall(cjson.encode, t) end",
    "msgpack of itself": "local t = {} t[1], t[2], t[3], t[4] = t, t, t, t cmsgpack.pack(t)",
    "commands": "while true do redis.call('get', 'k') end",
    "failing commands": "while true do redis.pcall({}) end",
    "hashes": "local s = ('x'):rep(1e6) while true do redis.sha1hex(s) end",
    "log": "while true do redis.log(redis.LOG_DEBUG, 'x') end",
}
"""Each has to be stopped."""
