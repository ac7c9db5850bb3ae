"""The deliberate differences in which Redis executes a command, and Evermind refuses it.

Each function gets a round, a key, a value and a library's script, and returns the commands to choose from.
"""

from .differential_round import KEYS_PER_COMMAND_MAX
from .differential_scripts import arguments

DAYS_367_S = 367 * 86_400


def stores_data(r, key, value, _):
    seconds = r.long_time(1000)
    plain = [["SET", key, value], ["SET", key, value, "EX", seconds]]
    return [*plain, ["SETEX", key, seconds, value], ["PSETEX", key, r.long_time(), value]]


def other_set_options(_r, key, value, _):
    options = [["NX", "GET"], ["XX", "KEEPTTL"], ["NX", "EXAT", 2**32], ["NX", "PXAT", 2**42], ["IFNE", value]]
    return [["SET", key, value, *words] for words in [*options, ["IFDEQ", "0" * 16], ["IFDNE", "0" * 16]]]


def contradicting_conditions(_r, key, value, _):
    return [["SET", key, value, "IFEQ", value, *second] for second in (["NX"], ["XX"], ["IFEQ", "other"])]


def other_conditions(r, key, value, _):
    deletes = [["DELEX", key, "IFNE", value], *(["DELEX", key, name, "0" * 16] for name in ("IFDEQ", "IFDNE", "IF"))]
    options = ["NX", "XX", "GT", "LT"]
    return deletes + [[name, key, r.long_time(), option] for name in ("EXPIRE", "PEXPIRE") for option in options]


def other_commands(_r, key, value, _):
    on_key = [[name, key] for name in ("INCR", "GETDEL", "PERSIST", "TYPE", "MGET", "KEYS", "STRLEN", "WATCH")]
    with_value = [[name, key, value] for name in ("APPEND", "GETSET", "MSETNX", "LPUSH", "SADD", "PUBLISH")]
    on_server = [["FLUSHDB"], ["FLUSHALL"], ["DBSIZE"], ["SCRIPT", "FLUSH"], ["CLIENT", "LIST"], ["COMMAND", "COUNT"]]
    return [*on_key, *with_value, *on_server, ["HSET", key, "field", value], ["PEXPIREAT", key, 1]]


def invalid_keys(r, key, value, _):
    invalid = r.random.choice([b"\xff" + key.encode(), f"{key}\n", f"{key}\0", key.ljust(513, "k")])
    return [["SET", invalid, value, "NX"], ["GET", invalid], ["DEL", key, invalid], ["EXISTS", invalid, key]]


def long_values(_r, key, value, _):
    long = b"v" * 1025
    sets = [["SET", key, long, "NX"], ["SET", key, long, "XX"], ["SET", key, value, "IFEQ", long]]
    return [*sets, ["SETNX", key, long], ["DELEX", key, "IFEQ", long]]


def too_many_keys(_r, key, _value, _):
    many = [key, *(f"many:{nth}" for nth in range(KEYS_PER_COMMAND_MAX))]
    large = [key, *(f"{nth}".ljust(500, "k") for nth in range(9))]
    return [[name, *keys] for name in ("DEL", "UNLINK", "EXISTS") for keys in (many, large)]


def repeated_keys(r, key, _value, script):
    args = [0] * script.has_database + arguments(r, script, [key])
    return [["EXISTS", key, key], *[["EVAL", script.sources[0], 2, key, key, *args]] * script.is_multi_key]


def long_expiries(_r, key, value, _):
    sets = [["SET", key, value, condition, "EX", DAYS_367_S] for condition in ("NX", "XX")]
    return [*sets, ["EXPIRE", key, DAYS_367_S], ["PEXPIRE", key, DAYS_367_S * 1000]]


def unknown_scripts(_r, key, value, script):
    # A known script with one change must not pass for the original.
    source = script.sources[0]
    changed = [source.replace(b"KEYS", b"ARGV"), b"redis.call('del', KEYS[1]) " + source, b"return 1"]
    return [["SCRIPT", "LOAD", b"return 2"], *(["EVAL", text, 1, key, value, 1, 1] for text in changed)]


def invalid_script_calls(r, key, _value, script):
    start = [0] * script.has_database
    args = start + arguments(r, script, [key])
    calls = [[0, *args]] + [[1, key, *args[:-1]]] * bool(args) + [[2, key, "other", *args]] * (not script.is_multi_key)
    if script.action in ("Put", "Expire", "Add"):
        calls.append([1, key, *args[:-1], r.not_an_integer()])
    if script.action in ("Put", "Add"):
        calls.append([1, key, *args[:-1], -1])
    return [["EVAL", script.sources[0], *words] for words in calls]


def other_channels(_r, _key, _value, _):
    return [["SUBSCRIBE", "released"], ["PSUBSCRIBE", "locks:*"]]


IN_TRANSACTION = "any command between MULTI and EXEC"

REFUSALS = {
    "SET without a condition, SETEX and PSETEX": stores_data,
    "SET with GET, KEEPTTL, EXAT, PXAT, IFNE, IFDEQ or IFDNE": other_set_options,
    "SET with IFEQ and then another condition": contradicting_conditions,
    "DELEX with a condition other than IFEQ; EXPIRE and PEXPIRE with NX, XX, GT or LT": other_conditions,
    "a command that no lock needs": other_commands,
    "a key that is longer than 512 bytes, is not UTF-8, or has a control character": invalid_keys,
    "a value of more than 1,024 bytes": long_values,
    "more than 64 keys, or 4,096 bytes of keys, in one command": too_many_keys,
    "one key twice in EXISTS or in a script": repeated_keys,
    "an expiry of more than 366 days": long_expiries,
    "a script that is not a known lock script": unknown_scripts,
    "a known script with the wrong number of keys, too few arguments or an invalid time": invalid_script_calls,
    "a subscription to a channel that no Sentinel has": other_channels,
    IN_TRANSACTION: lambda _r, key, value, _: [["SET", key, value, "NX"], ["DEL", key], ["GET", key], ["PING"]],
}


def refusal(r, script):
    """Returns a command that only Evermind gets, and the reads that show it to have changed nothing."""
    name, choices = r.random.choice(list(REFUSALS.items()))
    key = r.key()
    # Evermind checks the limit of an expiry only if it would change a key.
    before = [r.command("SETNX", "SETNX", key, r.value(key))] * (choices is long_expiries)
    after = r.reads([key], "after a refusal")
    if name == IN_TRANSACTION:
        before = [r.command("MULTI", "MULTI")]
        after.insert(0, r.command("DISCARD", "DISCARD"))
    return [*before, r.command(name, *r.random.choice(choices(r, key, r.value(key), script)), refusal=name), *after]
