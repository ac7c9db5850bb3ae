-- Builds everything that a script can reach, and returns the function that runs a script.
--
-- No table that outlasts a call can be changed, and no function loops without running instructions
-- unless its work is bounded by the memory. An error from Rust is a refusal, and arrives as userdata.

local execute, refuse, WORDS_MAX = ...

local error, pcall, select, setmetatable, tostring, type = error, pcall, select, setmetatable, tostring, type
local find, format, sub = string.find, string.format, string.sub

-- Lua 5.1 has no integers, and the address of a table would help an exploit.
local function to_string(value)
  local kind = type(value)
  if kind == "number" then
    return format("%.14g", value)
  elseif kind == "table" or kind == "function" then
    return kind
  end
  return tostring(value)
end

local function deny_write()
  error("Attempt to modify a readonly table", 2)
end

local function read_only(prefix, members)
  local function missing(_, name)
    refuse("it uses " .. prefix .. sub(to_string(name), 1, 64) .. ", which scripts do not have here")
  end
  return setmetatable({}, { __index = setmetatable(members, { __index = missing }), __newindex = deny_write })
end

local function try_command(...)
  if select("#", ...) > WORDS_MAX then
    refuse("it calls a command with more than " .. WORDS_MAX .. " words")
  end
  return execute(...)
end

local function call_command(...)
  local reply = try_command(...)
  if type(reply) == "table" and reply.err then
    error(reply)
  end
  return reply
end

local function error_reply(text)
  if sub(text, 1, 1) == "-" then
    text = sub(text, 2)
  end
  return { err = find(text, " ", 1, true) and text or "ERR " .. text }
end

local function is_limit(failure)
  return type(failure) == "userdata" or failure == "not enough memory"
end

local function message_of(failure)
  return type(failure) == "table" and type(failure.err) == "string" and failure.err
end

local function unless_limit(ok, ...)
  if ok then
    return true, ...
  end
  local failure = ...
  if is_limit(failure) then
    error(failure, 0)
  end
  return false, message_of(failure) or failure
end

-- Lua's own moves the elements in C, and a sparse table can have a length of 2^60.
local function insert(list, ...)
  local length = #list
  if select("#", ...) == 1 then
    list[length + 1] = ...
    return
  end
  local position, value = ...
  for index = length, position, -1 do
    list[index + 1] = list[index]
  end
  list[position] = value
end

-- Lua's own `max` and `min` compare any number of long strings in C. Lua 5.1 takes only numbers.
local function of_numbers(choose)
  return function(first, ...)
    local best, others = first * 1, { ... }
    for index = 1, select("#", ...) do
      best = choose(best, others[index] * 1)
    end
    return best
  end
end

local redis = read_only("redis.", {
  call = call_command,
  pcall = try_command,
  error_reply = error_reply,
  status_reply = function(text) return { ok = text } end,
  replicate_commands = function() return true end,
  log = function() end,
  LOG_DEBUG = 0,
  LOG_VERBOSE = 1,
  LOG_NOTICE = 2,
  LOG_WARNING = 3,
})

local strings = read_only("string.", { len = string.len, lower = string.lower, sub = sub, upper = string.upper })
getmetatable("").__index = strings

local globals = read_only("", {
  redis = redis,
  server = redis,
  assert = assert,
  error = error,
  ipairs = ipairs,
  pairs = pairs,
  pcall = function(...) return unless_limit(pcall(...)) end,
  select = select,
  tonumber = tonumber,
  tostring = to_string,
  type = type,
  unpack = table.unpack,
  math = read_only("math.", {
    abs = math.abs,
    ceil = math.ceil,
    floor = math.floor,
    max = of_numbers(math.max),
    min = of_numbers(math.min),
  }),
  string = strings,
  table = read_only("table.", {
    concat = table.concat,
    getn = function(list) return #list end,
    insert = insert,
    unpack = table.unpack,
  }),
})

-- No script can reach the real globals. If one ever does, they are empty.
local real_globals = _G
for name in pairs(real_globals) do
  real_globals[name] = nil
end

-- Returns true and the script's result, or false and an error reply.
return function(script, keys, args)
  local ok, result = pcall(script, globals, keys, args)
  if ok then
    return true, result
  elseif is_limit(result) then
    error(result, 0)
  end
  return false, sub(message_of(result) or "ERR " .. to_string(result), 1, 512)
end
