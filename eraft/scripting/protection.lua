-- Read-only tables for scripts. Each is an empty table whose metatable shows the actual values.
local locations = ...
local type, setmetatable, getmetatable, error = type, setmetatable, getmetatable, error

local PROBLEM = "Attempt to modify a readonly table"
local PROTECTED = {} -- getmetatable returns this for each read-only table; it is read-only itself

local function refuse()
  locations.complain(PROBLEM)
end

-- Returns the metatable with which an empty table shows these values.
local function showing(values)
  return { __index = values, __newindex = refuse, __metatable = PROTECTED }
end

setmetatable(PROTECTED, showing())

local function read_only(values)
  return setmetatable({}, showing(values))
end

-- Raises an error for a read-only table. Functions that bypass metatables, as rawset, call this.
local function check(value)
  if type(value) == "table" and getmetatable(value) == PROTECTED then
    error(PROBLEM, 0)
  end
end

return { showing = showing, read_only = read_only, check = check }
