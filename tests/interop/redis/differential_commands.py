"""Random commands that Evermind and Redis must answer alike. Each function returns one command."""

from .differential_round import DATABASES, STEP_MS
from .resp import Reply


def error_code(reply):
    """Reduces an error to its first word, by which clients choose an exception."""
    return Reply("-", reply.value.split()[0]) if reply.is_error else reply


def any_error(reply):
    return Reply("-", b"") if reply.is_error else reply


def expiry(r, key):
    """Returns an option of `SET` and `GETEX`, and its time."""
    name, unit_ms = r.random.choice([("PX", 1), ("PX", 1), ("EX", 1000), ("PXAT", 1), ("EXAT", 1000)])
    return name, r.deadline(unit_ms) if name.endswith("AT") else r.lease([key], unit_ms)


def set_with_condition(r):
    key = r.key()
    condition = r.random.choice(["NX", "NX", "NX", "XX", "IFEQ"])
    unit, time = expiry(r, key) if r.chance(0.75) else ("", 0)
    options = [[r.any_case(condition), r.value(key)] if condition == "IFEQ" else [r.any_case(condition)]]
    if unit:
        options.append([r.any_case(unit), time])
    elif r.chance(0.5):
        options.append([r.any_case("KEEPTTL")])
    options += [[r.any_case("GET")]] * r.chance(0.2)
    r.random.shuffle(options)
    return r.command(f"SET {condition} {unit}".strip(), "SET", key, r.value(key), *sum(options, []))


def set_with_random_options(r):
    """Repeats and contradicts options, and gives them invalid operands or none."""
    key = r.key()
    conditions = [["NX"], ["XX"], ["IFEQ", r.value(key)]]
    times = [["PX", r.long_time()], ["PX", r.long_time()], ["EX", r.long_time(1000)], ["KEEPTTL"]]
    invalid = [["PX", r.not_positive()], ["EX", r.not_positive()], ["PX", r.not_an_integer()], ["EX", 2**63 - 1]]
    times += [["PXAT", r.deadline()], ["EXAT", r.deadline(1000)]]
    invalid += [["PXAT", r.not_positive()], ["EXAT", 2**63 - 1], ["PERSIST"]]
    options = [r.random.choice(conditions)]
    options += r.random.choices(conditions + times + invalid + [["GET"], ["SOON"], [""]], k=r.random.randint(1, 3))
    r.random.shuffle(options)
    # Another condition after IFEQ is a deliberate difference.
    if ["NX"] in options or ["XX"] in options:
        options.sort(key=lambda option: option[0] == "IFEQ")
    options += [[r.random.choice(["PX", "EX", "IFEQ"])]] * r.chance(0.1)
    return r.command("SET with random options", "SET", key, r.value(key), *sum(options, []))


def with_value(r):
    key = r.key()
    if r.chance(0.4):
        return r.command("SETNX", "SETNX", key, r.value(key))
    return r.command("DELEX IFEQ", "DELEX", key, r.any_case("IFEQ"), r.value(key))


def delete_if_equal(r):
    """Returns Valkey's command, which Redis gets as `DELEX IFEQ`. Their errors for a hash differ."""
    key = r.key()
    return r.command("DELIFEQ", "DELIFEQ", key, r.value(key), view=any_error)


def on_several_keys(r):
    name = r.random.choice(["DEL", "UNLINK", "EXISTS", "EXISTS", "MGET"])
    keys = r.group() if r.chance(0.2) else r.some_keys()
    if r.chance(0.1):
        keys.append(keys[0])
    return r.command(name, name, *keys)


def on_one_key(r):
    name, unit_ms = r.random.choice([("GET", 0), ("GET", 0), ("PTTL", 1), ("PTTL", 1), ("TTL", 1000), ("DELEX", 0)])
    return r.command(name, name, r.key(), time_unit_ms=unit_ms)


def on_a_whole_value(r):
    name = r.random.choice(["GETDEL", "STRLEN", "TYPE", "HLEN", "HKEYS", "HVALS", "HGETALL"])
    return r.command(name, name, r.key())


def get_and_expire(r):
    key = r.key()
    options = [expiry(r, key), ["PERSIST"], ["PXAT", 1], ["EX", r.not_positive()], ["KEEPTTL"], ["NX"], ["GET"]]
    chosen = r.random.choices(options, [12, 3, 1, 1, 1, 1, 1], k=r.random.choice([0, 1, 1, 1, 2]))
    return r.command("GETEX", "GETEX", key, *(word for option in chosen for word in option))


def on_part_of_a_key(r):
    offsets = r.random.choices([0, 1, 5, 2_000, -1, -3, -2_000, 2**63 - 1, -(2**63), "x"], k=2)
    field = r.random.choice(["owner", "1", ""])
    on_hashes = [["HGET", field], ["HEXISTS", field], ["HMGET", field, "7"], ["HDEL", "7", field]]
    name, *args = r.random.choice([["GETRANGE", *offsets], ["PERSIST"], *on_hashes])
    return r.command(name, name, r.key(), *args)


def set_all_or_none(r):
    return r.command("MSETNX", "MSETNX", *(word for key in r.some_keys() for word in (key, r.value(key))))


