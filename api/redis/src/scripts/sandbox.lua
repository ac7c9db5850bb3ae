-- Builds everything that a script can reach, and returns the function that runs a script.
--
-- No table that outlasts a call can be changed, and no function loops without running instructions
-- unless its work is bounded by the memory. No such loop makes garbage either: at the memory limit, each
-- allocation would run a full collection. An error from Rust is a refusal, and arrives as userdata.

local execute, refuse, WORDS_MAX = ...

local error, pcall, select, setmetatable, tostring, type = error, pcall, select, setmetatable, tostring, type
local find, format, sub = string.find, string.format, string.sub
local concat, next, sort, tonumber = table.concat, next, table.sort, tonumber

-- A search takes the product of both lengths. This is four times the longest value of a lock.
local SEARCHED_BYTES_MAX = 4096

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

-- With `library`, a name that Redis does not have either is nil, as in `reply.err` for a string.
local function read_only(prefix, members, library)
  local function missing(_, name)
    if not library or library[name] then
      refuse("it uses " .. prefix .. sub(to_string(name), 1, 64) .. ", which scripts do not have here")
    end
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

-- Raises an error again if Redis would not have had it, so that no script can catch it.
local function raise_refusal(failure)
  if type(failure) == "userdata" or failure == "not enough memory" then
    error(failure, 0)
  end
  local message = type(failure) == "string" and sub(failure, 1, 256) or ""
  if find(message, "attempt to perform 'n", 1, true) or find(message, "no integer representation", 1, true) then
    refuse("it depends on the numbers of Lua 5.1: " .. message)
  end
end

local function message_of(failure)
  return type(failure) == "table" and type(failure.err) == "string" and failure.err
end

local function unless_refused(ok, ...)
  if ok then
    return true, ...
  end
  local failure = ...
  raise_refusal(failure)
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

local function as_text(value)
  return type(value) == "number" and format("%.14g", value) or value
end

-- Wraps a function whose first argument is a string, or a number that stands for one.
local function of_text(apply)
  return function(text, ...) return apply(as_text(text), ...) end
end

-- Lua evaluates `a .. _CONCAT .. b` from the right, and runs no other code in between: see concat.rs.
local concat_operator, right_operand
concat_operator = setmetatable({}, {
  __newindex = deny_write,
  __concat = function(left, right)
    local is_right, value = left == concat_operator, left
    if is_right then
      value = right
    end
    local kind = type(value)
    if kind == "number" then
      value = format("%.14g", value)
    elseif kind ~= "string" then
      error("attempt to concatenate a " .. kind .. " value", 2)
    end
    if is_right then
      right_operand = value
      return left
    end
    return value .. right_operand
  end,
})

-- Lua's own makes a new string for each number, in C.
local function concat_list(list, separator, first, last)
  if type(list) ~= "table" then
    return concat(list)
  end
  first, last = (first or 1) + 0, (last or #list) + 0
  local parts = {}
  for index = first, last do
    parts[index] = as_text(list[index])
    if not parts[index] then
      break
    end
  end
  return concat(parts, as_text(separator), first, last)
end

-- In Lua 5.1, the base 10 is the same as none, and any base accepts a number.
local function to_number(...)
  local value, base = ...
  if base == nil then
    return tonumber(...)
  elseif tonumber(base) == 10 then
    return tonumber(value)
  end
  return tonumber(as_text(value), base)
end

local function precedes(a, b)
  if type(a) == type(b) then
    return a < b
  end
  return type(a) == "number"
end

-- Lua 5.4 seeds its hashes in each interpreter, so two runs could build different names for one lock.
local function sorted_pairs(map)
  local keys, count, is_list = {}, 0, true
  for key in next, map do
    count = count + 1
    keys[count] = key
    if key ~= count then
      is_list = false
      if type(key) ~= "string" and type(key) ~= "number" then
        refuse("it calls pairs on a table with a " .. type(key) .. " as a key")
      end
    end
  end
  if not is_list then
    sort(keys, precedes)
  end
  local index = 0
  return function()
    repeat
      index = index + 1
    until index > count or map[keys[index]] ~= nil
    return keys[index], keys[index] and map[keys[index]]
  end
end

-- A pattern can take exponential time.
local function find_plain(text, part, first, is_plain)
  part = as_text(part)
  if #text > SEARCHED_BYTES_MAX or #part > SEARCHED_BYTES_MAX then
    refuse("it calls string.find with more than " .. SEARCHED_BYTES_MAX .. " bytes")
  elseif not is_plain and find(part, "[%^$*+?.(%[%%%-]") then
    refuse("it uses a pattern in string.find, which scripts do not have here")
  end
  if first and first + 0 > #text then
    first = #text + 1
  end
  return find(text, part, first, true)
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

local strings = read_only("string.", {
  find = of_text(find_plain),
  len = of_text(string.len),
  lower = of_text(string.lower),
  sub = of_text(sub),
  upper = of_text(string.upper),
}, string)
getmetatable("").__index = strings

local globals = read_only("", {
  redis = redis,
  server = redis,
  assert = assert,
  error = error,
  ipairs = ipairs,
  pairs = sorted_pairs,
  pcall = function(...) return unless_refused(pcall(...)) end,
  select = select,
  tonumber = to_number,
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
    concat = concat_list,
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
  local ok, result = pcall(script, globals, keys, args, concat_operator)
  right_operand = nil
  if ok then
    return true, result
  end
  raise_refusal(result)
  return false, sub(message_of(result) or "ERR " .. to_string(result), 1, 512)
end
