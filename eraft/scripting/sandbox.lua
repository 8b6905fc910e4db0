-- The sandbox of scripts: their globals, the table `redis`, and the entry points for runtime.py.
--
-- The sandbox is made once for each runtime, and only KEYS and ARGV are new in each run. Scripts
-- see all shared state through read-only tables, so no write of a script outlives its run.
--
-- sandbox.py passes the arguments. `python` has the callbacks of `Runtime`. `stop(reason)` belongs
-- to the guard, the hook that enforces the limits: it ends the script, which cannot catch that.
-- `stop("")` is used after a callback has failed, when Python already knows the reason.
--
-- The other arguments:
--   locations      raises errors that name the script's line
--   protection     makes read-only tables
--   reset_random, reset_json, forget_window   undo what a run has left in the libraries
--   follow         gives a coroutine the guard's hook, and stops the caller if that was stopped
--   encode, decode convert between a value and a *flat list* of pairs (tag, value): see values.lua
--   flatten_short  a compiled shortcut for `encode`, which may return nothing
--   memory_kib     the limit on the heap
--   copied_bytes   the limit on the strings of one command, or of the script's result
--   SELECT         the global name under which the code from bytecode.py finds `select`
--   register, collect   redis.register_function and its results: see functions.lua
local locations, protection, libraries, reset_random, reset_json, forget_window, python, stop,
  follow, encode, decode, flatten_short, memory_kib, copied_bytes, SELECT, register, collect = ...

local type, rawget, rawset, setmetatable, getmetatable = type, rawget, rawset, setmetatable, getmetatable
local error, pcall, xpcall, select, unpack, tostring = error, pcall, xpcall, select, unpack, tostring
local setfenv, collectgarbage, load, dump = setfenv, collectgarbage, load, string.dump
local loadstring, sub, getinfo = loadstring, string.sub, debug.getinfo
local find, int, gcinfo = string.find, locations.int, gcinfo

local PART = 500 -- the most values that pass between Lua and Python in one call; 8000 would fit
local WORDS = 50 -- the most words of a command in one call: Python's time grows with their square

local STACK_SLOTS = 8000 -- the size of a C function's stack
local CALLS, C_CALLS = 16000, 195 -- a script can always nest this many; Lua allows a few more
local HOOK_LEVELS = 10 -- more stack levels than the guard's hook and a message handler take

local protocol = 2

-- Limits that Lua reports as ordinary errors. They have no code but their text.

local NO_MEMORY = "not enough memory"
local TOO_DEEP = "it nests more than " .. CALLS .. " calls, or " .. C_CALLS .. " through pcall or callbacks"

-- Tells Lua's own error from a script's similar text: it has at most a location in front.
local function is_overflow(problem)
  if type(problem) ~= "string" or sub(problem, -14) ~= "stack overflow" then
    return false
  end
  local before = sub(problem, -40, sub(problem, -16, -15) == "C " and -17 or -15)
  return before == "" or find(before, ":%-?%d+: $") ~= nil
end

-- Ends the script if a protected call has failed at one of these limits. Redis lets a script catch
-- a stack overflow. Here it must not: on a full stack, the guard's hook may be what has failed.
local function stop_at_limit(problem)
  if problem == NO_MEMORY then
    stop(NO_MEMORY)
  elseif is_overflow(problem) or problem == "error in error handling" then
    stop(TOO_DEEP)
  end
end

-- Values that come from Python, and go there.

-- Stops the script if it has used up its memory. Returns the size of the heap in bytes, which is an
-- upper bound for the size of any string.
local function need_memory()
  -- A failed allocation between Lua and Python cannot be handled, so some memory stays in reserve.
  local used_kib = gcinfo()
  if used_kib >= memory_kib then
    collectgarbage()
    -- A collection takes milliseconds. If it frees little, stop instead of repeating it.
    if collectgarbage("count") > 0.9 * memory_kib then
      stop(NO_MEMORY)
    end
  end
  return (used_kib + 1) * 1024
end

