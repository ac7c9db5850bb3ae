"""Fixed scripts for the corners of Lua and of its replies, in which other servers have differed from Redis."""

from .resp import Reply

ERROR = Reply("-", b"ERR")

# Each script gets one free key, and the argument 30000. Both servers must answer alike.
ALIKE = [
    # Numbers as replies.
    "return {42.9, -42.9, 0.5, 3.0, 2^53, tonumber('34343.25'), 1e15}",
    "return {tostring(10 / 2), tostring(1e15), tostring(1e100), tostring(0.1 + 0.2), tostring(100000000000000)}",
    "return {tostring(1 / 0), tostring(-1 / 0), tostring(true), tostring(nil), tostring('1.0')}",
    "return {tonumber('ff', 16), tonumber('0x1F'), tonumber('1e3'), tonumber('') or 'no', tonumber(nil) or 'no'}",
    "return {math.floor('7.5'), math.max('1', 2), math.abs('-3'), math.floor(2^60), '10' + 5, -7 % 3, 5.5 % 2}",
    "return {string.sub('abcdef', 4 / 2, '4'), table.concat({2, 0.5, 'a'}, ' '), math.min(ARGV[1], 1000)}",
    "local sum = 0 for i = '1', ARGV[1] / 10000 do sum = sum + i end return sum",
    "return {tonumber('7.5', 10), tonumber(7, 10), tonumber(11, 2), tonumber('z', 36), tonumber('2', 2) or 'no'}",
    # Numbers as text.
    "return {4 / 2 .. '', 1 .. 2, 'a' .. 2^53 .. 'b' .. 100000000000000, 'a' .. (1 .. 6 / 2) .. -0.5}",
    "return {table.concat({4 / 2, 1e15}, 6 / 2), string.len(4 / 2), string.sub(40 / 2, -1), string.upper(1e15)}",
    "return {'a..b', 'a\\'..b', [=[a]]..b]=], --[[ ' ]] 4 / 2 .. '', -- '\n 6 / 2 .. ''}",
    "return {{('a.b'):find('.', 1, true)}, {('abab'):find('b', -1)}, {('a'):find('', 5)}, {string.find(12, 4 / 2)}}",
    # Numbers as arguments.
    *(
        f"redis.call('set', KEYS[1], {number}, 'nx', 'px', 30000) return redis.call('get', KEYS[1])"
        for number in ["1e8", "10 / 2", "0.005", "1 / 3", "2^53", "1e18", "-0.5", "'9007199254740993'"]
    ),
    "return redis.call('set', KEYS[1], 'v', 'nx', 'px', ARGV[1] / 2)",
    "return redis.call('set', KEYS[1], 'v', 'nx', 'px', ARGV[1] / 7)",
    "return redis.call('set', KEYS[1], 'v', 'nx', 'ex', math.ceil(ARGV[1] / 7))",
    "redis.call('exists', KEYS[1]) redis.call('hset', KEYS[1], 'f', 1.0) redis.call('expire', KEYS[1], 600)"
    " return redis.call('hincrby', KEYS[1], 'f', -1)",
    "redis.call('exists', KEYS[1]) redis.call('hset', KEYS[1], 'f', '9223372036854775807')"
    " redis.call('expire', KEYS[1], 600) return redis.pcall('hincrby', KEYS[1], 'f', 1)",
    # Replies in Lua.
    "return {type(redis.call('get', KEYS[1])), type(redis.call('hget', KEYS[1], 'f')), redis.call('pttl', KEYS[1])}",
    "local reply = redis.call('set', KEYS[1], 'v', 'nx', 'px', 30000) return {type(reply), reply.ok, reply}",
    "redis.call('set', KEYS[1], 'v', 'nx', 'px', 30000) return redis.call('pttl', KEYS[1]) > 29000",
    "redis.call('set', KEYS[1], 'v', 'nx', 'px', 30000) return type(redis.pcall('get', KEYS[1]).err)",
    "return redis.pcall('pexpire', KEYS[1], 'soon').err",
    "return {pcall(redis.call, 'pexpire', KEYS[1], 'soon')}",
    "return {pcall(error, {err = 'MINE boom'})}",
    "return {pcall(error, 'boom', 0)}",
    # Lua values as replies.
    *(f"return {value}" for value in ["", "nil", "true", "false", "1, 2", "{}", "{1, nil, 3}", "{1, false, true}"]),
    *(f"return {value}" for value in ["{a = 1}", "{ok = 1}", "{1, ok = 'A'}", "{ok = 'A', err = 'MINE b'}", "type"]),
    "return {redis.status_reply('A\\r\\n+B'), redis.error_reply('MINE a\\r\\n+B'), 'a\\0\\255\\r\\n'}",
    "return {redis.error_reply('boom'), redis.error_reply('-MINE boom'), {err = 'boom'}, {{{'deep'}}}}",
    # Errors.
    *(f"return redis.{call}({words})" for call in ("call", "pcall") for words in ["", "'get'", "'get', nil"]),
    *(f"redis.call('set', KEYS[1], {value}, 'nx') return 1" for value in ["true", "{}", "KEYS[2]"]),
    *(f"error({value})" for value in ["", "'boom'", "7", "{}", "{err = 'MINE boom'}"]),
    *("return (", "leak = 1", "return leak", "function leak() end", "redis.call = nil", "\x1bLua"),
    # Syntax and built-ins.
    *("", "-- only a comment", "return 1 -- no line break", "return 'a' -- ключ\r\n", "return [==[a]]b]==]"),
    "return {unpack({1, 2, 3}, 2)}",
    "return {select(-1, 1, 2), select('#'), table.getn({1, 2}), #KEYS, #ARGV, type(ARGV[1])}",
    "local list = {1, 3} table.insert(list, 2, 2) return {table.concat(list, '-'), ('aB'):upper(), ('abc'):len()}",
    "local first = table.concat(ARGV) ARGV[1] = 'changed' KEYS[2] = 'added' return {first, ARGV, #KEYS}",
    "redis.log(redis.LOG_DEBUG, 'a') return redis.replicate_commands()",
]

# For each deliberate difference: a script, and the replies of Redis and of Evermind.
DIFFERENT = {
    "a command gets a float without an exponent": (
        "redis.call('set', 'float', 1e-7, 'nx') return redis.call('get', 'float')",
        Reply("$", b"1e-7"),
        Reply("$", b"0.0000001"),
    ),
    "integers wrap around at 64 bits": ("return 9223372036854775807 + 1 > 0", Reply(":", 1), Reply("$", None)),
    "scripts have the syntax of Lua 5.4": ("return 7 // 2", ERROR, Reply(":", 3)),
    "a function has no table arg": ("local function f(...) return arg[1] end return f(1)", Reply(":", 1), ERROR),
    "a script has no #! line": ("#!lua\nreturn 1", Reply(":", 1), ERROR),
    "pcall does not catch a refusal": ("pcall(function() return os.exit() end) return 1", Reply(":", 1), ERROR),
}
