"""The Python client of one system: `client.py threads|asyncio SYSTEM [ADDRESS]`.

../languages.mjs describes the input and the output.
"""

import asyncio
import sys
import time
from concurrent.futures import ThreadPoolExecutor

LEASE_SECONDS = 10
# Above any number of callers: redis-py opens connections on demand, and fails at its limit.
CONNECTIONS_MAX = 10_000


def connect(is_async, system, address=None):
    """Return a function that makes the lock of a key."""
    if system == "evermind":
        import evermind.aio

        client = (evermind.aio if is_async else evermind).Client()
        return lambda key: client.lock(key, lease=LEASE_SECONDS)

    import redis.asyncio

    if not redis.utils.HIREDIS_AVAILABLE:
        sys.exit("redis-py does not use hiredis")
    module = redis.asyncio if is_async else redis
    client = module.from_url(f"redis://{address}", max_connections=CONNECTIONS_MAX)
    return lambda key: client.lock(key, timeout=LEASE_SECONDS)


def run_threads(lock, keys, deadline):
    def caller(key):
        cycles = 0
        while time.monotonic() < deadline:
            with lock(key):
                cycles += 1
        return cycles

    with ThreadPoolExecutor(len(keys)) as threads:
        return sum(threads.map(caller, keys))


async def run_tasks(lock, keys, deadline):
    async def caller(key):
        cycles = 0
        while time.monotonic() < deadline:
            async with lock(key):
                cycles += 1
        return cycles

    return sum(await asyncio.gather(*map(caller, keys)))


async def main(mode, *system):
    is_async = mode == "asyncio"
    lock = connect(is_async, *system)
    # The loop runs between measurements, so that it notices closed connections.
    while line := await asyncio.to_thread(sys.stdin.readline):
        callers, ms = map(int, line.split())
        keys = [f"bench/{nth}" for nth in range(callers)]
        start, cpu = time.monotonic(), time.process_time()
        if is_async:
            cycles = await run_tasks(lock, keys, start + ms / 1000)
        else:
            cycles = run_threads(lock, keys, start + ms / 1000)
        print(cycles, time.monotonic() - start, time.process_time() - cpu, flush=True)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
