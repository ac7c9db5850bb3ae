"""The deliberate differences in which Redis executes a command, and Evermind refuses it.

Each function gets a round, a key and a value, and returns the commands to choose from. A tuple is a
series of commands, of which the last is refused.
"""

from .differential_round import KEYS_PER_COMMAND_MAX

DAYS_367_S = 367 * 86_400


def stores_data(r, key, _value):
    # No key has this value or field, so no write is a renewal.
    value = "cached"
    seconds = r.long_time(1000)
    plain = [["SET", key, value], ["SET", key, value, "EX", seconds]]
    plain += [["SETEX", key, seconds, value], ["PSETEX", key, r.long_time(), value], ["MSET", key, value]]
    plain += [["GETSET", key, value], *([name, key, value, 1] for name in ("HSET", "HMSET", "HINCRBY"))]
    in_scripts = [["EVAL", "return redis.call(unpack(ARGV))", 0, *words] for words in plain]
    return [*plain, *in_scripts, *((["MULTI"], words, ["EXEC"]) for words in plain)]


def other_set_options(_r, key, value):
    return [["SET", key, value, *words] for words in (["IFNE", value], ["IFDEQ", "0" * 16], ["IFDNE", "0" * 16])]


def past_deadlines(_r, key, value):
    return [["SET", key, value, condition, name, 1] for condition in ("NX", "XX") for name in ("PXAT", "EXAT")]


def clock(_r, key, _value):
    in_scripts = after_a_write(key, "redis.call('time')", "redis.pcall('time')")
    return [["TIME"], (["MULTI"], ["DEL", key], ["TIME"], ["EXEC"]), *in_scripts]


def contradicting_conditions(_r, key, value):
    return [["SET", key, value, "IFEQ", value, *second] for second in (["NX"], ["XX"], ["IFEQ", "other"])]


def other_conditions(_r, key, value):
    return [["DELEX", key, "IFNE", value], *(["DELEX", key, name, "0" * 16] for name in ("IFDEQ", "IFDNE", "IF"))]


def other_commands(_r, key, value):
    on_key = [[name, key] for name in ("INCR", "KEYS", "PEXPIRETIME")]
    with_value = [[name, key, value] for name in ("APPEND", "LPUSH", "SADD")]
    on_server = [["FLUSHDB"], ["FLUSHALL"], ["DBSIZE"], ["SCRIPT", "FLUSH"], ["CLIENT", "LIST"], ["COMMAND", "COUNT"]]
    return [*on_key, *with_value, *on_server]


def invalid_keys(r, key, value):
    invalid = r.random.choice([b"\xff" + key.encode(), f"{key}\n", f"{key}\0", key.ljust(513, "k")])
    return [["SET", invalid, value, "NX"], ["GET", invalid], ["DEL", key, invalid], ["EXISTS", invalid, key]]


def long_values(_r, key, _value):
    long = b"v" * 1025
    sets = [["SET", key, long, "NX"], ["SET", key, long, "XX"]]
    return [*sets, ["SETNX", key, long], ["MSETNX", key, long]]


def too_many_keys(_r, key, _value):
    many = [key, *(f"many:{nth}" for nth in range(KEYS_PER_COMMAND_MAX))]
    in_script = ["EVAL", "return redis.call('del', unpack(KEYS))", len(many), *many]
    return [in_script, *([name, *many] for name in ("DEL", "UNLINK", "EXISTS"))]


def long_expiries(_r, key, value):
    sets = [["SET", key, value, condition, "EX", DAYS_367_S] for condition in ("NX", "XX")]
    return [*sets, ["EXPIRE", key, DAYS_367_S], ["PEXPIRE", key, DAYS_367_S * 1000]]


def after_a_write(key, *statements):
    """Returns scripts that change `key`, and then try to catch the refusal of a statement."""
    write = "redis.call('del', KEYS[1]) redis.call('set', KEYS[1], 'changed', 'nx')"
    return [["EVAL", f"{write} pcall(function() {statement} end) return 1", 1, key] for statement in statements]


