-- The libraries `string` and `math`, restricted so that no script can escape or freeze a node.
--
-- The guard's hook, which stops a script at its limits, does not run inside a C function. So no
-- single call into C may take long, and the wrappers here cut large jobs into pieces.
-- `locations` raises errors that name the script's line, and `patterns` has the matching functions.
local locations, patterns = ...
local rep, char, format, reverse = string.rep, string.char, string.format, string.reverse
local floor, max, min = math.floor, math.max, math.min
local type, select, tonumber, tostring = type, select, tonumber, tostring

local PIECE_BYTES = 65536

local function chosen(library, names)
  local result = {}
  for name in names:gmatch("%w+") do
    result[name] = library[name]
  end
  return result
end

-- Converts each long string among the arguments to a number, and drops the result. A C function
-- such as `math.max` is about to do the same for perhaps thousands of them, where the guard cannot
-- stop it. If that takes too long, the guard stops the script here first.
local function prepay(...)
  local values = { ... }
  for n = 1, #values do
    local value = values[n]
    if type(value) == "string" and #value > 100 then
      tonumber(value)
    end
  end
end

-- Strings.

local function check_text(name, s)
  if type(s) ~= "string" and type(s) ~= "number" then
    locations.wrong_type(1, name, "string", s)
  end
end

-- Wraps a function that changes each character of a text, so that it gets a long text in pieces.
local function in_pieces(change)
  return function(s, ...)
    if type(s) ~= "string" or #s <= PIECE_BYTES then
      return (change(s, ...))
    end
    local parts = {}
    for at = 1, #s, PIECE_BYTES do
      parts[#parts + 1] = change(s:sub(at, at + PIECE_BYTES - 1), ...)
    end
    return table.concat(parts)
  end
end

local strings = chosen(string, "byte len sub")
for name, func in pairs(chosen(string, "lower upper")) do
  local change = in_pieces(func)
  strings[name] = function(s)
    if type(s) == "string" and #s <= PIECE_BYTES then
      return func(s)
    end
    check_text(name, s)
    return change(s)
  end
end
for name, func in pairs(patterns) do
  strings[name] = func
end
strings.gfind = patterns.gmatch

function strings.reverse(s)
  if type(s) == "string" and #s <= PIECE_BYTES then
    return reverse(s)
  end
  check_text("reverse", s)
  s = tostring(s)
  local parts = {}
  for at = -1, -#s, -PIECE_BYTES do
    parts[#parts + 1] = reverse(s:sub(at - PIECE_BYTES + 1, at))
  end
  return table.concat(parts)
end

local function repeated(s, n)
  -- Builds the result by doubling. Lua's own `rep` copies single bytes, and loops even for "".
  if n < 1 or #s == 0 then
    return ""
  elseif #s * n <= 4096 then
    return rep(s, n)
  end
  local half = repeated(s, floor(n / 2))
  return n % 2 < 1 and half .. half or half .. half .. s
end

function strings.rep(s, n)
  check_text("rep", s)
  return repeated(tostring(s), locations.int(2, "rep", n))
end

-- These two functions, and `max` and `min` below, are not made by a common wrapper. Lua's errors
-- name the variable that was called, so each needs a variable with its own name. Up to eight
-- arguments cannot take long, so `prepay` is needed only if there is a ninth.

function strings.char(...)
  local _, _, _, _, _, _, _, _, ninth = ...
  if ninth then
    prepay(...)
  end
  return char(...)
end

function strings.format(...)
  local _, _, _, _, _, _, _, _, ninth = ...
  if ninth then
    prepay(...)
  end
  return format(...)
end

-- Numbers.

local numbers = chosen(
  math,
  "abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp log log10 mod "
    .. "modf pi pow rad sin sinh sqrt tan tanh"
)

function numbers.max(...)
  local _, _, _, _, _, _, _, _, ninth = ...
  if ninth then
    prepay(...)
  end
  return max(...)
end

function numbers.min(...)
  local _, _, _, _, _, _, _, _, ninth = ...
  if ninth then
    prepay(...)
  end
  return min(...)
end

-- The generator is drand48, as in Redis. Its 48 bits of state are kept in two halves.
local HALF, FACTOR_HIGH, FACTOR_LOW, SUM = 2 ^ 24, 0x5de, 0xece66d, 0xb
local MOST = 2 ^ 31 - 1

local high, low = 0, 0x330e
local saved_high, saved_low -- the state before a script's `randomseed`, which `reset` restores

local function random()
  local next_low = low * FACTOR_LOW + SUM
  high = (high * FACTOR_LOW + low * FACTOR_HIGH + floor(next_low / HALF)) % HALF
  low = next_low % HALF
  return floor((high * HALF + low) / 2 ^ 17) % MOST / MOST
end

local function seed(n)
  n = n % 2 ^ 32
  high, low = floor(n / 256), n % 256 * 65536 + 0x330e
end

local function whole(n, value)
  local number = tonumber(value)
  if not number then
    locations.wrong_type(n, "random", "number", value)
  end
  return number < 0 and -floor(-number) or floor(number)
end

function numbers.random(...)
  local count, r = select("#", ...), random()
  if count == 0 then
    return r
  elseif count > 2 then
    locations.complain("wrong number of arguments")
  end
  local first, last = ...
  first, last = count == 1 and 1 or whole(1, first), count == 1 and whole(1, first) or whole(2, last)
  if first > last then
    locations.bad_argument(count, "random", "interval is empty")
  end
  return floor(r * (last - first + 1)) + first
end

function numbers.randomseed(n)
  if not tonumber(n) then
    locations.wrong_type(1, "randomseed", "number", n)
  end
  if not saved_high then
    saved_high, saved_low = high, low
  end
  seed(whole(1, n))
end

-- Called before each run.
local function reset()
  if saved_high then
    high, low, saved_high = saved_high, saved_low, nil
  end
end

return { string = strings, math = numbers }, reset, in_pieces
