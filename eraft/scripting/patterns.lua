-- `string.find`, `match`, `gmatch` and `gsub`, in a form that the guard can stop.
--
-- Lua's own matcher backtracks without limit: 'a?' 300 times would take for ever, and the guard's
-- hook does not run meanwhile. So it gets only texts and patterns that are too short to take long.
-- Any other pattern is compiled to a chain of Lua functions, one for each item. Backtracking in it
-- counts as instructions, like any other code. These functions use Lua's matcher only for
-- searches that take linear time.
--
-- The guard is the hook that enforces a script's limits. `locations` raises errors that name the
-- script's line. The functions of `scanning` search long texts in parts, and `max_steps` tells how
-- many steps one call of Lua's matcher may take.
local locations, scanning = ...
local find_class, find_text, skip_run = scanning.find_class, scanning.find_text, scanning.skip_run
local max_steps = scanning.max_steps
local find, match, gmatch, gsub = string.find, string.match, string.gmatch, string.gsub
local sub, byte, concat = string.sub, string.byte, table.concat
local type, tonumber, tostring, unpack, ipairs = type, tonumber, tostring, unpack, ipairs

local PATTERN_BYTES = 256 -- the longest pattern for Lua's matcher, which needs stack for each item
local CACHED = 256 -- each cache of patterns is emptied when it has this many
local POSITION = -1 -- stored as the end of a position capture, `()`

-- The cost of Lua's matcher.

local short_bytes, short_size = {}, 0 -- by pattern: the longest text that Lua's matcher may get

-- Tells whether the text `s` is so short that Lua's own matcher may search it for the pattern `p`.
local function is_short(s, p)
  if #p > PATTERN_BYTES then
    return false
  end
  local max_bytes = short_bytes[p]
  if not max_bytes then
    -- Each repetition, %b or back reference may read the rest of the text again, and so may each
    -- starting position. The cost is the length of the text to the power of their number.
    local _, repeated = gsub(p, "[*+?%-]", "")
    local _, others = gsub(p, "%%[b%d]", "")
    max_bytes = max_steps(p) ^ (1 / (repeated + others + 1)) - 2
    if short_size == CACHED then
      short_bytes, short_size = {}, 0
    end
    short_bytes[p], short_size = max_bytes, short_size + 1
  end
  return #s <= max_bytes
end

-- The chain of functions. Each gets the text, a position and the captures. It matches its own item,
-- and then calls `rest`, the next function. It returns the position after the whole match, or nil.

local function last(_, at)
  return at
end

local function at_end(rest)
  return function(s, at, found)
    return at == #s + 1 and rest(s, at, found) or nil
  end
end

local function fixed(items, rest)
  local start = "^" .. items
  return function(s, at, found)
    local _, to = find(s, start, at)
    return to and rest(s, to + 1, found)
  end
end

local function greedy(item, min_count, rest)
  local run = "^" .. item .. "*"
  return function(s, at, found)
    for after = skip_run(s, run, at), at + min_count, -1 do
      local result = rest(s, after, found)
      if result then
        return result
      end
    end
  end
end

local function lazy(item, rest)
  local one = "^" .. item
  return function(s, at, found)
    while true do
      local result = rest(s, at, found)
      if result then
        return result
      elseif not find(s, one, at) then
        return nil
      end
      at = at + 1
    end
  end
end

-- Matches `.-` if the rest can only begin with a character of `class`, or at the end of the text.
-- It skips straight to those positions.
local function lazy_until(class, rest)
  return function(s, at, found)
    while true do
      at = find_class(s, class, at) or #s + 1
      local result = rest(s, at, found)
      if result or at > #s then
        return result
      end
      at = at + 1
    end
  end
end

local function optional(item, rest)
  local one = "^" .. item
  return function(s, at, found)
    return find(s, one, at) and rest(s, at + 1, found) or rest(s, at, found)
  end
end

local function opening(n, is_position, rest)
  return function(s, at, found)
    found[2 * n - 1], found[2 * n] = at, is_position and POSITION or nil
    return rest(s, at, found)
  end
end

local function closing(n, rest)
  return function(s, at, found)
    found[2 * n] = at - 1
    return rest(s, at, found)
  end
end

