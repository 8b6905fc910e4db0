-- Linear searches in strings of any size.
--
-- The guard, the hook that enforces a script's limits, does not run inside Lua's matcher. So no
-- single search may take long. A long string is therefore searched in windows, which are copies of
-- its parts. They double in size, so a near result copies little. patterns.lua and cjson.lua use
-- these functions.
local STEPS = ... -- the most steps that Lua's matcher may take in one call
local find, sub, floor, min = string.find, string.sub, math.floor, math.min

local FIRST_WINDOW_BYTES = 64
local HEAD_BYTES = 256 -- a search looks for this much of a text, and then compares the rest

-- Returns how many steps a pattern may take in one call. Each can read the whole pattern.
local function max_steps(p)
  return #p <= 32 and STEPS or STEPS * 32 / #p
end

-- Most results are near, and the next search begins there. So searches share their first window.
-- `window` is a copy of the string `subject` from position `base + 1` on.
local NEAR_BYTES = floor(STEPS / 200) + 1 -- the window reaches this far beyond a search's start
local subject, base, window

local function move_window(s, at)
  subject, base, window = s, at - 1, sub(s, at, at + 2 * NEAR_BYTES)
end

-- Drops the window, so that its string can be collected.
local function forget()
  subject, window = nil, nil
end

-- Returns the first position from `at` on where `p` matches, or nil. `p` is a character class,
-- or else a plain text.
local function search(s, p, at, is_plain)
  if (#s - at + 2) * #p < STEPS then
    return (find(s, p, at, is_plain))
  elseif #p <= HEAD_BYTES then
    if s ~= subject or at <= base or at > base + NEAR_BYTES then
      move_window(s, at)
    end
    local offset = find(window, p, at - base, is_plain)
    if offset then
      return base + offset
    end
  end
  local size, max_bytes = FIRST_WINDOW_BYTES, max_steps(p)
  while at <= #s do
    size = min(2 * size, floor(max_bytes) + 1)
    -- For a plain text the windows overlap, so that a match across their border is found.
    local offset = find(sub(s, at, at + size + (is_plain and #p or 1) - 2), p, 1, is_plain)
    if offset then
      return at + offset - 1
    end
    at = at + size
  end
  return nil
end

-- Returns the first and the last position of a text, or nil.
local function find_text(s, text, at)
  local head = sub(text, 1, HEAD_BYTES)
  at = text == "" and at or search(s, head, at, true)
  while at and #text > #head and sub(s, at, at + #text - 1) ~= text do
    at = search(s, head, at + 1, true)
  end
  if at then
    return at, at + #text - 1
  end
  return nil
end

-- Returns the position after a run of characters. `run` has the form "^class*".
local function skip_run(s, run, at)
  if (#s - at + 2) * #run < STEPS then
    local _, to = find(s, run, at)
    return to + 1
  elseif #run <= HEAD_BYTES then
    if s ~= subject or at <= base or at > base + NEAR_BYTES then
      move_window(s, at)
    end
    local _, to = find(window, run, at - base)
    at = base + to + 1
    if to < #window then
      return at
    end
  end
  local size, max_bytes = FIRST_WINDOW_BYTES, max_steps(run)
  repeat
    size = min(2 * size, floor(max_bytes) + 1)
    local _, count = find(sub(s, at, at + size - 1), run)
    at = at + count
  until count < size
  return at
end

return {
  max_steps = max_steps,
  find_class = search,
  find_text = find_text,
  skip_run = skip_run,
  forget = forget,
}
