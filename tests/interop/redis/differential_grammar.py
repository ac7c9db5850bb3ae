"""Generates Lua scripts that must behave alike in Evermind and in Redis.

A script gets at least one key, two values, a small integer and a time in ms. The grammar stays clear of the
documented differences: it reads a key before overwriting it, gives a hash one field, and lets no error
end a script after a write.
"""

import re

from .differential_round import DATABASES, STEP_MS

SOURCE_BYTES_MAX = 8_192
PRELUDE = f"""\
local function text(value) return type(value) == 'string' and string.sub(value, 1, 40) or type(value) end
local function read(key) redis.call('exists', key) return key end
local function steps(ms) return ms < 0 and ms or math.floor(ms / {STEP_MS} + 0.5) end
local notes, n, s, key = {{}}, tonumber(ARGV[3]), text(ARGV[1]), KEYS[1]
local function note(value)
  if #notes < 40 then table.insert(notes, type(value) == 'string' and text(value) or value or false) end
end
"""
# A `<` compares strings in the locale of Redis, so the grammar applies it only to numbers.
COMPARISONS = ["<", "<=", "==", "~=", ">", ">="]
FLOATS = ["0.5", "-2.5", "3.0", "0.1", "1e3", "1e15", "2^53", "1/3", "1e-7", "123456789.125", "99999999999999.9"]
NUMERALS = ["'7'", "' 7 '", "'0x10'", "'1e2'", "'7.0'", "'7.5'", "'-3'", "''", "'seven'", "'7 7'"]