def other_globals(_r, key, _value):
    names = ["cjson.encode", "string.format", "string.rep", "math.random", "table.remove", "redis.sha1hex"]
    return after_a_write(key, *(f"return {name}('1')" for name in [*names, "setmetatable", "loadstring", "next"]))


def patterns(_r, key, _value):
    return after_a_write(key, "return string.find('a-b', 'a-')", "return ('a'):find('^a')")


def integer_errors(_r, key, _value):
    return after_a_write(key, "return 1 % 0", "return ('abc'):sub(5 / 2)")


def other_commands_in_scripts(_r, key, _value):
    commands = ["'incr', KEYS[1]", "'lpush', 'list', 1", "'set', 'unread', 1"]
    return after_a_write(key, *(f"redis.{call}({words})" for words in commands for call in ("call", "pcall")))


def second_fields(_r, key, _value):
    first = "redis.call('del', KEYS[1]) redis.call('exists', KEYS[1]) redis.call('hset', KEYS[1], 'a', 1)"
    names = ["hset", "hmset", "hsetnx", "hincrby"]
    return after_a_write(key, *(f"{first} redis.pcall('{name}', KEYS[1], 'b', 1)" for name in names))


def maps(_r, key, _value):
    return after_a_write(key, "redis.call('del', KEYS[1]) redis.call('hset', KEYS[1], 'a', 1)")


def large_scripts(_r, key, _value):
    work = ["for _ = 1, 100000 do end", "local s = 'x' for _ = 1, 21 do s = s .. s end", "--[[" + "x" * 8192 + "]]"]
    replies = ["local s = 'x' for _ = 1, 14 do s = s .. s end return s", "return " + "{" * 10 + "}" * 10]
    return after_a_write(key, *work) + [["EVAL", f"redis.call('del', KEYS[1]) {reply}", 1, key] for reply in replies]


def other_queued_commands(_r, key, _value):
    others = [[["EVAL", "return 1", 0]], [["SELECT", 1]], [["PING"]], [["GET", key]] * 32]
    return [(["MULTI"], ["DEL", key], *commands, ["EXEC"]) for commands in others]


def other_channels(_r, _key, _value):
    return [["SUBSCRIBE", "released"], ["PSUBSCRIBE", "locks:*"]]


REFUSALS = {
    "a write without a condition to a key that was not read, and has another value or field": stores_data,
    "SET with an EXAT or PXAT in the past": past_deadlines,
    "TIME": clock,
    "SET with IFNE, IFDEQ or IFDNE": other_set_options,
    "SET with IFEQ and then another condition": contradicting_conditions,
    "DELEX with a condition other than IFEQ": other_conditions,
    "a command that no lock needs": other_commands,
    "a key that is longer than 512 bytes, is not UTF-8, or has a control character": invalid_keys,
    "a value of more than 1,024 bytes": long_values,
    "more than 128 keys in one command or script": too_many_keys,
    "an expiry of more than 366 days": long_expiries,
    "a script that uses another global": other_globals,
    "a pattern in string.find": patterns,
    "an error that only the integers of Lua 5.4 cause": integer_errors,
    "a script that calls another command": other_commands_in_scripts,
    "a second field of a hash": second_fields,
    "a new hash without an expiry": maps,
    "a script above a limit": large_scripts,
    "a subscription to a channel of neither Sentinel nor Redisson": other_channels,
    "a transaction with a command that is not on keys, or with more than 32": other_queued_commands,
}


def refusal(r):
    """Returns a command that only Evermind gets, and the reads that show it to have changed nothing."""
    name, choices = r.random.choice(list(REFUSALS.items()))
    key = r.key()
    # Evermind checks the limit of an expiry only if it would change a key.
    before = [r.command("SETNX", "SETNX", key, r.value(key))] * (choices is long_expiries)
    choice = r.random.choice(choices(r, key, r.value(key)))
    *setup, words = choice if isinstance(choice, tuple) else [choice]
    return [*before, r.command(name, *words, refusal=name, setup=setup), *r.reads([key], "after a refusal")]