def expire(r):
    name, unit_ms = r.random.choice([("PEXPIRE", 1), ("EXPIRE", 1000), ("PEXPIREAT", 1), ("EXPIREAT", 1000)])
    key = r.key()
    if r.chance(0.1):
        return r.command(f"{name} with an invalid time", name, key, r.not_an_integer())
    if r.chance(0.2):
        return r.command(f"{name} into the past", name, key, r.not_positive())
    return r.command(name, name, key, r.deadline(unit_ms) if name.endswith("AT") else r.lease([key], unit_ms))


def expire_with_options(r):
    options = r.random.choices(["NX", "XX", "GT", "LT"], k=r.random.choice([1, 1, 2]))
    # Timing would decide between two equal leases. So this one is unique: far above the others, or in the past.
    lease_ms = r.not_positive() if r.chance(0.3) else (2_000 + r.serial() * 7_919 % 40_000) * STEP_MS
    return r.command("PEXPIRE with options", "PEXPIRE", r.key(), lease_ms, *map(r.any_case, options))


# The numbers of arguments that are wrong for each command.
# fmt: off
WRONG_COUNTS = {
    "SET": [0, 1], "SETNX": [0, 1, 3], "SETEX": [0, 2, 4], "PSETEX": [1, 2, 4], "GET": [0, 2], "DEL": [0],
    "UNLINK": [0], "EXISTS": [0], "DELEX": [0, 2, 4], "EXPIRE": [0, 1], "PEXPIRE": [0, 1], "TTL": [0, 2],
    "PTTL": [0, 2], "PING": [2], "ECHO": [0, 2], "SELECT": [0, 2], "EVAL": [0, 1], "EVALSHA": [0, 1], "AUTH": [0],
    "CLIENT": [0], "SCRIPT": [0], "SUBSCRIBE": [0], "PSUBSCRIBE": [0], "MSETNX": [0, 1, 3], "MSET": [0, 1, 3],
    "GETRANGE": [2, 4], "HGET": [1, 3], "HEXISTS": [1, 3], "HSET": [2, 4], "HINCRBY": [2, 4], "PERSIST": [0, 2],
    "WATCH": [0], "MGET": [0], "EXPIREAT": [0, 1], "PEXPIREAT": [0, 1], "GETEX": [0], "GETDEL": [0, 2],
    "GETSET": [1, 3], "STRLEN": [0, 2], "TYPE": [0, 2], "HMSET": [2, 4], "HSETNX": [2, 4], "HDEL": [1], "HMGET": [1],
    "HLEN": [0, 2], "HKEYS": [0, 2], "HVALS": [0, 2], "HGETALL": [0, 2],
}
# fmt: on


def wrong_arity(r):
    name = r.random.choice(list(WRONG_COUNTS))
    return r.command("wrong number of arguments", name, *r.singles(r.random.choice(WRONG_COUNTS[name])))


def on_the_connection(r):
    value = r.value(r.key())
    label, *words = r.random.choice(
        [
            ["PING", "PING"],
            ["PING with a message", "PING", value],
            ["ECHO", "ECHO", value],
            ["SELECT", "SELECT", r.random.choices(DATABASES, [6, 2, 1])[0]],
            ["SELECT with an invalid number", "SELECT", r.random.choice([-1, 65_536, r.not_an_integer()])],
            ["CLIENT SETNAME", "CLIENT", r.any_case("SETNAME"), r.random.choice(["", "worker-1", "a:b/c"])],
            ["CLIENT GETNAME", "CLIENT", r.any_case("GETNAME")],
            ["CLIENT SETINFO", "CLIENT", "SETINFO", r.random.choice(["LIB-NAME", "LIB-VER"]), "1.0"],
            ["ROLE", "ROLE"],
            ["EXEC without MULTI", "EXEC"],
            ["DISCARD without MULTI", "DISCARD"],
            ["CLUSTER", "CLUSTER", r.random.choice(["INFO", "SLOTS"])],
        ]
    )
    return r.command(label, *words)


def with_other_wording(r):
    """Returns a command for which both servers give the same error code, with texts of their own."""
    label, *words = r.random.choice(
        [
            ["unknown command", "LOCK", r.key()],
            ["unknown subcommand", r.random.choice(["CLIENT", "SCRIPT"]), "LOCK"],
            ["subcommand without its argument", *r.random.choice([["CLIENT", "SETNAME"], ["SCRIPT", "LOAD"]])],
            ["unknown option of EXPIRE", "EXPIRE", r.key(), r.long_time(1000), "SOON"],
            ["unknown option of HELLO", "HELLO", 3, "SOON"],
        ]
    )
    return r.command(f"error code only: {label}", *words, view=error_code)


# The generators with their weights.
COMMANDS = {
    set_with_condition: 16,
    set_with_random_options: 4,
    with_value: 4,
    delete_if_equal: 2,
    on_several_keys: 5,
    on_one_key: 10,
    on_part_of_a_key: 4,
    set_all_or_none: 1,
    on_a_whole_value: 5,
    get_and_expire: 3,
    expire: 6,
    expire_with_options: 3,
    wrong_arity: 1,
    on_the_connection: 3,
    with_other_wording: 0.5,
}
