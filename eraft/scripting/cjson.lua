-- The library `cjson`: JSON with the behaviour and the errors of lua-cjson, which Redis has.
-- It is written in Lua, so that the guard, the hook that enforces a script's limits, can stop it.
-- Each run begins with the default settings.
--
-- `locations` raises errors that name the script's line. `in_pieces` wraps a function so that it
-- gets a long text in parts. `find_class` returns the position of the next character of a class,
-- and `skip_run` the position after a run of them. The guard can stop these two, unlike `find`.
local locations, in_pieces, scanning = ...
local find_class, skip_run = scanning.find_class, scanning.skip_run
local sub, byte, char, find, match = string.sub, string.byte, string.char, string.find, string.match
local gsub, format, lower, concat, floor = string.gsub, string.format, string.lower, table.concat, math.floor
local type, next, rawget, tonumber, tostring, select = type, next, rawget, tonumber, tostring, select
local huge = math.huge

local NULL = newproxy(true) -- equal to nothing else, and not nil, so that it can be in a table
getmetatable(NULL).__tostring = function()
  return "userdata: (nil)"
end
getmetatable(NULL).__metatable = false

local DEFAULTS = {
  sparse_convert = false,
  sparse_ratio = 2,
  sparse_safe = 10,
  encode_depth = 1000,
  decode_depth = 1000,
  precision = 14,
  encode_invalid = false,
  decode_invalid = true,
  keep_buffer = true,
}

local settings -- those of the instance that is encoding or decoding right now

-- Writing.

local ESCAPES = { ['"'] = '\\"', ["\\"] = "\\\\", ["/"] = "\\/", ["\127"] = "\\u007f" }
for code = 0, 31 do
  ESCAPES[char(code)] = format("\\u%04x", code)
end
for name, code in next, { b = "\b", t = "\t", n = "\n", f = "\f", r = "\r" } do
  ESCAPES[code] = "\\" .. name
end

local escaped = in_pieces(function(text)
  return find(text, '[%c"\\/]') and gsub(text, '[%c"\\/]', ESCAPES) or text
end)

local function quoted(text)
  if #text < 1000 and not find(text, '[%c"\\/]') then
    return '"' .. text .. '"'
  end
  return '"' .. escaped(text) .. '"'
end

local function refuse(value, why)
  locations.complain("Cannot serialise " .. type(value) .. ": " .. why)
end

local function number_text(n)
  if n ~= n or n == huge or n == -huge then
    if settings.encode_invalid == "null" then
      return "null"
    elseif not settings.encode_invalid then
      refuse(n, "must not be NaN or Inf")
    elseif n ~= n then
      return "nan"
    end
  end
  return format("%." .. settings.precision .. "g", n)
end

-- Returns the number of items of a list, or nil for an object.
local function list_size(t)
  local max_index, count = 0, 0
  for name in next, t do
    if type(name) ~= "number" or name < 1 or name ~= floor(name) then
      return nil
    end
    max_index, count = name > max_index and name or max_index, count + 1
  end
  local ratio = settings.sparse_ratio
  if ratio > 0 and max_index > count * ratio and max_index > settings.sparse_safe then
    if not settings.sparse_convert then
      refuse(t, "excessively sparse array")
    end
    return nil
  end
  return max_index > 0 and max_index or nil
end

local append

