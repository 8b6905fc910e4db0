-- Conversion of values between Lua and Python, through a flat list of pairs (tag, value). The items
-- of a container follow it in the list. values.py is the other side, with the same tags.
local SCALAR, NULL, LIST, MAP, STATUS, ERROR, DOUBLE, VERBATIM, BIG_NUMBER = 1, 2, 3, 4, 5, 6, 7, 8, 9
local SET = 10
-- `stop(reason)` ends the script, which cannot catch that.
local stop, DEPTH = ... -- DEPTH is the deepest nesting of tables in a reply

local type, rawget, next, error = type, rawget, next, error

local path = setmetatable({}, { __mode = "v" }) -- the tables that are being encoded, by depth

-- Fails for a reply that is too deep. Redis also fails for a table that contains itself, so that is
-- an ordinary error. A table that is merely deep meets a limit of eraft, which stops the script.
local function refuse_depth(value)
  for depth = 1, DEPTH do
    if rawequal(path[depth], value) then
      error("reached lua stack limit", 0)
    end
  end
  stop("its reply has more than " .. DEPTH .. " nested tables")
end

local encode

local function encode_special(value, flat, at, protocol, depth)
  -- Encodes a table such as {err = ...} or {map = ...}, and returns nothing for a plain list. The
  -- fields are tried in the same order as in Redis.
  local field = rawget(value, "err")
  if type(field) == "string" then
    flat[at], flat[at + 1] = ERROR, field
    return at + 2
  end
  field = rawget(value, "ok")
  if type(field) == "string" then
    flat[at], flat[at + 1] = STATUS, field
    return at + 2
  end
  field = rawget(value, "double")
  if type(field) == "number" then
    flat[at], flat[at + 1] = DOUBLE, field
    return at + 2
  end
  field = rawget(value, "big_number")
  if type(field) == "string" then
    flat[at], flat[at + 1] = BIG_NUMBER, field
    return at + 2
  end
  field = rawget(value, "verbatim_string")
  if type(field) == "table" and type(rawget(field, "format")) == "string"
      and type(rawget(field, "string")) == "string" then
    flat[at], flat[at + 1] = VERBATIM, rawget(field, "string")
    return at + 2
  end
  local is_map = type(rawget(value, "map")) == "table"
  field = is_map and rawget(value, "map") or rawget(value, "set")
  if type(field) == "table" then
    local head, count = at, 0
    at = at + 2
    for name, item in next, field do
      at = encode(name, flat, at, protocol, depth)
      if is_map then
        at = encode(item, flat, at, protocol, depth)
      end
      count = count + 1
    end
    flat[head], flat[head + 1] = is_map and MAP or SET, count
    return at
  end
end

-- Writes a value into `flat` from index `at` on, and returns the next free index.
function encode(value, flat, at, protocol, depth)
  local kind = type(value)
  if kind == "string" or kind == "number" then
    flat[at], flat[at + 1] = SCALAR, value
  elseif kind == "boolean" and protocol == 3 then
    flat[at], flat[at + 1] = SCALAR, value
  elseif value == true then
    flat[at], flat[at + 1] = SCALAR, 1
  elseif kind == "table" then
    if depth == DEPTH then
      refuse_depth(value)
    end
    path[depth + 1] = value
    local after = encode_special(value, flat, at, protocol, depth + 1)
    if after then
      return after
    end
    local head, count = at, 0
    at = at + 2
    local item = rawget(value, 1)
    while item ~= nil do
      if type(item) == "string" then -- the common case, without a call
        flat[at], flat[at + 1], at = SCALAR, item, at + 2
      else
        at = encode(item, flat, at, protocol, depth + 1)
      end
      count = count + 1
      item = rawget(value, count + 1)
    end
    flat[head], flat[head + 1] = LIST, count
    return at
  else
    flat[at], flat[at + 1] = NULL, false
  end
  return at + 2
end

local decode

-- Reads the value at index `at` of `flat`, and returns it with the index after it.
function decode(flat, at, protocol)
  local tag, value = flat[at], flat[at + 1]
  at = at + 2
  if tag == SCALAR then
    return value, at
  elseif tag == NULL then
    if protocol == 3 then
      return nil, at
    end
    return false, at
  elseif tag == STATUS then
    return { ok = value }, at
  elseif tag == ERROR then
    return { err = value, ignore_error_stats_update = true }, at
  elseif tag == DOUBLE then
    return { double = value }, at
  elseif tag == VERBATIM then
    return { verbatim_string = { format = "txt", string = value } }, at
  end
  local items = {}
  if tag == LIST then
    for n = 1, value do
      if flat[at] == SCALAR then -- the common case, without a call
        items[n], at = flat[at + 1], at + 2
      else
        items[n], at = decode(flat, at, protocol)
      end
    end
    return items, at
  end
  for _ = 1, value do
    local name
    name, at = decode(flat, at, protocol)
    if tag == SET then
      items[name] = true
    else
      items[name], at = decode(flat, at, protocol)
    end
  end
  return tag == SET and { set = items } or { map = items }, at
end

return encode, decode
