-- Registration of functions while a library is loaded (redis.register_function).
-- FLAGS is the set of valid flags. `scanning` searches strings in a way that time limits can stop.
local FLAGS, scanning = ...
local type, next, select, lower = type, next, select, string.lower
local tostring, concat, error = tostring, table.concat, error

local TEXT = { string = true, number = true }

-- Maps each function's name to {callback, description, flags}; nil unless a library is loading.
local registered

local function fail(text)
  error({ err = "ERR " .. text }, 0)
end

local function flags_of(value)
  if type(value) ~= "table" then
    fail("flags argument to redis.register_function must be a table representing function flags")
  end
  local flags = {}
  for n = 1, #value do
    flags[n] = TEXT[type(value[n])] and lower(value[n])
    if not FLAGS[flags[n]] then
      fail("unknown flag given")
    end
  end
  return flags
end

-- Reads the form with one table of named arguments, and returns its four values.
local function named(arguments)
  if type(arguments) ~= "table" then
    fail(
      "calling redis.register_function with a single argument is only applicable to Lua table "
        .. "(representing named arguments)."
    )
  end
  local name, callback, description, flags = nil, nil, nil, {}
  for key, value in next, arguments do
    if not TEXT[type(key)] then
      fail("named argument key given to redis.register_function is not a string")
    end
    key = lower(key)
    if (key == "function_name" or key == "description") and not TEXT[type(value)] then
      fail(key .. " argument given to redis.register_function must be a string")
    elseif key == "function_name" then
      name = value
    elseif key == "description" then
      description = value
    elseif key == "callback" then
      callback = value
      if type(value) ~= "function" then
        fail("callback argument given to redis.register_function must be a function")
      end
    elseif key == "flags" then
      flags = flags_of(value)
    else
      fail("unknown argument given to redis.register_function")
    end
  end
  if not name then
    fail("redis.register_function must get a function name argument")
  elseif not callback then
    fail("redis.register_function must get a callback argument")
  end
  return name, callback, description, flags
end

local function register(...)
  local name, callback, description, flags = ...
  if not registered then
    fail("redis.register_function can only be called on FUNCTION LOAD command")
  elseif select("#", ...) < 1 or select("#", ...) > 2 then
    fail("wrong number of arguments to redis.register_function")
  elseif select("#", ...) == 1 then
    name, callback, description, flags = named(name)
  elseif not TEXT[type(name)] then
    fail("first argument to redis.register_function must be a string")
  elseif type(callback) ~= "function" then
    fail("second argument to redis.register_function must be a function")
  end
  name = tostring(name)
  if name == "" or scanning.find_class(name, "[^%w_]", 1) then
    fail(
      "Library names can only contain letters, numbers, or underscores(_) and must be at least one "
        .. "character long"
    )
  elseif registered[name] then
    fail("Function already exists in the library")
  end
  registered[name] = { callback, description or false, flags or {} }
end

-- Called with true before a library is loaded, and with false afterwards. The second call returns
-- the functions that the library has registered.
local function collect(is_loading)
  local result = registered
  registered = is_loading and {} or nil
  return result
end

return register, collect
