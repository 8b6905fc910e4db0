-- The library `table`, with its long loops in Lua or in the guard, where a script's limits apply.
--
-- Lua's own loops in C could freeze the node even for a small table: the length of a table with 30
-- keys can be 2 ^ 30, and each write into a hole can rehash the table.
--
-- The guard is the hook that enforces a script's limits. Its `shift(t, first, last, step)` gives
-- each index in that range the value at the index plus `step`. `guarded` wraps a callback so that
-- the hook runs in it. `protection.check` raises an error for a read-only table, and `locations`
-- raises errors that name the script's line.
local locations, protection, shift = ...
local concat, insert, remove, sort = table.concat, table.insert, table.remove, table.sort
local type, next, select, rawget, rawset, getmetatable = type, next, select, rawget, rawset, getmetatable
local foreach, foreachi, min = table.foreach, table.foreachi, math.min
local int, guarded = locations.int, locations.guarded

local PIECE_ITEMS = 16384 -- the most items that one call joins; each may be a number to format

local tables = { getn = table.getn, setn = table.setn }

local function check_table(name, t)
  if type(t) ~= "table" then
    locations.wrong_type(1, name, "table", t)
  end
end

local function check_function(name, f)
  if type(f) ~= "function" then
    locations.wrong_type(2, name, "function", f)
  end
end

function tables.insert(t, ...)
  if type(t) ~= "table" or getmetatable(t) then
    check_table("insert", t)
    protection.check(t)
  end
  if select("#", ...) ~= 2 then
    return insert(t, ...)
  end
  local position, value = ...
  if position ~= 1 then
    position = int(2, "insert", position)
  end
  local size = #t
  if position <= size then
    shift(t, size + 1, position + 1, -1)
  end
  rawset(t, position, value)
end

function tables.remove(t, position)
  if type(t) ~= "table" then
    locations.wrong_type(1, "remove", "table", t)
  elseif position == nil then
    return remove(t)
  elseif position ~= 1 then
    position = int(2, "remove", position)
  end
  local size = #t
  if position >= size then
    return remove(t, position)
  elseif position >= 1 then
    local value = rawget(t, position)
    shift(t, position, size - 1, 1)
    rawset(t, size, nil)
    return value
  end
end

function tables.concat(...)
  local t, separator, first, last = ...
  if type(t) ~= "table" or first == nil and last == nil and #t <= PIECE_ITEMS then
    return concat(...)
  end
  first = (first == nil or first == 1) and 1 or int(3, "concat", first)
  last = last == nil and #t or int(4, "concat", last)
  if first <= last and last - first < PIECE_ITEMS then
    return concat(t, separator, first, last)
  end
  local parts = {}
  for at = first, last, PIECE_ITEMS do
    parts[#parts + 1] = concat(t, separator, at, min(at + PIECE_ITEMS - 1, last))
  end
  return concat(parts, separator)
end

function tables.foreach(t, visit)
  check_table("foreach", t)
  check_function("foreach", visit)
  return foreach(t, guarded(visit))
end

function tables.foreachi(t, visit)
  check_table("foreachi", t)
  check_function("foreachi", visit)
  return foreachi(t, guarded(visit))
end

function tables.maxn(t)
  check_table("maxn", t)
  local max = 0
  for key in next, t do
    max = type(key) == "number" and key > max and key or max
  end
  return max
end

-- The default comparison is written in Lua, so that the guard's hook runs during a sort.
local function less(a, b)
  return a < b
end

function tables.sort(t, before)
  if type(t) ~= "table" or before ~= nil and type(before) ~= "function" then
    check_table("sort", t)
    check_function("sort", before)
  end
  return sort(t, before and guarded(before) or less)
end

return tables
