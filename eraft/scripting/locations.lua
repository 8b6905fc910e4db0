-- Source locations in a script, and argument checks whose errors name them.
--
-- In Redis the libraries are written in C, so their errors point to the line of the script that
-- called them. Here they are written in Lua, and use these functions to raise the same errors.
local getinfo, error, match, sub = debug.getinfo, error, string.match, string.sub
local type, tonumber, getfenv = type, tonumber, getfenv

local GLOBALS = _G

-- `locate` looks at no more than this many levels of the stack. Each look walks the stack anew, and
-- the guard, the hook that enforces a script's limits, cannot interrupt the handling of its own
-- error. The number suffices for cjson's 1000 nested tables.
local LEVELS = 2100

-- Returns the source and the line of the innermost function that belongs to a script, and its level.
-- The source of a script is named "@user_script" or "@user_function".
local function locate()
  local level = 2
  local info = getinfo(level, "Sl")
  while info and sub(info.source, 1, 6) ~= "@user_" do
    level = level + 1
    info = level < LEVELS and getinfo(level, "Sl")
  end
  if info then
    return info.source, info.currentline, level - 1
  end
end

local function located(text)
  local source, line = locate()
  return source and source:sub(2) .. ":" .. line .. ": " .. text or text
end

-- Returns the text of an error, with a location in the sandbox replaced by that in the script.
local function seen(text)
  local after = type(text) == "string" and match(sub(text, 1, 20), "^%[sandbox%]:%d+: ()")
  return after and located(sub(text, after)) or text
end

-- Raises an error like a C function that the script has called.
local function complain(text)
  error(located(text), 0)
end

local function bad_argument(n, name, problem)
  local _, _, level = locate()
  if level and getinfo(level - 1, "n").namewhat == "method" then
    n = n - 1 -- as in s:rep(n)
  end
  complain("bad argument #" .. n .. " to '" .. name .. "' (" .. problem .. ")")
end

-- Raises the error for an argument of another type.
local function wrong_type(n, name, wanted, value)
  local kind = value == nil and "no value" or type(value)
  bad_argument(n, name, wanted .. " expected, got " .. kind)
end

-- Returns an argument without its fraction, as Lua's C functions take a position in a string.
local function integer(n, name, value)
  local number = tonumber(value)
  if not number then
    wrong_type(n, name, "number", value)
  elseif not (number > -2 ^ 63 and number < 2 ^ 63) then
    return -2 ^ 63
  end
  return number < 0 and number + -number % 1 or number - number % 1
end

-- Returns an argument as Lua's C functions take any other integer: only its low 32 bits count.
local function int(n, name, value)
  if type(value) == "number" and value % 2 ^ 31 == value and value % 1 == 0 then
    return value
  end
  local number = integer(n, name, value) % 2 ^ 32
  return number < 2 ^ 31 and number or number - 2 ^ 32
end

-- Wraps a callback that a loop in C will call, if it might be a C function itself. The guard's hook
-- runs only in Lua functions, so it could not stop such a loop.
local function guarded(callback)
  if getfenv(callback) ~= GLOBALS then -- only the functions of scripts have another environment
    return callback
  end
  return function(...)
    return callback(...)
  end
end

return {
  locate = locate,
  seen = seen,
  complain = complain,
  bad_argument = bad_argument,
  wrong_type = wrong_type,
  integer = integer,
  int = int,
  guarded = guarded,
}
