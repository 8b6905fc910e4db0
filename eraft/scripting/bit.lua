-- The library `bit`: bitwise operations on numbers as 32 bits, computed with arithmetic.
-- Results are signed, as those of LuaBitOp, which Redis has.
local locations = ...
local floor, format, upper, rep = math.floor, string.format, string.upper, string.rep
local tonumber, select = tonumber, select

local WORD = 2 ^ 32
local ROUND = 2 ^ 52 + 2 ^ 51 -- adding and subtracting this rounds a double to an integer

-- COMMON[16 * a + b] is the bitwise AND of two numbers of four bits.
local COMMON = {}
for a = 0, 15 do
  for b = 0, 15 do
    local both = 0
    for power = 0, 3 do
      local unit = 2 ^ power
      if floor(a / unit) % 2 == 1 and floor(b / unit) % 2 == 1 then
        both = both + unit
      end
    end
    COMMON[16 * a + b] = both
  end
end

-- Returns argument `n` of the function `name` as an unsigned number of 32 bits.
local function word(name, n, value)
  local number = tonumber(value)
  if not number then
    locations.wrong_type(n, name, "number", value)
  end
  number = ((number + ROUND) - ROUND) % WORD
  return number == number and number or 0 -- for NaN and infinity
end

local function signed(n)
  return n >= WORD / 2 and n - WORD or n
end

-- Returns the bitwise AND of two words. OR and XOR are derived from it.
local function common(a, b)
  local both, unit = 0, 1
  for _ = 1, 8 do
    local low_a, low_b = a % 16, b % 16
    both, unit = both + COMMON[16 * low_a + low_b] * unit, unit * 16
    a, b = (a - low_a) / 16, (b - low_b) / 16
  end
  return both
end

-- Returns the library's function `name`, which combines any number of arguments from left to right.
local function folded(name, combine)
  return function(first, ...)
    local result = word(name, 1, first)
    for n = 1, select("#", ...) do
      result = combine(result, word(name, n + 1, (select(n, ...))))
    end
    return signed(result)
  end
end

local function shifted(name, shift)
  return function(value, by)
    return signed(shift(word(name, 1, value), word(name, 2, by) % 32))
  end
end

local function left(n, by)
  return n * 2 ^ by % WORD
end

local function right(n, by)
  return floor(n / 2 ^ by)
end

local bit = {
  band = folded("band", common),
  bor = folded("bor", function(a, b)
    return a + b - common(a, b)
  end),
  bxor = folded("bxor", function(a, b)
    return a + b - 2 * common(a, b)
  end),
  lshift = shifted("lshift", left),
  rshift = shifted("rshift", right),
  arshift = shifted("arshift", function(n, by)
    return right(signed(n), by) % WORD
  end),
  rol = shifted("rol", function(n, by)
    return left(n, by) + right(n, 32 - by)
  end),
  ror = shifted("ror", function(n, by)
    return right(n, by) + left(n, 32 - by)
  end),
}

function bit.tobit(value)
  return signed(word("tobit", 1, value))
end

function bit.bnot(value)
  return signed(WORD - 1 - word("bnot", 1, value))
end

function bit.bswap(value)
  local n, result = word("bswap", 1, value), 0
  for _ = 1, 4 do
    result, n = result * 256 + n % 256, floor(n / 256)
  end
  return signed(result)
end

function bit.tohex(value, digits)
  local n = word("tohex", 1, value)
  digits = digits == nil and 8 or signed(word("tohex", 2, digits))
  local count = digits < 0 and -digits or digits
  count = count > 8 and 8 or count
  if count == 0 then
    return ""
  end
  local text = format("%0" .. count .. "x", n % 16 ^ count)
  return digits < 0 and upper(text) or text
end

return bit