-- Matches a back reference such as %1. Capture n is the text from found[2n - 1] to found[2n].
local function same(n, rest)
  return function(s, at, found)
    if found[2 * n] == POSITION then
      return nil -- it has no text
    end
    local text = sub(s, found[2 * n - 1], found[2 * n])
    if sub(s, at, at + #text - 1) == text then
      return rest(s, at + #text, found)
    end
  end
end

local function broken(problem)
  return function()
    locations.complain(problem)
  end
end

-- Parsing a pattern. As in Lua, a malformed item is an error only when a search reaches it.

-- Characters are compared by their codes here and below: 37 is `%`, 91 `[`, 93 `]` and 94 `^`.
local function set_end(p, at)
  -- Returns where the set ends that begins at `at`, or nil. A bracket that comes first is a member.
  at = byte(p, at + 1) == 94 and at + 2 or at + 1
  repeat
    at = at + (byte(p, at) == 37 and 2 or 1)
  until byte(p, at) == 93 or at > #p
  return at <= #p and at or nil
end

local function single(p, at)
  -- Returns the item for one character, and the position after it.
  local first = sub(p, at, at)
  if first == "[" then
    local to = set_end(p, at)
    return to and sub(p, at, to), to and to + 1
  elseif first == "%" then
    return at < #p and sub(p, at, at + 1) or nil, at + 2
  elseif first == "." or find(first, "^%w") then
    return first, at + 1
  end
  return "%" .. first, at + 1
end

-- Returns the kind of the item at a position, its text or number, and the position after it. `open`
-- has the numbers of the captures that have begun, and `count` is how many there are.
local function item_at(p, at, open, count)
  local one, two = sub(p, at, at), sub(p, at, at + 1)
  if two == "()" then
    return "position", count + 1, at + 2
  elseif one == "(" then
    open[#open + 1] = count + 1
    return "opening", count + 1, at + 1
  elseif one == ")" then
    local n = table.remove(open)
    if n then
      return "closing", n, at + 1
    end
    return "broken", "invalid pattern capture"
  elseif one == "$" and at == #p then
    return "end", nil, at + 1
  elseif two == "%b" then
    if at + 3 > #p then
      return "broken", "unbalanced pattern"
    end
    return "fixed", sub(p, at, at + 3), at + 4
  elseif two == "%f" then
    local to = byte(p, at + 2) == 91 and set_end(p, at + 2)
    if to then
      return "fixed", sub(p, at, to), to + 1
    elseif byte(p, at + 2) ~= 91 then
      return "broken", "missing '[' after '%f' in pattern"
    end
    return "broken", "malformed pattern (missing ']')"
  elseif find(two, "^%%%d") then
    local n = byte(two, 2) - 48
    for _, unfinished in ipairs(open) do
      n = n == unfinished and 0 or n
    end
    if n == 0 or n > count then
      return "broken", "invalid capture index"
    end
    return "same", n, at + 2
  end
  local text, after = single(p, at)
  if not text then
    local problem = one == "%" and "ends with '%'" or "missing ']'"
    return "broken", "malformed pattern (" .. problem .. ")"
  elseif find(p, "^[*+?%-]", after) then
    return sub(p, after, after), text, after + 1
  end
  return "fixed", text, after
end

local function parsed(p, at)
  -- Returns the items, each with its kind and its text or number, and how many captures there are.
  local items, open, count = {}, {}, 0
  while at and at <= #p do
    local kind, value
    kind, value, at = item_at(p, at, open, count)
    items[#items + 1] = { kind, value }
    if kind == "position" or kind == "opening" then
      count = count + 1
    end
  end
  if #open > 0 then
    items[#items + 1] = { "broken", "unfinished capture" }
  end
  return items, count
end

local CAPTURING = { position = true, opening = true, closing = true }

-- Returns the character class that a match of the items from `n` on must begin with, unless it is
-- at the end of the text. Returns nil if there is no such class.
local function first_class(items, n)
  -- Look at only a few items, because this may be called for each item of a long pattern.
  for at = n, n + 3 do
    local item, following = items[at], items[at + 1]
    local kind = item and item[1]
    if kind == "+" or kind == "fixed" and not find(item[2], "^%%[bf]") then
      return item[2]
    elseif kind == "*" and following and following[1] == "end" then
      return item[2]
    elseif not CAPTURING[kind] then
      return nil
    end
  end
end

local function chain(items)
  local rest, n = last, #items
  while n > 0 do
    local kind, value = items[n][1], items[n][2]
    if kind == "fixed" then
      -- Neighbours are matched together.
      while n > 1 and items[n - 1][1] == "fixed" and #value < PATTERN_BYTES do
        n = n - 1
        value = items[n][2] .. value
      end
      rest = fixed(value, rest)
    elseif kind == "*" or kind == "+" then
      rest = greedy(value, kind == "+" and 1 or 0, rest)
    elseif kind == "-" then
      local class = value == "." and first_class(items, n + 1)
      rest = class and lazy_until(class, rest) or lazy(value, rest)
    elseif kind == "?" then
      rest = optional(value, rest)
    elseif kind == "position" or kind == "opening" then
      rest = opening(value, kind == "position", rest)
    elseif kind == "closing" then
      rest = closing(value, rest)
    elseif kind == "same" then
      rest = same(value, rest)
    elseif kind == "broken" then
      rest = broken(value)
    else
      rest = at_end(rest)
    end
    n = n - 1
  end
  return rest
end

local compiled, compiled_size = {}, 0

-- Returns the compiled form of a pattern. `has_anchor` is false for gmatch, where `^` is no anchor.
local function pattern(p, has_anchor)
  local key = (has_anchor and "^" or ".") .. p
  local result = compiled[key]
  if not result then
    p = sub(p, 1, (find(p, "\0", 1, true) or 0) - 1) -- for Lua 5.1, a pattern ends at its first zero byte
    local is_anchored = has_anchor and byte(p) == 94
    local items, count = parsed(p, is_anchored and 2 or 1)
    result = {
      match = chain(items),
      is_anchored = is_anchored,
      count = count,
      -- The character class that begins a match, to find the next start faster.
      first = not is_anchored and first_class(items, 1),
    }
    if #key <= PATTERN_BYTES then
      if compiled_size == CACHED then
        compiled, compiled_size = {}, 0
      end
      compiled[key], compiled_size = result, compiled_size + 1
    end
  end
  return result
end

-- Searching.

local function search(s, wanted, at)
  -- Returns the first and last position of a match, and its captures.
  local first, found = wanted.first, wanted.count > 0 and {}
  while at <= #s + 1 do
    if first then
      at = find_class(s, first, at) or #s + 1
    end
    local after = wanted.match(s, at, found)
    if after then
      return at, after - 1, found
    elseif wanted.is_anchored then
      return nil
    end
    at = at + 1
  end
end

local function capture(s, found, n)
  if found[2 * n] == POSITION then
    return found[2 * n - 1]
  end
  return sub(s, found[2 * n - 1], found[2 * n])
end

local function captures(s, wanted, from, to, found)
  -- The captures, or the whole match if there are none.
  if wanted.count == 0 then
    return sub(s, from, to)
  elseif wanted.count == 1 then
    return capture(s, found, 1)
  elseif wanted.count == 2 then
    return capture(s, found, 1), capture(s, found, 2)
  end
  local texts = {}
  for n = 1, wanted.count do
    texts[n] = capture(s, found, n)
  end
  return unpack(texts, 1, wanted.count)
end

local function check(s, p, name)
  -- Numbers are strings, too, as everywhere in Lua.
  if type(s) == "string" and type(p) == "string" then
    return s, p
  elseif type(s) ~= "string" and type(s) ~= "number" then
    locations.wrong_type(1, name, "string", s)
  elseif type(p) ~= "string" and type(p) ~= "number" then
    locations.wrong_type(2, name, "string", p)
  end
  return tostring(s), tostring(p)
end

local function start(s, init, name)
  if init == nil then
    return 1
  elseif type(init) == "number" and init >= 1 and init <= #s and init % 1 == 0 then
    return init
  end
  init = locations.integer(3, name, init)
  if init < 0 then
    init = #s + init + 1
  end
  return init < 1 and 1 or init > #s + 1 and #s + 1 or init
end

local library = {}

function library.find(s, p, init, is_plain)
  if type(s) == "string" and #s <= (short_bytes[p] or -1) and (not init or type(init) == "number") then
    return find(s, p, init, is_plain)
  end
  s, p = check(s, p, "find")
  if is_plain then
    return find_text(s, p, start(s, init, "find"))
  elseif is_short(s, p) then
    return find(s, p, start(s, init, "find"))
  elseif not find_class(p, "[%^$*+?.(%[%%%-]", 1) then
    return find_text(s, p, start(s, init, "find"))
  end
  local wanted = pattern(p, true)
  local from, to, found = search(s, wanted, start(s, init, "find"))
  if not from then
    return nil
  elseif wanted.count == 0 then
    return from, to
  end
  return from, to, captures(s, wanted, from, to, found)
end

function library.match(s, p, init)
  if type(s) == "string" and #s <= (short_bytes[p] or -1) then
    return match(s, p, init)
  end
  s, p = check(s, p, "match")
  if is_short(s, p) then
    return match(s, p, init)
  end
  local wanted = pattern(p, true)
  local from, to, found = search(s, wanted, start(s, init, "match"))
  if from then
    return captures(s, wanted, from, to, found)
  end
  return nil
end

function library.gmatch(s, p)
  s, p = check(s, p, "gmatch")
  if is_short(s, p) then
    return gmatch(s, p)
  end
  local wanted, at = pattern(p, false), 1
  return function()
    local from, to, found = search(s, wanted, at)
    if from then
      at = to >= from and to + 1 or from + 1
      return captures(s, wanted, from, to, found)
    end
    at = #s + 2
  end
end

local function filled(replacement, s, wanted, from, to, found)
  -- The replacement text, with its %0 to %9.
  local escape = find(replacement, "%", 1, true)
  if not escape then
    return replacement
  end
  local parts, at = {}, 1
  while escape do
    local text = escape < #replacement and sub(replacement, escape + 1, escape + 1) or "\0"
    local n = tonumber(text)
    if n == 0 or n == 1 and wanted.count == 0 then
      text = sub(s, from, to)
    elseif n and n > wanted.count then
      locations.complain("invalid capture index")
    elseif n then
      text = capture(s, found, n)
    end
    parts[#parts + 1] = sub(replacement, at, escape - 1) .. text
    at = escape + 2
    escape = find(replacement, "%", at, true)
  end
  return concat(parts) .. sub(replacement, at)
end

-- Returns the replacement in a form that Lua's own gsub can use without escaping the guard, or nil.
local function bounded(replacement, kind, s)
  if kind == "string" then
    return #s < max_steps(replacement) and replacement or nil
  elseif kind == "function" then
    return locations.guarded(replacement)
  elseif getmetatable(replacement) == nil then
    return replacement
  end
  return function(key) -- its __index can be a C function
    return replacement[key]
  end
end

function library.gsub(s, p, replacement, max_count)
  s, p = check(s, p, "gsub")
  local kind = type(replacement)
  if kind == "number" then
    replacement, kind = tostring(replacement), "string"
  elseif kind ~= "string" and kind ~= "table" and kind ~= "function" then
    locations.bad_argument(3, "gsub", "string/function/table expected")
  end
  local direct = is_short(s, p) and bounded(replacement, kind, s)
  if direct then
    return gsub(s, p, direct, max_count)
  end
  local wanted, parts, at, count = pattern(p, true), {}, 1, 0
  max_count = max_count == nil and #s + 1 or locations.int(4, "gsub", max_count)
  while count < max_count do
    local from, to, found = search(s, wanted, at)
    if not from then
      break
    end
    count = count + 1
    local text
    if kind == "string" then
      text = filled(replacement, s, wanted, from, to, found)
    elseif kind == "table" then
      text = replacement[(captures(s, wanted, from, to, found))]
    else
      text = replacement(captures(s, wanted, from, to, found))
    end
    if not text then
      text = sub(s, from, to)
    elseif type(text) ~= "string" and type(text) ~= "number" then
      locations.complain("invalid replacement value (a " .. type(text) .. ")")
    end
    -- After an empty match, the next character stays.
    local next_at = to >= from and to + 1 or from + 1
    parts[#parts + 1] = sub(s, at, from - 1)
    parts[#parts + 1] = text
    parts[#parts + 1] = to < from and sub(s, from, from) or nil
    at = next_at
    if wanted.is_anchored or at > #s + 1 then
      break
    end
  end
  parts[#parts + 1] = sub(s, at)
  return concat(parts), count
end

return library
