-- The library `cmsgpack`: values as MessagePack, with the behaviour of the library in Redis.
-- `unpack_short` is a compiled shortcut. If it returns nothing, the code here does the work.
-- `locations` raises errors that name the script's line, and `bytes` converts numbers.
local locations, bytes, unpack_short = ...
local integer_bytes, integer = bytes.integer_bytes, bytes.integer
local sub, byte, char, concat, floor = string.sub, string.byte, string.char, table.concat, math.floor
local type, next, select, tonumber, tostring, unpack = type, next, select, tonumber, tostring, unpack

local DEPTH = 16 -- tables that are nested deeper than this are packed as nil

-- Returns the header for a count, or the encoding of an unsigned number. Up to `short_most`, that
-- is the single byte `short + count`. `forms` lists the longer encodings, as pairs of a first byte
-- and the size of the count that follows it.
local function sized(count, short, short_most, forms)
  if count <= short_most then
    return char(short + count)
  end
  for n = 1, #forms, 2 do
    local first, size = forms[n], forms[n + 1]
    if count < 256 ^ size then
      return char(first) .. integer_bytes(count, size)
    end
  end
end

local TEXTS, LISTS, MAPS = { 0xd9, 1, 0xda, 2, 0xdb, 4 }, { 0xdc, 2, 0xdd, 4 }, { 0xde, 2, 0xdf, 4 }
local UNSIGNED = { 0xcc, 1, 0xcd, 2, 0xce, 4, 0xcf, 8 }

-- Packs a number in its shortest form. A float takes 4 bytes if that loses nothing, otherwise 8.
local function packed_number(n)
  if n ~= floor(n) or n >= 2 ^ 63 or n < -2 ^ 63 then
    local short = bytes.float_bytes(n, 4)
    if bytes.float(short, 1, 4) == n then
      return "\202" .. short
    end
    return "\203" .. bytes.float_bytes(n, 8)
  elseif n >= 0 then
    return sized(n, 0, 127, UNSIGNED)
  elseif n >= -32 then
    return char(256 + n)
  end
  local size, first = 1, 0xd0
  while n < -256 ^ size / 2 do
    size, first = size * 2, first + 1
  end
  return char(first) .. integer_bytes(n, size)
end

local function is_list(t)
  local count, max_index = 0, 0
  for name in next, t do
    if type(name) ~= "number" or name <= 0 or name ~= floor(name) then
      return false, 0
    end
    count, max_index = count + 1, name > max_index and name or max_index
  end
  return count == max_index, count
end

