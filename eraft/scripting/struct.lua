-- The library `struct`: packs values into the bytes of a C structure, as the library in Redis does.
-- `locations` raises errors that name the script's line, and `bytes` converts big-endian numbers.
local locations, bytes = ...
local sub, byte, find, match, concat = string.sub, string.byte, string.find, string.match, table.concat
local rep, reverse = string.rep, string.reverse
local type, tonumber, tostring, unpack = type, tonumber, tostring, unpack

local MAX_BYTES = 32 -- the largest size of an integer
local SIZES = { b = 1, h = 2, l = 8, i = 4, B = 1, H = 2, L = 8, I = 4, T = 8, f = 4, d = 8, x = 1, c = 1 }

local function text_of(name, n, value)
  if type(value) ~= "string" and type(value) ~= "number" then
    locations.wrong_type(n, name, "string", value)
  end
  return tostring(value)
end

-- Returns an iterator over the items of a format. The caller passes it the offset of the next item.
-- It returns the item's letter, its size, the padding before it, and whether it is little-endian.
local function items(name, format)
  format = text_of(name, 1, format)
  local at, is_little, alignment = 1, true, 1

  local function number(default)
    local digits = match(format, "^%d+", at)
    if not digits then
      return default
    end
    at = at + #digits
    if tonumber(digits) > 2147483647 then
      locations.complain("integral size overflow")
    end
    return tonumber(digits)
  end

  return function(position)
    while at <= #format do
      local letter = sub(format, at, at)
      at = at + 1
      local size = SIZES[letter]
      if letter == "c" or letter == "i" or letter == "I" then
        size = number(size)
      end
      if letter == "s" then
        return letter, 0, 0, is_little
      elseif size then
        if letter ~= "c" and size > MAX_BYTES then
          locations.complain("integral size " .. size .. " is larger than limit of " .. MAX_BYTES)
        end
        local unit = size < alignment and size or alignment
        local padding = letter ~= "c" and unit > 0 and -position % unit or 0
        return letter, size, padding, is_little
      elseif letter == "<" or letter == ">" then
        is_little = letter == "<"
      elseif letter == "!" then
        alignment = number(8)
        if not find("1 2 4 8 16 32 64 128", "%f[%d]" .. alignment .. "%f[%D]") then
          locations.complain("alignment " .. alignment .. " is not a power of 2")
        end
      elseif letter ~= " " then
        locations.bad_argument(1, name, "invalid format option '" .. letter .. "'")
      end
    end
  end
end

local struct = {}

function struct.pack(format, ...)
  local parts, length, values, n = {}, 0, { ... }, 0
  local next_item = items("pack", format)
  local letter, size, padding, is_little = next_item(0)
  while letter do
    local part
    if letter == "x" then
      part = "\0"
    else
      n = n + 1
      local value = values[n]
      if letter == "c" or letter == "s" then
        part = text_of("pack", n + 1, value)
        if #part < size then
          locations.bad_argument(n + 2, "pack", "string too short")
        end
        part = (size == 0 and part or sub(part, 1, size)) .. (letter == "s" and "\0" or "")
      else
        local number = tonumber(value)
        if not number then
          locations.wrong_type(n + 1, "pack", "number", value)
        end
        local is_float = letter == "f" or letter == "d"
        part = (is_float and bytes.float_bytes or bytes.integer_bytes)(number, size)
        part = is_little and reverse(part) or part
      end
    end
    parts[#parts + 1] = rep("\0", padding) .. part
    length = length + padding + #part
    letter, size, padding, is_little = next_item(length)
  end
  return concat(parts)
end

function struct.unpack(format, data, from)
  data = text_of("unpack", 2, data)
  local at = tonumber(from) or 1
  if at < 1 then
    locations.bad_argument(3, "unpack", "offset must be 1 or greater")
  end
  local values, count = {}, 0
  local next_item = items("unpack", format)
  local letter, size, padding, is_little = next_item(at - 1)
  while letter do
    at = at + padding
    if letter == "c" and size == 0 then
      -- `c0` takes its size from the previous value, which is then dropped from the results.
      size = tonumber(values[count])
      if not size then
        locations.complain("format 'c0' needs a previous size")
      end
      count = count - 1
    end
    if size < 0 or at + size - 1 > #data then
      locations.bad_argument(2, "unpack", "data string too short")
    end
    local value
    if letter == "s" then
      local zero = find(data, "\0", at, true)
      if not zero then
        locations.complain("unfinished string in data")
      end
      value, size = sub(data, at, zero - 1), zero - at + 1
    elseif letter == "c" then
      value = sub(data, at, at + size - 1)
    elseif letter ~= "x" then
      local text = sub(data, at, at + size - 1)
      text = is_little and reverse(text) or text
      if letter == "f" or letter == "d" then
        value = bytes.float(text, 1, size)
      else
        value = bytes.integer(text, 1, size, find(letter, "%l") ~= nil)
      end
    end
    if letter ~= "x" then
      count = count + 1
      values[count] = value
    end
    at = at + size
    letter, size, padding, is_little = next_item(at - 1)
  end
  values[count + 1] = at
  return unpack(values, 1, count + 1)
end

function struct.size(format)
  local length = 0
  local next_item = items("size", format)
  local letter, size, padding = next_item(0)
  while letter do
    if letter == "s" then
      locations.bad_argument(1, "size", "option 's' has no fixed size")
    elseif letter == "c" and size == 0 then
      locations.bad_argument(1, "size", "option 'c0' has no fixed size")
    end
    length = length + padding + size
    letter, size, padding = next_item(length)
  end
  return length
end

return struct