local function need_copies(list, count)
  -- Stops the script if the strings in `list` are too large together. Python gets a copy of each,
  -- even if they are the same string a thousand times.
  local left = copied_bytes
  for n = 1, count do
    left = left - (type(list[n]) == "string" and #list[n] or 0)
  end
  if left < 0 then
    stop("a command or its reply has more than " .. copied_bytes .. " bytes")
  end
end

-- Appends the values of one part to `list`, and returns `left`, the number of parts to come. A
-- negative number says that the callback has failed.
local function append(list, left, ...)
  if left < 0 then
    stop("")
  end
  local part, size = { ... }, #list
  for n = 1, #part do
    list[size + n] = part[n]
  end
  return left
end

-- Fetches a reply that is not a single value. It comes as a flat list, in parts. Each call of
-- `python.more` returns the number of parts that are left, and the values of one part.
local function received()
  local flat = {}
  repeat
    local left = append(flat, python.more())
  until left == 0
  return (decode(flat, 1, protocol))
end

-- Calls a Python function with the words of a command. Many words are sent ahead, in parts.
local function with_words(func, ...)
  local count, heap_bytes = select("#", ...), need_memory()
  if count <= 8 or count <= WORDS and count * heap_bytes <= copied_bytes then -- too small to check
    return func(0, ...)
  end
  local list, before = { ... }, 0
  need_copies(list, count)
  while count - before > WORDS do
    python.words(before, unpack(list, before + 1, before + WORDS))
    before = before + WORDS
  end
  return func(before, unpack(list, before + 1, count))
end

-- Returns the reply for `redis.pcall`. The arguments are the results of `Runtime._convert`.
local function as_reply(reply, status, ...)
  if status then
    return { ok = status }
  elseif status == false then
    return { ... }
  elseif reply == nil then
    return received()
  end
  return reply
end

-- Returns a reply for `redis.call`, or raises it if it is an error. Errors come as flat lists.
local function unless_error(reply, ...)
  if reply == nil then
    reply = as_reply(nil, ...)
    if type(reply) == "table" and reply.err then
      error(reply, 0)
    end
  end
  return reply
end

local sent -- the flat list of the script's result, which Python fetches in parts

local function part_from(from)
  return unpack(sent, from, from + PART - 1)
end

-- Returns a script's result in one of the forms that `Runtime._reply` describes. `...` is its flat
-- list, if the compiled shortcut has made that already.
local function send_flat(value, ...)
  if ... then
    need_memory()
    return nil, ...
  end
  sent = {}
  local ok, last = pcall(encode, value, sent, 1, protocol, 0)
  if not ok then
    stop_at_limit(last)
    return false, "ERR " .. last, false, 0
  end
  local count = last - 1
  need_copies(sent, count)
  need_memory()
  return true, count, unpack(sent, 1, count < PART and count or PART)
end

local function send(value)
  local kind = type(value)
  if kind == "string" or kind == "number" or kind == "nil" then
    return value
  end
  return send_flat(value, flatten_short(value))
end

-- The table `redis`.

local function fail(text)
  error({ err = "ERR " .. text }, 0)
end

local redis = {
  REDIS_VERSION = "7.0.15",
  REDIS_VERSION_NUM = 0x0007000f,
  LOG_DEBUG = 0,
  LOG_VERBOSE = 1,
  LOG_NOTICE = 2,
  LOG_WARNING = 3,
  REPL_NONE = 0,
  REPL_AOF = 1,
  REPL_SLAVE = 2,
  REPL_REPLICA = 2,
  REPL_ALL = 3,
}

local function any_command(...)
  return with_words(python.any_command, ...)
end

redis.pcall = python.new_command(memory_kib, any_command, as_reply)
redis.call = python.new_command(memory_kib, any_command, unless_error)

function redis.acl_check_cmd(...)
  if select("#", ...) == 0 then
    fail("Please specify at least one argument for this redis lib call")
  end
  local answer = with_words(python.may_call, ...)
  if type(answer) == "string" then
    fail(answer)
  elseif answer == -1 then
    stop("")
  end
  return answer
end

function redis.sha1hex(...)
  if select("#", ...) ~= 1 then
    fail("wrong number of arguments")
  end
  need_memory()
  local text = ...
  return python.sha1hex(type(text) == "number" and tostring(text) or text)
end

local LINE_ENDS = { [10] = true, [13] = true }

function redis.error_reply(...)
  local text = ...
  if select("#", ...) ~= 1 or type(text) ~= "string" then
    return { err = "ERR wrong number or type of arguments" }
  end
  text = text:gsub("^%-", "", 1)
  local space = text:find(" ", 1, true)
  local code, first, last = space and sub(text, 1, space) or "ERR ", (space or 0) + 1, #text
  while first <= last and LINE_ENDS[text:byte(first)] do
    first = first + 1
  end
  while first <= last and LINE_ENDS[text:byte(last)] do
    last = last - 1
  end
  return { err = code .. sub(text, first, last) }
end

function redis.status_reply(...)
  local text = ...
  if select("#", ...) ~= 1 or type(text) ~= "string" then
    return { err = "ERR wrong number or type of arguments" }
  end
  return { ok = text }
end

function redis.log(...)
  local level = tonumber((...))
  if select("#", ...) < 2 then
    fail("redis.log() requires two arguments or more.")
  elseif not level then
    fail("First argument must be a number (log level).")
  elseif level < 0 or level >= 4 then
    fail("Invalid debug level.")
  end
  local words = {}
  for n = 2, select("#", ...) do
    local word = select(n, ...)
    if type(word) == "string" or type(word) == "number" then
      words[#words + 1] = word
    end
  end
  need_memory()
  python.log(level, table.concat(words, " "))
end

function redis.setresp(...)
  local wanted = tonumber((...))
  if select("#", ...) ~= 1 then
    fail("redis.setresp() requires one argument.")
  elseif wanted ~= 2 and wanted ~= 3 then
    fail("RESP version must be 2 or 3.")
  end
  protocol = wanted
  python.set_protocol(wanted)
end

-- eraft always replicates what a script has written, and nothing else.
function redis.set_repl(...)
  local flags = tonumber((...))
  if select("#", ...) ~= 1 then
    fail("redis.set_repl() requires two arguments.")
  elseif not flags or flags < 0 or flags >= 4 then
    fail("Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
  end
end

function redis.replicate_commands()
  return true
end

function redis.breakpoint()
  return false
end

function redis.debug() end

-- Replacements for built-ins that would let a script escape, freeze, or change shared state.

-- Turns the results of the real pcall into those that a script gets.
local function caught(ok, ...)
  if ok then
    return true, ...
  end
  local problem = ...
  stop_at_limit(problem)
  -- As in Redis, a caught error of a command is its text.
  if type(problem) == "table" and type(problem.err) == "string" then
    return false, problem.err
  end
  return false, locations.seen(problem)
end

-- The same for xpcall. The handler runs only after the stack has been unwound.
local function handled(handler, ok, ...)
  if ok then
    return true, ...
  end
  stop_at_limit((...))
  local is_handled, result = pcall(handler, locations.seen((...)))
  if not is_handled then
    stop_at_limit(result)
  end
  return false, result
end

function libraries.string.dump()
  stop("it calls string.dump, which eraft does not have")
end

-- Coroutines. Lua ends the process if the stack of a suspended coroutine has no memory to grow. So
-- `resume` pushes no values there. It leaves them in `passed`, and the coroutine takes them itself.

local create, resume, yield = coroutine.create, coroutine.resume, coroutine.yield
local passed

local function take_passed()
  local values = passed
  passed = nil
  return unpack(values, 1, values.n)
end

local function resumed(thread, ok, ...)
  passed = nil
  follow(thread)
  if ok then
    return true, ...
  end
  stop_at_limit((...))
  return false, locations.seen((...))
end

local function unwrapped(ok, ...)
  if ok then
    return ...
  elseif type((...)) == "string" or type((...)) == "number" then
    locations.complain((...))
  end
  error((...), 0)
end

local coroutines = { running = coroutine.running, status = coroutine.status }
libraries.coroutine = coroutines

function coroutines.create(body)
  if type(body) ~= "function" or getinfo(body, "S").what == "C" then
    locations.bad_argument(1, "create", "Lua function expected")
  end
  local thread = create(function()
    return body(take_passed())
  end)
  follow(thread)
  return thread
end

function coroutines.resume(thread, ...)
  if type(thread) ~= "thread" then
    locations.bad_argument(1, "resume", "coroutine expected")
  end
  passed = { n = select("#", ...), ... }
  need_memory()
  return resumed(thread, resume(thread))
end

function coroutines.yield(...)
  yield(...)
  return take_passed()
end

function coroutines.wrap(body)
  local thread = coroutines.create(body)
  return function(...)
    return unwrapped(coroutines.resume(thread, ...))
  end
end

-- Compiling.

-- Returns the byte code of a text, or nil and why it has none.
local function parse(source, name)
  -- The parser gets the source in small parts: the guard can only stop it when it asks for one.
  -- Precompiled code begins with the byte 27.
  if source:byte() == 27 then
    return nil, name:sub(2) .. ":1: byte code is not allowed"
  end
  local at = 1
  local body, problem = load(function()
    at = at + 256
    return source:sub(at - 256, at - 1)
  end, name)
  if problem == NO_MEMORY then
    stop(NO_MEMORY)
  end
  return body and dump(body), problem
end

-- bytecode.py turns tail calls into ordinary calls, so such code needs more stack than in Redis.
local tail_calling = {} -- has the SHA1 of each script or library whose tail calls were rewritten
local running -- the SHA1 of the script or library that is running
local environment -- the environment for code that it loads with `load` or `loadstring`

local function load_text(source, name)
  if type(source) ~= "string" and type(source) ~= "number" then
    locations.wrong_type(1, "loadstring", "string", source)
  end
  source = tostring(source)
  name = sub(type(name) == "string" and name or source, 1, 100) -- errors show less
  local code, problem = parse(source, name)
  if not code then
    return nil, problem
  end
  need_memory()
  local rewritten, had_tail_calls = python.rewrite(code)
  if not rewritten then
    stop("")
  end
  tail_calling[running] = tail_calling[running] or had_tail_calls or nil
  return setfenv(loadstring(rewritten) or stop(NO_MEMORY), environment)
end

local function load_pieces(next_piece, name)
  if type(next_piece) ~= "function" then
    locations.wrong_type(1, "load", "function", next_piece)
  end
  local pieces = {}
  while true do
    local ok, piece = caught(pcall(next_piece))
    if not ok then
      return nil, piece
    elseif piece == nil or piece == "" then
      return load_text(table.concat(pieces), name or "=(load)")
    elseif type(piece) ~= "string" and type(piece) ~= "number" then
      return nil, "reader function must return a string"
    end
    pieces[#pieces + 1] = piece
  end
end

local globals = {
  _VERSION = _VERSION,
  assert = assert,
  error = error,
  getmetatable = getmetatable,
  ipairs = ipairs,
  next = next,
  pairs = pairs,
  rawequal = rawequal,
  rawget = rawget,
  select = select,
  tonumber = tonumber,
  tostring = tostring,
  type = type,
  load = load_pieces,
  loadstring = load_text,
  [SELECT] = select,
  redis = redis,
  server = redis, -- as Valkey calls it
}

function globals.pcall(...)
  return caught(pcall(...))
end

-- No hook runs in the handler of the real xpcall, so an endless loop there could not be stopped.
function globals.xpcall(body, handler)
  return handled(handler, pcall(body))
end

-- Lua's own check of the range overflows (CVE-2025-46817), but only if it begins below 1.
function globals.unpack(...)
  local t, first, last = ...
  if not first or first == 1 or type(first) == "number" and first > 1 and first < 2 ^ 30 then
    return unpack(...)
  elseif type(t) == "table" then
    first = int(2, "unpack", first)
    last = last == nil and #t or int(3, "unpack", last)
    if last - first >= STACK_SLOTS then
      locations.complain("too many results to unpack")
    end
    return unpack(t, first, last)
  end
  return unpack(...)
end

function globals.rawset(t, name, value)
  protection.check(t)
  return rawset(t, name, value)
end

function globals.setmetatable(t, meta)
  protection.check(t)
  return setmetatable(t, meta)
end

function globals.collectgarbage(option)
  if option == "step" then
    return false -- no cycle has ended
  end
  return option == "count" and collectgarbage("count") or 0
end

function globals.gcinfo()
  return (collectgarbage("count"))
end

for name, library in pairs(libraries) do
  globals[name] = library
end

-- Environments.

local function missing(_, name)
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end

for name, value in pairs(globals) do
  if type(value) == "table" then
    globals[name] = protection.read_only(value)
  end
end
getmetatable("").__index = libraries.string
getmetatable("").__metatable = protection.read_only({ __index = globals.string })

-- The metatable that lets an environment fall back on the globals. An unknown name is an error.
local found = { __index = setmetatable(globals, { __index = missing }) }

-- All scripts share the environment `whole`. It is read-only, and shows `of_run`, then the globals.
local present = protection.showing()
local whole = setmetatable({}, present)
local of_run = setmetatable({ _G = whole }, found) -- with KEYS and ARGV; no script gets this table
present.__index = of_run

local of_functions = protection.read_only(setmetatable({}, found)) -- no KEYS and ARGV of others

-- Called from Python.

-- The message handler: returns {text, source, line} for an error. It returns nil for a stack
-- overflow that Redis might not have had, which then counts as a limit of eraft.
local function described(problem)
  -- The stack is full. That is the script's own error only if it has lost no tail calls, and if the
  -- top of the stack is its own code, not that of the sandbox.
  if is_overflow(problem) and getinfo(CALLS, "") then
    if tail_calling[running] or sub(getinfo(HOOK_LEVELS, "S").source, 1, 6) ~= "@user_" then
      return nil
    end
  end
  local text = problem
  if type(problem) == "table" then
    text = rawget(problem, "err")
  elseif type(problem) ~= "userdata" and type(problem) ~= "function" then
    text = "ERR " .. tostring(locations.seen(problem))
  end
  return { type(text) == "string" and text or "ERR unknown error", locations.locate() }
end

-- Turns the results of xpcall into a form that `Runtime._reply` describes. After an error, `value`
-- is the result of `described`.
local function finish(ok, value)
  if ok then
    return send(value)
  end
  if type(value) ~= "table" then
    stop(value == NO_MEMORY and NO_MEMORY or TOO_DEEP) -- Lua calls no handler without memory
  end
  return false, value[1], value[2] or false, value[3] or 0
end

local waiting = {} -- the keys and arguments that Python has sent ahead with `add`

local function add(...)
  append(waiting, 0, ...)
end

-- Returns the keys and the other arguments as two tables.
local function divided(key_count, ...)
  local keys, args = { ... }, {}
  if #waiting > 0 then
    keys, waiting = waiting, {}
  end
  for n = key_count + 1, #keys do
    args[n - key_count], keys[n] = keys[n], nil
  end
  return keys, args
end

local function start(sha1, for_loaded)
  reset_random()
  reset_json()
  forget_window()
  protocol, running, environment = 2, sha1, for_loaded
end

local scripts = {} -- the compiled function of each script, by its SHA1

local function loaded(sha1, code, had_tail_calls, environment)
  local body, problem = loadstring(code)
  if not body then
    stop(problem)
  end
  tail_calling[sha1] = had_tail_calls or nil
  return setfenv(body, environment)
end

local function load_script(sha1, code, had_tail_calls)
  scripts[sha1] = loaded(sha1, code, had_tail_calls, whole)
end

local function forget_script(sha1)
  scripts[sha1], tail_calling[sha1] = nil, nil
end

local function run(sha1, key_count, key, ...)
  start(sha1, whole)
  if key_count == 1 and key then -- the common case; tables of a known size are faster to make
    of_run.KEYS, of_run.ARGV = { key }, { ... }
  else
    of_run.KEYS, of_run.ARGV = divided(key_count, key, ...)
  end
  return finish(xpcall(scripts[sha1], described))
end

-- Frees the garbage of the last script.
local function clear()
  of_run.KEYS, of_run.ARGV = nil, nil
  forget_window()
  collectgarbage()
end

-- Libraries of functions. While a library is being loaded, its `redis` has only these fields.

local loading = { register_function = register, log = redis.log }
for name, value in pairs(redis) do
  if name:find("^LOG_") or name:find("^REDIS_") then
    loading[name] = value
  end
end

loading = protection.read_only(setmetatable(loading, { __index = missing }))

local callbacks = {} -- by the SHA1 of the library, and the name of the function

local function load_library(sha1, code, had_tail_calls)
  start(sha1, of_functions)
  local own = setmetatable({ redis = loading, [SELECT] = select }, { __index = missing })
  local all = protection.read_only(own) -- functions of the library keep it
  local body = loaded(sha1, code, had_tail_calls, all)
  collect(true)
  local ok, problem = xpcall(body, described)
  local registered = collect(false)
  if not ok then
    tail_calling[sha1] = nil
    return finish(false, problem)
  end
  -- The library is loaded. From now on, its functions see all globals, and the whole table `redis`.
  own.redis, own._G = nil, all
  setmetatable(own, found)
  callbacks[sha1] = {}
  local list = {}
  for name, item in pairs(registered) do
    callbacks[sha1][name] = item[1]
    list[#list + 1] = { name, item[2], item[3] }
  end
  return send(list)
end

local function run_function(sha1, name, key_count, ...)
  start(sha1, of_functions)
  local keys, args = divided(key_count, ...)
  local callback = callbacks[sha1][name]
  return finish(xpcall(function()
    return (callback(keys, args))
  end, described))
end

local function forget_library(sha1)
  callbacks[sha1], tail_calling[sha1] = nil, nil
end

return {
  parse = parse,
  load_script = load_script,
  forget_script = forget_script,
  run = run,
  clear = clear,
  add = add,
  part_from = part_from,
  collect_garbage = collectgarbage,
  load_library = load_library,
  run_function = run_function,
  forget_library = forget_library,
}
