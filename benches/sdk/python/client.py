"""The Python client of one system: `client.py threads|asyncio SYSTEM [ADDRESS]`.

../program.mjs describes the input and the output.
"""

import asyncio
import itertools
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor

LEASE_SECONDS = 10
# Above any number of callers: redis-py opens connections on demand, and fails at its limit.
CONNECTIONS_MAX = 10_000


def connect(is_async, system, address=None):
    """Return a function that makes the lock of a key."""
    if system != "redis":
        import evermind.aio

        options = {"async_release": False} if system == "evermind-sync" else {}
        client = (evermind.aio if is_async else evermind).Client(**options)
        return lambda key: client.lock(key, lease=LEASE_SECONDS)

    import redis.asyncio

    if not redis.utils.HIREDIS_AVAILABLE:
        sys.exit("redis-py does not use hiredis")
    module = redis.asyncio if is_async else redis
    client = module.from_url(f"redis://{address}", max_connections=CONNECTIONS_MAX)
    return lambda key: client.lock(key, timeout=LEASE_SECONDS)


def now_micros():
    return time.time_ns() // 1000


def keys_until(deadline, prefix, is_fresh):
    """Yield the key of each cycle of one caller."""
    for nth in itertools.count():
        yield f"{prefix}/{nth if is_fresh else 0}"
        if time.monotonic() >= deadline:
            return


def run_threads(lock, callers, work_seconds):
    cycles = []

    def repeat(keys):
        for key in keys:
            called = now_micros()
            with lock(key):
                granted = now_micros()
                if work_seconds:
                    time.sleep(work_seconds)
                worked = now_micros()
            cycles.append((called, granted, worked, now_micros()))

    with ThreadPoolExecutor(len(callers)) as threads:
        list(threads.map(repeat, callers))  # Raises the error of a failed cycle.
    return cycles


async def run_tasks(lock, callers, work_seconds):
    cycles = []

    async def repeat(keys):
        for key in keys:
            called = now_micros()
            async with lock(key):
                granted = now_micros()
                if work_seconds:
                    await asyncio.sleep(work_seconds)
                worked = now_micros()
            cycles.append((called, granted, worked, now_micros()))

    await asyncio.gather(*map(repeat, callers))
    return cycles


async def main(mode, *system):
    is_async = mode == "asyncio"
    lock = connect(is_async, *system)
    # The loop runs between measurements, so that it notices closed connections.
    while line := await asyncio.to_thread(sys.stdin.readline):
        count, ms, work_ms, key, keys = line.split()
        deadline, cpu = time.monotonic() + int(ms) / 1000, time.process_time()
        callers = [keys_until(deadline, f"{key}/{n}", keys == "fresh") for n in range(int(count))]
        if is_async:
            cycles = await run_tasks(lock, callers, int(work_ms) / 1000)
        else:
            cycles = run_threads(lock, callers, int(work_ms) / 1000)
        print(json.dumps([(time.process_time() - cpu) * 1e6, cycles]), flush=True)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