local function append_object(parts, t, depth)
  parts[#parts + 1] = "{"
  for name, value in next, t do
    if type(name) == "number" then
      parts[#parts + 1] = '"' .. number_text(name) .. '":'
    elseif type(name) == "string" then
      parts[#parts + 1] = quoted(name) .. ":"
    else
      refuse(name, "table key must be a number or string")
    end
    append(parts, value, depth)
    parts[#parts + 1] = ","
  end
  -- The closing brace replaces the last comma, if there is one.
  parts[parts[#parts] == "," and #parts or #parts + 1] = "}"
end

function append(parts, value, depth)
  local kind = type(value)
  if kind == "string" then
    parts[#parts + 1] = quoted(value)
  elseif kind == "number" then
    parts[#parts + 1] = number_text(value)
  elseif kind == "boolean" then
    parts[#parts + 1] = tostring(value)
  elseif value == nil or value == NULL then
    parts[#parts + 1] = "null"
  elseif kind ~= "table" then
    refuse(value, "type not supported")
  else
    if depth >= settings.encode_depth then
      locations.complain("Cannot serialise, excessive nesting (" .. depth + 1 .. ")")
    end
    local size = list_size(value)
    if not size then
      return append_object(parts, value, depth + 1)
    end
    for n = 1, size do
      parts[#parts + 1] = n == 1 and "[" or ","
      append(parts, rawget(value, n), depth + 1)
    end
    parts[#parts + 1] = "]"
  end
end

-- Reading. Each function gets the text and a position, and returns a value and the position after it.

-- Raises lua-cjson's error for a wrong token at `at`. Without `found`, it names that token itself.
local function unexpected(s, wanted, at, found)
  if not found then
    local names = {
      ["{"] = "T_OBJ_BEGIN", ["}"] = "T_OBJ_END", ["["] = "T_ARR_BEGIN", ["]"] = "T_ARR_END",
      [":"] = "T_COLON", [","] = "T_COMMA", [""] = "T_END", ["\0"] = "T_END", ['"'] = "T_STRING",
    }
    local first = sub(s, at, at)
    found = names[first] or find(first, "[%d%-]") and "T_NUMBER"
    if not found then
      local word = match(sub(s, at, at + 5), "^%l+")
      found = (word == "true" or word == "false") and "T_BOOLEAN" or word == "null" and "T_NULL"
        or "invalid token"
    end
  end
  locations.complain("Expected " .. wanted .. " but found " .. found .. " at character " .. at)
end

local UNESCAPED = {
  ['"'] = '"', ["\\"] = "\\", ["/"] = "/", b = "\b", t = "\t", n = "\n", f = "\f", r = "\r",
}

local function utf8(code)
  if code < 0x80 then
    return char(code)
  elseif code < 0x800 then
    return char(0xc0 + floor(code / 64), 0x80 + code % 64)
  elseif code < 0x10000 then
    return char(0xe0 + floor(code / 4096), 0x80 + floor(code / 64) % 64, 0x80 + code % 64)
  end
  return char(
    0xf0 + floor(code / 262144), 0x80 + floor(code / 4096) % 64,
    0x80 + floor(code / 64) % 64, 0x80 + code % 64
  )
end

local function unicode(s, at)
  -- Reads a \u escape, or a surrogate pair of them, as UTF-8. Returns nil if it is invalid.
  local code = tonumber(match(s, "^\\u(%x%x%x%x)", at) or "", 16)
  if not code or code >= 0xdc00 and code < 0xe000 then
    return nil
  elseif code < 0xd800 or code >= 0xe000 then
    return utf8(code), at + 6
  end
  local low = tonumber(match(s, "^\\u(%x%x%x%x)", at + 6) or "", 16)
  if low and low >= 0xdc00 and low < 0xe000 then
    return utf8((code - 0xd800) * 1024 + low - 0xdc00 + 0x10000), at + 12
  end
end

-- Characters are compared by their codes here and below: 34 is `"`, 44 `,`, 58 `:`, 91 `[`, 93 `]`,
-- 123 `{` and 125 `}`.
local function read_string(s, wanted, at)
  local from, parts = at + 1, nil
  while true do
    local to = find_class(s, '["\\%z]', from)
    local stop = to and byte(s, to)
    if stop == 34 and not parts then
      return sub(s, from, to - 1), to + 1
    elseif not to or stop == 0 then
      unexpected(s, wanted, to or #s + 1, "unexpected end of string")
    end
    parts = parts or {}
    parts[#parts + 1] = sub(s, from, to - 1)
    if stop == 34 then
      return concat(parts), to + 1
    end
    local text = UNESCAPED[sub(s, to + 1, to + 1)]
    from = to + 2
    if not text then
      if byte(s, to + 1) ~= 117 then
        unexpected(s, wanted, to, "invalid escape code")
      end
      text, from = unicode(s, to)
      if not text then
        unexpected(s, wanted, to, "invalid unicode escape code")
      end
    end
    parts[#parts + 1] = text
  end
end

local IN_NUMBERS = { [46] = true, [69] = true, [101] = true, [88] = true, [120] = true } -- .EeXx

-- Returns the position after a number as strtod reads it. `at` is behind the sign.
local function number_end(s, at)
  local digits, exponent = "^%d*", "^[eE][+%-]?%d"
  local after = skip_run(s, digits, at)
  if not IN_NUMBERS[byte(s, after)] then
    return after
  elseif find(s, "^0[xX]%.?%x", at) then
    digits, exponent = "^%x*", "^[pP][+%-]?%d"
    after = skip_run(s, digits, at + 2)
  end
  if byte(s, after) == 46 then
    after = skip_run(s, digits, after + 1)
  end
  local _, to = find(s, exponent, after)
  return to and skip_run(s, "^%d*", to) or after
end

local function read_number(s, wanted, at)
  local sign = byte(s, at)
  local from = (sign == 43 or sign == 45) and at + 1 or at
  local after = number_end(s, from)
  -- Strict JSON has no leading `+` (43), no hexadecimal numbers and no leading zeros. Setting
  -- `after` to `at` leaves an empty text, which is refused below.
  if not settings.decode_invalid then
    after = (sign == 43 or find(s, "^0[xX%d]", from)) and at or after
  elseif after == from then
    local word = lower(sub(s, from, from + 7))
    after = word == "infinity" and from + 8 or (find(word, "^inf") or find(word, "^nan")) and from + 3 or at
  end
  local number = tonumber(sub(s, at, after - 1))
  if not number then
    unexpected(s, wanted, at, "invalid number")
  end
  return number, after
end

local function skip(s, at)
  local first = byte(s, at)
  return first and first <= 32 and skip_run(s, "^[ \t\r\n]*", at) or at
end

local read

local function read_object(s, at, depth)
  local result = {}
  at = skip(s, at + 1)
  if byte(s, at) == 125 then
    return result, at + 1
  end
  while true do
    if byte(s, at) ~= 34 then
      unexpected(s, "object key string", at)
    end
    local name
    name, at = read_string(s, "object key string", at)
    at = skip(s, at)
    if byte(s, at) ~= 58 then
      unexpected(s, "colon", at)
    end
    result[name], at = read(s, skip(s, at + 1), depth)
    at = skip(s, at)
    local after = byte(s, at)
    if after == 125 then
      return result, at + 1
    elseif after ~= 44 then
      unexpected(s, "comma or object end", at)
    end
    at = skip(s, at + 1)
  end
end

local function read_list(s, at, depth)
  local result, n = {}, 0
  at = skip(s, at + 1)
  if byte(s, at) == 93 then
    return result, at + 1
  end
  while true do
    n = n + 1
    result[n], at = read(s, at, depth)
    at = skip(s, at)
    local after = byte(s, at)
    if after == 93 then
      return result, at + 1
    elseif after ~= 44 then
      unexpected(s, "comma or array end", at)
    end
    at = skip(s, at + 1)
  end
end

function read(s, at, depth)
  local first = byte(s, at)
  if first == 34 then
    return read_string(s, "value", at)
  elseif first == 123 or first == 91 then
    if depth >= settings.decode_depth then
      locations.complain(
        "Found too many nested data structures (" .. depth + 1 .. ") at character " .. at
      )
    end
    return (first == 123 and read_object or read_list)(s, at, depth + 1)
  elseif first == 116 and find(s, "^true", at) then
    return true, at + 4
  elseif first == 102 and find(s, "^false", at) then
    return false, at + 5
  elseif first == 110 and find(s, "^null", at) then
    return NULL, at + 4
  elseif find(s, "^[%d+%-iInN]", at) then
    return read_number(s, "value", at)
  end
  unexpected(s, "value", at)
end

-- The functions of the library.

local function encode(...)
  if select("#", ...) ~= 1 then
    locations.bad_argument(1, "encode", "expected 1 argument")
  end
  local parts = {}
  append(parts, (...), 0)
  return concat(parts)
end

local function decode(...)
  local s = ...
  if select("#", ...) ~= 1 then
    locations.bad_argument(1, "decode", "expected 1 argument")
  elseif type(s) ~= "string" and type(s) ~= "number" then
    locations.wrong_type(1, "decode", "string", s)
  end
  s = tostring(s)
  if #s >= 2 and (byte(s, 1) == 0 or byte(s, 2) == 0) then
    locations.complain("JSON parser does not support UTF-16 or UTF-32")
  end
  local value, at = read(s, skip(s, 1), 0)
  at = skip(s, at)
  if at <= #s and byte(s, at) ~= 0 then
    unexpected(s, "the end", at)
  end
  return value
end

-- Sets a setting. The table DEFAULTS is shared, so the first change gives the instance its own.
local function change(instance, name, value)
  if instance.settings == DEFAULTS then
    instance.settings = setmetatable({}, { __index = DEFAULTS })
  end
  instance.settings[name] = value
end

-- Returns the function `name` of the library, which gets or sets an integer setting.
local function whole(instance, setting, name, min_value, max_value)
  return function(value)
    if value ~= nil then
      local n = tonumber(value)
      if not n then
        locations.wrong_type(1, name, "number", value)
      elseif not (n >= min_value and n <= max_value) then
        local bounds = min_value .. " and " .. max_value
        locations.bad_argument(1, name, "expected integer between " .. bounds)
      end
      change(instance, setting, floor(n))
    end
    return instance.settings[setting]
  end
end

local CHOICES = { [true] = true, [false] = false, on = true, off = false }

-- Returns the same for a setting that is on or off. `other` is a third value that it may have.
local function choice(instance, setting, name, other)
  return function(value)
    if value ~= nil then
      if CHOICES[value] == nil and (other == nil or value ~= other) then
        locations.bad_argument(1, name, "invalid option '" .. tostring(value) .. "'")
      end
      change(instance, setting, CHOICES[value] == nil and other or CHOICES[value])
    end
    return instance.settings[setting]
  end
end

local MOST = 2147483647

-- Returns the library for an instance, which holds its settings.
local function library(instance)
  local cjson = { _NAME = "cjson", _VERSION = "2.1.0", null = NULL }

  function cjson.new()
    return library({ settings = DEFAULTS })
  end

  function cjson.encode(...)
    settings = instance.settings
    return encode(...)
  end

  function cjson.decode(...)
    settings = instance.settings
    return decode(...)
  end

  cjson.encode_max_depth = whole(instance, "encode_depth", "encode_max_depth", 1, MOST)
  cjson.decode_max_depth = whole(instance, "decode_depth", "decode_max_depth", 1, MOST)
  cjson.encode_number_precision = whole(instance, "precision", "encode_number_precision", 1, 14)
  cjson.encode_invalid_numbers = choice(instance, "encode_invalid", "encode_invalid_numbers", "null")
  cjson.decode_invalid_numbers = choice(instance, "decode_invalid", "decode_invalid_numbers")
  cjson.encode_keep_buffer = choice(instance, "keep_buffer", "encode_keep_buffer")

  local sparse_convert = choice(instance, "sparse_convert", "encode_sparse_array")
  local sparse_ratio = whole(instance, "sparse_ratio", "encode_sparse_array", 0, MOST)
  local sparse_safe = whole(instance, "sparse_safe", "encode_sparse_array", 0, MOST)

  function cjson.encode_sparse_array(convert, ratio, safe)
    return sparse_convert(convert), sparse_ratio(ratio), sparse_safe(safe)
  end

  return cjson
end

local global = { settings = DEFAULTS }

-- Called before each run.
local function reset()
  global.settings = DEFAULTS
end

return library(global), reset