local function append(parts, value, depth)
  local kind = type(value)
  if kind == "string" then
    parts[#parts + 1] = sized(#value, 0xa0, 31, TEXTS)
    parts[#parts + 1] = value
  elseif kind == "number" then
    parts[#parts + 1] = packed_number(value)
  elseif kind == "boolean" then
    parts[#parts + 1] = value and "\195" or "\194"
  elseif kind ~= "table" or depth == DEPTH then
    parts[#parts + 1] = "\192"
  else
    local list, count = is_list(value)
    if list then
      parts[#parts + 1] = sized(count, 0x90, 15, LISTS)
      for n = 1, count do
        append(parts, value[n], depth + 1)
      end
    else
      count = 0
      for _ in next, value do
        count = count + 1
      end
      parts[#parts + 1] = sized(count, 0x80, 15, MAPS)
      for name, item in next, value do
        append(parts, name, depth + 1)
        append(parts, item, depth + 1)
      end
    end
  end
end

-- For each first byte: the kind of the value, and the size of the number that follows that byte.
local FORMATS = {
  [0xca] = { "float", 4 },
  [0xcb] = { "float", 8 },
}
for n, size in ipairs({ 1, 2, 4, 8 }) do
  FORMATS[0xcb + n] = { "unsigned", size }
  FORMATS[0xcf + n] = { "signed", size }
end
for n, size in ipairs({ 1, 2, 4 }) do
  FORMATS[0xd8 + n] = { "text", size }
end
for n, size in ipairs({ 2, 4 }) do
  FORMATS[0xdb + n] = { "list", size }
  FORMATS[0xdd + n] = { "map", size }
end

local read

-- Returns the position after `size` bytes from `at` on, or raises an error if the input is shorter.
local function part(s, at, size)
  if at + size - 1 > #s then
    locations.complain("Missing bytes in input.")
  end
  return at + size
end

local function container(s, at, kind, count)
  if kind == "text" then
    local after = part(s, at, count)
    return sub(s, at, after - 1), after
  end
  local result = {}
  for n = 1, count do
    local name, value = n, nil
    if kind == "map" then
      name, at = read(s, at)
    end
    value, at = read(s, at)
    if name == nil then
      locations.complain("table index is nil")
    end
    result[name] = value
  end
  return result, at
end

function read(s, at)
  local first = byte(s, at) or part(s, at, 1)
  at = at + 1
  if first >= 0xa0 and first < 0xc0 and at + first - 0xa1 <= #s then -- the common case
    return sub(s, at, at + first - 0xa1), at + first - 0xa0
  elseif first < 0x80 then
    return first, at
  elseif first >= 0xe0 then
    return first - 256, at
  elseif first < 0x90 then
    return container(s, at, "map", first - 0x80)
  elseif first < 0xa0 then
    return container(s, at, "list", first - 0x90)
  elseif first < 0xc0 then
    return container(s, at, "text", first - 0xa0)
  elseif first == 0xc0 then
    return nil, at
  elseif first == 0xc2 or first == 0xc3 then
    return first == 0xc3, at
  end
  local form = FORMATS[first]
  if not form then
    locations.complain("Bad data format in input.")
  end
  local kind, size = form[1], form[2]
  local after = part(s, at, size)
  if kind == "float" then
    return bytes.float(s, at, size), after
  end
  local n = integer(s, at, size, kind == "signed")
  if kind == "signed" or kind == "unsigned" then
    return n, after
  end
  return container(s, after, kind, n)
end

-- Reads up to `limit` values from `offset` on. Returns the next offset (-1 at the end of the
-- input), the values, and their number. `name` is the library's function, for errors.
local function unpacked(name, s, limit, offset)
  if type(s) ~= "string" and type(s) ~= "number" then
    locations.wrong_type(1, name, "string", s)
  end
  s = tostring(s)
  if limit < 0 or offset < 0 then
    locations.complain(
      "Invalid request to unpack with offset of " .. offset .. " and limit of " .. #s .. "."
    )
  elseif offset > #s then
    locations.complain("Start offset " .. offset .. " greater than input length " .. #s .. ".")
  end
  local values, count, at = {}, 0, offset + 1
  while at <= #s and count < limit do
    count = count + 1
    values[count], at = read(s, at)
  end
  return at > #s and -1 or at - 1, values, count
end

local cmsgpack = {
  _NAME = "cmsgpack",
  _VERSION = "lua-cmsgpack 0.4.0",
  _DESCRIPTION = "MessagePack C implementation for Lua",
  _COPYRIGHT = "",
}

function cmsgpack.pack(...)
  local parts = {}
  if select("#", ...) == 0 then
    locations.bad_argument(0, "pack", "MessagePack pack needs input.")
  end
  for n = 1, select("#", ...) do
    append(parts, (select(n, ...)), 0)
  end
  return concat(parts)
end

function cmsgpack.unpack(s)
  local value = unpack_short(s)
  if value ~= nil then
    return value
  end
  local _, values, count = unpacked("unpack", s, 2 ^ 31 - 1, 0)
  return unpack(values, 1, count)
end

function cmsgpack.unpack_one(s, offset)
  local after, values, count = unpacked("unpack_one", s, 1, tonumber(offset) or 0)
  return after, unpack(values, 1, count)
end

function cmsgpack.unpack_limit(s, limit, offset)
  if not tonumber(limit) then
    locations.wrong_type(2, "unpack_limit", "number", limit)
  end
  local after, values, count = unpacked("unpack_limit", s, tonumber(limit), tonumber(offset) or 0)
  return after, unpack(values, 1, count)
end

return cmsgpack