class Grammar:
    """Each method returns source text. A choice is a template, whose `<name>`s call the method `name`."""

    def __init__(self, r):
        self._random = r.random
        self._depth = 0
        self._may_write = False
        self._may_raise = True

    def script(self):
        reads = self.block()
        self._may_write = self._random.random() < 0.8
        self._may_raise = not self._may_write
        source = f"{PRELUDE}{reads}\n{self.block()}\n{self.block()}\nreturn {self.result()}"
        return source if len(source) <= SOURCE_BYTES_MAX else f"{PRELUDE}return notes"

    def _pick(self, simple, nested=()):
        """Expands one template. The chance of a nested one falls with the depth."""
        is_nested = nested and self._random.random() < 0.8 - 0.15 * self._depth
        template = self._random.choice(nested if is_nested else simple)
        self._depth += 1
        source = re.sub(r"<(\w+)>", lambda name: getattr(self, name[1])(), template)
        self._depth -= 1
        return source

    def block(self):
        return "\n".join(self.statement() for _ in range(self._random.randint(1, 3)))

    def statement(self):
        simple = ["note(<anything>)", "note(<reading>)", "n = <integer> % 100", "s = text(<string>)", "key = <any_key>"]
        simple += ["note(<writing>)", "note(<writing>)", "<overwriting>", "<hash_writing>"] * self._may_write
        simple += ["if <condition> and n % 3 == 0 then <raising> end"] * self._may_raise
        nested = [
            "if <condition> then <block> end",
            "if <condition> then <block> elseif <condition> then <block> else <block> end",
            "for i = 1, n % 3 do n = n + i; <block> end",
            "for i = 2, 1, -1 do if <condition> then break end <block> end",
            "for _, each in ipairs(KEYS) do key = each; <statement> end",
            "for _, value in pairs({<string>, <integer>}) do note(value) end",
            "do local i = 0 while i < 2 do i = i + 1; <statement> end end",
            "do local i = 0 repeat i = i + 1; <statement> until i > 1 or <condition> end",
            "do local function f(...) note(select('#', ...)); <block> return ... end"
            " note(type((f(<anything>, nil)))) end",
            "do local n, s = <integer> % 100, text(<string>); <block> end",
            "do local ok, problem = pcall(function() <protected> end) note(ok) note(type(problem)) end",
            "redis.call('select', <database>); <block>",
            "if <condition> then return <result> end",
        ]
        return self._pick(simple, nested)

    def protected(self):
        may_raise, self._may_raise = self._may_raise, True
        source = self.block()
        self._may_raise = may_raise
        return source

    def raising(self):
        errors = ["error('boom')", "error({err = 'MINE boom'})", "error(redis.error_reply('MINE boom'))"]
        errors += ["assert(false, 'boom')", "assert(nil)", "n = n + {}", "s = s .. nil", "note(KEYS[99].field)"]
        return self._pick([*errors, "redis.call('get')", "redis.call('get', {})", "redis.call('pexpire', key, 'x')"])

    def call(self):
        """Returns the function that calls a command which can fail, such as `GET` on a hash."""
        return self._pick(["redis.pcall", *["redis.call"] * self._may_raise])

    def reading(self):
        on_strings = ["<call>('get', <key>)", "<call>('GETRANGE', <key>, <integer>, <integer>)"]
        on_hashes = ["<call>('hget', <key>, <field>)", "<call>('hexists', <key>, <field>)"]
        on_strings += ["<call>('strlen', <key>)", "<call>('getex', <key>)", "redis.call('type', <key>)"]
        on_hashes += [f"<call>('{name}', <key>)" for name in ("hlen", "hkeys", "hvals", "hgetall")]
        on_hashes += ["<call>('hmget', <key>, <field>, <field>)"]
        times = ["steps(redis.call('pttl', <key>))", "steps(redis.call('ttl', <key>) * 1000)"]
        return self._pick([*on_strings * 2, *on_hashes, *times, "redis.call('exists', unpack(KEYS))"])

    def writing(self):
        return self._pick(
            [
                "redis.call('set', <key>, <value>, 'nx', <expiry>)",
                "redis.call('SET', <key>, <value>, <expiry>, 'NX')",
                "redis.call('set', <key>, <value>, 'xx', <lease>)",
                "<call>('set', <key>, <value>, 'ifeq', <value>, <lease>)",
                "<call>('set', <key>, <value>, 'nx', 'get', <expiry>)",
                "<call>('getex', <key>, <expiry>)",
                "<call>('getdel', <key>)",
                "<call>('hdel', <key>, <field>)",
                "redis.call('pexpire', <key>, <time>, 'nx')",
                "redis.call('pexpire', <key>, <time>, 'xx')",
                "redis.call('setnx', <key>, <value>)",
                "redis.call('msetnx', <key>, <value>, <key>, <value>)",
                "<call>('delex', <key>, 'ifeq', <value>)",
                "redis.call('del', <key>)",
                "redis.call('unlink', unpack(KEYS))",
                "redis.call('pexpire', <key>, <time>)",
                "redis.call('expire', <key>, <time> / 1000)",
                "redis.call('pexpire', <key>, -n * n - 1)",
                "(type(redis.pcall('get', key)) == 'table' and 0 or redis.call('persist', key))",
            ]
        )

    def overwriting(self):
        return self._pick(
            [
                "note(redis.call('set', read(<key>), <value>))",
                "note(redis.call('set', read(<key>), <value>, <lease>))",
                "note(<call>('getset', read(<key>), <value>))",
                "note(redis.call('psetex', read(<key>), <time>, <value>))",
                "note(redis.call('setex', read(<key>), <time> / 1000, <value>))",
                "note(redis.call('mset', read(<key>), <value>, read(<key>), <value>))",
                "do local ms = redis.call('pttl', key)"
                " if ms > 0 and ms < 1e9 then note(redis.call('pexpire', key, ms + <time>)) end end",
            ]
        )

    def hash_writing(self):
        sets = [f"'{name}', key, f, <string>" for name in ("hset", "hmset", "hsetnx")]
        write = self._pick([*sets, "'hset', key, f, n", "'hincrby', key, f, <integer>"])
        # A new hash needs an expiry.
        expire = f"redis.call('pexpire', key, {self.time()})"
        # A string key passes this test too, and the write then fails.
        test = "redis.call('exists', key) == 0 or redis.pcall('hexists', key, f) ~= 0"
        return f"do local f = {self.field()} if {test} then note({self.call()}({write})) {expire} end end"

    def key(self):
        return self._pick(["key", "key", "<any_key>"])

    def any_key(self):
        return self._pick(["KEYS[1]", "KEYS[#KEYS]", "KEYS[n % #KEYS + 1]"])

    def database(self):
        return self._pick([str(database) for database in DATABASES])

    def field(self):
        return self._pick(["'owner'", "'owner'", "'owner'", "''", "7"])

    def value(self):
        return self._pick(["ARGV[1]", "ARGV[1]", "ARGV[2]", "ARGV[2]", "<string>", "(<integer> / 4)"])

    def time(self):
        return self._pick(["ARGV[4]", "tonumber(ARGV[4])", "(ARGV[4] * 2)", "(ARGV[4] + 0.0)", "3.6e7"])

    def expiry(self):
        return self._pick(["'px', <time>", "'EX', <time> / 1000"])

    def lease(self):
        return self._pick(["<expiry>", "<expiry>", "'keepttl'"])

    def integer(self):
        """Returns an expression that Lua 5.4 types as an integer, and that is never -0 in Lua 5.1."""
        simple = ["n", "0", "1", "2", "7", "(-1)", "(-12)", "#KEYS", "#s", "tonumber(ARGV[3])", "table.getn(ARGV)"]
        nested = ["(<integer> + <integer>)", "(<integer> - <integer>)", "(<integer> * <integer> % 1000 + 1)"]
        nested += ["(<integer> % 5)", "(<integer> % -3)", "math.abs(<integer>)", "string.len(<string>)"]
        nested += ["math.max(<integer>, <integer>)", "math.min(<integer>, <integer>, 3)", "redis.call('exists', <key>)"]
        nested += ["(string.find(<string>, <string>, <integer>, true) or 0)"]
        nested += ["math.floor(<integer> / 4)", "(math.ceil(<integer> / 4) + 1)"]
        return self._pick(simple, nested)

    def number(self):
        nested = ["(<integer> / 4)", "(<integer> / 3)", "(<integer> * 0.1)", "((<integer>) ^ 2)"]
        nested += ["(<float> + <number>)", "math.abs(<number>)", "math.max(<number>, <number>)"]
        return self._pick(["<integer>", "<float>"], nested)

    def float(self):
        return f"({self._pick(FLOATS)})"

    def numeral(self):
        return self._pick(NUMERALS)

    def string(self):
        simple = ["s", "text(ARGV[1])", "text(ARGV[2])", "''", "'OK'", '"a\\0\\r\\n\\255"', "[[two words]]"]
        nested = ["text(<string> .. <string>)", "text(<string> .. <number>)", "text(<reading>)", "type(<anything>)"]
        nested += ["tostring(<number>)", "tostring(<condition>)", "tostring(nil)", "tostring(tonumber(<numeral>))"]
        nested += ["string.upper(<string>)", "(<string>):lower()", "string.sub(<string>, <integer>, <integer>)"]
        nested += ["(<string>):sub(<integer>)", "text(table.concat({<string>, <number>}, ', '))"]
        return self._pick(simple, nested)

    def condition(self):
        simple = ["(<call>('get', <key>) == <value>)", "(redis.call('exists', <key>) == 0)", "(n % 2 == 0)"]
        nested = [f"(<number> {operator} <number>)" for operator in COMPARISONS]
        nested += ["(<string> == <string>)", "(<reading> ~= false)", "(not <anything>)"]
        return self._pick(simple, [*nested, "(<condition> and <condition>)", "(<condition> or <condition>)"])

    def anything(self):
        simple = ["<integer>", "<number>", "<string>", "<condition>", "<reading>", "nil", "tonumber(<numeral>)"]
        return self._pick(simple, ["(<anything> or <anything>)", "(<condition> and <anything> or <anything>)"])

    def result(self):
        replies = ["redis.status_reply('FINE')", "redis.error_reply('MINE no')", "{ok = 'FINE'}", "{err = 'MINE no'}"]
        simple = ["notes", "notes", "{n, s, notes}", "<anything>", "{<anything>, {<anything>, {}}, <anything>}"]
        return self._pick(simple * 3 + replies + [f"{{{reply}, notes}}" for reply in replies])
