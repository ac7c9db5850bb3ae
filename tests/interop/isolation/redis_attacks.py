"""The most expensive legal uses of the Redis commands. docs/reference/limits.md is the source of the sizes."""

import asyncio
import time
from functools import partial

from .attack import dialogue, keys, pipeline
from .wire import Redis, redis

VALUE = "v" * 1024
FIELD = "f" * 1000
LEASE_S = 600
LEASE_MS = LEASE_S * 1000
# Later than the end of any run.
EXPIRY_S = int(time.time()) + 12 * 3600

# A command that needs no permission.
free = partial(redis, is_read=True)
# A command that finds no key, or a held key, if an earlier command was shed.
racing = partial(redis, tolerated="null")


def transaction(*commands):
    return [free("MULTI"), *(free(*words) for words in commands), racing("EXEC")]


def strings(number):
    [key] = keys(f"string{number}", 1, 512)
    take = racing("SET", key, VALUE, "NX", "PX", LEASE_MS)
    reads = ["GET", "PTTL", "TTL", "STRLEN", "TYPE"]
    return [
        take,
        *(racing(name, key) for name in reads),
        redis("GETRANGE", key, 0, -1),
        racing("EVERMIND.TOKEN", key, VALUE),
        redis("DELEX", key, "IFEQ", VALUE),
        redis("SETNX", key, VALUE),
        redis("DELIFEQ", key, VALUE),
        take,
        racing("GETDEL", key),
    ]


def expiries(number):
    [key] = keys(f"expiry{number}", 1, 512)
    return [
        racing("SET", key, VALUE, "NX", "PX", LEASE_MS),
        redis("PERSIST", key),
        redis("EXPIRE", key, LEASE_S, *["LT"] * 500),
        redis("EXPIREAT", key, EXPIRY_S),
        racing("GETEX", key, "PX", LEASE_MS),
        redis("PEXPIREAT", key, EXPIRY_S * 1000),
        redis("PEXPIRE", key, 1),
    ]


def overwrites(number):
    """These commands are legal only after a read in the same transaction."""
    [key] = keys(f"overwritten{number}", 1, 512)
    writes = [("MSET", key, VALUE), ("GETSET", key, VALUE), ("SETEX", key, 1, VALUE), ("PSETEX", key, 1, VALUE)]
    return transaction(("EXISTS", key), *writes * 7)


def hashes(number):
    [key] = keys(f"hash{number}", 1, 512)
    writes = [(name, key, FIELD, 1) for name in ["HSETNX", "HSET", "HMSET", "HINCRBY"]]
    return [
        *transaction(("EXISTS", key), *writes * 7, ("PEXPIRE", key, LEASE_MS)),
        *(redis(name, key) for name in ["HLEN", "HKEYS", "HVALS", "HGETALL"]),
        redis("HMGET", key, *[FIELD] * 60),
        *(racing(name, key, FIELD) for name in ["HEXISTS", "HGET", "HDEL"]),
    ]


def many_keys(number):
    # Two connections at different nodes share their keys, so their commands conflict and run again.
    names = keys(f"many{number // 2}", 128, 200)
    take = redis("MSETNX", *(word for name in names for word in (name, VALUE[:100])))
    return [take, *(redis(name, *names) for name in ["MGET", "EXISTS", "DEL"]), take, redis("UNLINK", *names)]


def subscriptions(_):
    # The attack `multi-key-cycles` keeps releasing these locks.
    channels = [f"redisson_lock__channel:{{{key}}}" for number in range(7) for key in keys(f"cycle{number}")]
    return [
        redis("SUBSCRIBE", *channels, replies=len(channels)),
        redis("PUBLISH", channels[0], VALUE * 60),
        free("UNSUBSCRIBE", *channels, replies=len(channels)),
        free("PSUBSCRIBE", "*"),
        free("PUNSUBSCRIBE", "*"),
    ]


@dialogue(Redis, 6, "AUTH", "HELLO", "QUIT", pause_s=0.02)
async def logins(connection, *_):
    key = connection.api_key
    await connection.send(*[free("AUTH", key), free("HELLO", 2, "AUTH", "default", key)] * 16, free("QUIT"))
    connection.close()


@dialogue(Redis, 12, "ECHO")
async def unread_replies(connection, *_):
    if await connection.send(ECHO) == "ok":
        connection.write([ECHO] * 200)
        await asyncio.sleep(15)
        connection.close()


ECHO = free("ECHO", VALUE * 60)
WATCHED = keys("watched", 128)
TRANSACTIONS = [
    redis("WATCH", *WATCHED),
    *transaction(*[("EXISTS", *WATCHED[:20])] * 32),
    *map(free, ["MULTI", "DISCARD", "UNWATCH"]),
]
CONTROL = [
    *map(free, ["PING", "INFO", "ROLE", "CLIENT ID", "SENTINEL MASTERS"]),
    free("SELECT", 65_535),
    redis("TIME", intended="-ERR.*no common TIME"),
    free("WAIT", 3, 0),
    free("CLIENT SETINFO", "LIB-NAME", VALUE),
    free("CLIENT SETNAME", "n" * 128),
    free("CLIENT GETNAME"),
    free("CLUSTER", "SLOTS", intended="-ERR This instance has cluster support disabled"),
    *(
        free(f"SENTINEL {name}", "evermind")
        for name in "MASTER GET-MASTER-ADDR-BY-NAME SENTINELS REPLICAS SLAVES".split()
    ),
]
TRIES = [redis("SET", key, VALUE, "NX", "PX", 50, intended="null", tolerated="ok") for key in keys("try", 8)]
STRANGERS = [free("GET", "k", intended="-NOAUTH"), free("AUTH", f"evk_{0:064}", intended="-WRONGPASS")]

COMMANDS = [
    pipeline("strings", Redis, 6, strings),
    pipeline("expiries", Redis, 6, expiries),
    pipeline("overwrites", Redis, 6, overwrites),
    pipeline("hashes", Redis, 6, hashes),
    pipeline("many-keys", Redis, 6, many_keys),
    pipeline("tries", Redis, 12, TRIES * 32),
    pipeline("transactions", Redis, 6, TRANSACTIONS),
    pipeline("subscriptions", Redis, 6, subscriptions),
    pipeline("control", Redis, 6, CONTROL * 16),
    pipeline("without-a-key", Redis, 6, STRANGERS * 128, credential=None),
    logins,
    unread_replies,
]
