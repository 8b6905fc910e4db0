-- Conversion of integers and IEEE 754 floats to and from big-endian bytes, which Lua 5.1 lacks.
-- struct.lua and cmsgpack.lua use it.
local char, byte, unpack = string.char, string.byte, unpack
local floor, ceil, frexp, ldexp, huge = math.floor, math.ceil, math.frexp, math.ldexp, math.huge

local function integer_bytes(n, size)
  if n ~= n or n == huge or n == -huge then
    n = -2 ^ 63 -- as C converts them
  end
  n = n < 0 and ceil(n) or floor(n)
  local bytes = {}
  for at = size, 1, -1 do
    local low = n % 256
    bytes[at], n = low, (n - low) / 256
  end
  return char(unpack(bytes, 1, size))
end

local function integer(s, at, size, is_signed)
  -- Two halves, because each sum of doubles may be rounded.
  local high, low = 0, 0
  for n = 0, size - 1 do
    local value = byte(s, at + n)
    if n == 0 and is_signed and value >= 128 then
      value = value - 256
    end
    if size - n > 4 then
      high = high * 256 + value
    else
      low = low * 256 + value
    end
  end
  return high * 2 ^ 32 + low
end

-- For each size in bytes: the number of bits of the fraction, and the largest exponent.
local FORMATS = { [4] = { 23, 255 }, [8] = { 52, 2047 } }

local function round(n)
  -- Rounds to the nearest integer, and a tie to the even one.
  local low = floor(n)
  local rest = n - low
  return (rest > 0.5 or rest == 0.5 and low % 2 == 1) and low + 1 or low
end

local function float_bytes(n, size)
  local bits, max_exponent = FORMATS[size][1], FORMATS[size][2]
  local bias = (max_exponent - 1) / 2
  local is_negative = n < 0 or n == 0 and 1 / n < 0
  local fraction, exponent = 0, 0
  if n ~= n then
    fraction, exponent, is_negative = 2 ^ (bits - 1), max_exponent, true
  elseif n == huge or n == -huge then
    exponent = max_exponent
  elseif n ~= 0 then
    fraction, exponent = frexp(n < 0 and -n or n)
    exponent = exponent + bias - 1
    if exponent > 0 then
      fraction = round(ldexp(fraction * 2 - 1, bits))
    else
      fraction, exponent = round(ldexp(fraction, bits + exponent)), 0
    end
    if fraction == 2 ^ bits then
      fraction, exponent = 0, exponent + 1
    end
    if exponent >= max_exponent then
      fraction, exponent = 0, max_exponent
    end
  end
  exponent = exponent + (is_negative and max_exponent + 1 or 0)
  if size == 4 then
    return integer_bytes(exponent * 2 ^ bits + fraction, 4)
  end
  local low = fraction % 2 ^ 24 -- in two parts, because a double cannot hold 64 bits exactly
  return integer_bytes(exponent * 2 ^ (bits - 24) + (fraction - low) / 2 ^ 24, 5) .. integer_bytes(low, 3)
end

local function float(s, at, size)
  local bits, max_exponent = FORMATS[size][1], FORMATS[size][2]
  local high = byte(s, at) * 256 + byte(s, at + 1)
  local unit = 2 ^ (bits % 8) -- the bits of the fraction in the second byte
  local is_negative = high >= 32768
  local exponent = floor(high % 32768 / unit)
  local fraction = high % unit * 2 ^ (8 * size - 16) + integer(s, at + 2, size - 2)
  local n
  if exponent == max_exponent then
    n = fraction == 0 and huge or huge - huge
  elseif exponent == 0 then
    n = ldexp(fraction, 1 - (max_exponent - 1) / 2 - bits)
  else
    n = ldexp(1 + fraction / 2 ^ bits, exponent - (max_exponent - 1) / 2)
  end
  return is_negative and -n or n
end

return { integer_bytes = integer_bytes, integer = integer, float_bytes = float_bytes, float = float }
