"""Drives the lock of redis-py, blocking or with asyncio: see ../README.md."""

import asyncio
import inspect
import os
import sys
from urllib.parse import urlparse

import redis
import redis.asyncio


def connect(module):
    url = os.environ["REDIS_URL"]
    if "REDIS_SENTINELS" not in os.environ:
        return module.Redis.from_url(url)
    options = {"password": urlparse(url).password, "socket_timeout": 5}
    addresses = [address.split(":") for address in os.environ["REDIS_SENTINELS"].split(",")]
    sentinel = module.Sentinel([(host, int(port)) for host, port in addresses], sentinel_kwargs=options)
    return sentinel.master_for("evermind", **options)


async def main():
    client = connect(redis.asyncio if sys.argv[1] == "asyncio" else redis)
    locks = {}
    for line in sys.stdin:
        action, holder, key, lease_ms = line.split()
        lease_s = int(lease_ms) / 1000
        try:
            if action == "acquire":
                locks[holder] = client.lock(key, timeout=lease_s)
                result = locks[holder].acquire(blocking=False)
            elif action == "extend":
                result = locks[holder].extend(lease_s, replace_ttl=True)
            else:
                result = locks[holder].release()
            if inspect.isawaitable(result):
                result = await result
            print("false" if result is False else "true", flush=True)
        except redis.exceptions.LockNotOwnedError:
            print("false", flush=True)
        except redis.RedisError as error:
            print(f"error {error!r}", flush=True)


asyncio.run(main())
