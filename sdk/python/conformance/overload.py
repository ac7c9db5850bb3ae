"""The worker of tests/interop/overload: `overload.py [--asyncio]`."""

import asyncio
import ctypes
import itertools
import json
import os
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import evermind
from evermind import aio

LOCKS, CALLERS = int(os.environ["LOCKS"]), int(os.environ["CALLERS"])
ACQUIRES_MAX = 64
# From <linux/prctl.h>.
PR_FUTEX_HASH = 78
PR_FUTEX_HASH_SET_SLOTS = 1

numbers = itertools.count()
cycles: list[Cycle] = []
stop = threading.Event()


class Cycle:
    """Measures a scoped call, and records its error."""

    def __enter__(self) -> Cycle:
        self.key = f"cycle-{next(numbers)}"
        self.started, self.entered = time.monotonic(), 0.0
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> bool:
        self.ended, self.error = time.monotonic(), kind
        self.entered = self.entered or self.ended
        cycles.append(self)
        return True


def report(lost: int, threads: int) -> None:
    result = {
        "succeeded": sum(not each.error for each in cycles),
        "failed": Counter(each.error.__name__ for each in cycles if each.error),
        "longestAcquireMs": max(each.entered - each.started for each in cycles) * 1000,
        "longestReleaseMs": max(each.ended - each.entered for each in cycles) * 1000,
        "lost": lost,
        "callerThreads": threads,
    }
    print(json.dumps(result), flush=True)


def run_threads() -> None:
    # As the manual advises for more than 1,000 threads. They all leave `time.sleep` together.
    sys.setswitchinterval(0.05)
    ctypes.CDLL(None).prctl(PR_FUTEX_HASH, PR_FUTEX_HASH_SET_SLOTS, 65536, 0, 0)
    go = threading.Event()

    def hold(number: int) -> evermind.HeldLock:
        lock = client.lock(f"held-{number}", lease=10)
        lock.acquire()
        return lock.held

    def call() -> None:
        go.wait()
        while not stop.is_set():
            with Cycle() as cycle, client.lock(cycle.key, wait=0):
                cycle.entered = time.monotonic()
            time.sleep(1)

    with evermind.Client() as client:
        callers = [threading.Thread(target=call, daemon=True) for _ in range(CALLERS)]
        for caller in callers:
            caller.start()
        with ThreadPoolExecutor(ACQUIRES_MAX) as pool:
            locks = list(pool.map(hold, range(LOCKS)))
        print("ready", flush=True)
        input()
        go.set()
        input()
        stop.set()
        for caller in callers:
            caller.join()
        report(sum(held.lost.is_set() for held in locks), CALLERS)
        sys.stdin.read()


async def run_tasks() -> None:
    limit = asyncio.Semaphore(ACQUIRES_MAX)

    async def hold(number: int) -> aio.HeldLock:
        async with limit:
            lock = client.lock(f"held-{number}", lease=10)
            await lock.acquire()
            return lock.held

    async def call() -> None:
        while not stop.is_set():
            with Cycle() as cycle:
                async with client.lock(cycle.key, wait=0):
                    cycle.entered = time.monotonic()
            await asyncio.sleep(1)

    async with aio.Client() as client:
        locks = await asyncio.gather(*map(hold, range(LOCKS)))
        print("ready", flush=True)
        await asyncio.to_thread(input)
        callers = asyncio.gather(*(call() for _ in range(CALLERS)))
        await asyncio.to_thread(input)
        stop.set()
        await callers
        report(sum(held.lost.is_set() for held in locks), 0)
        await asyncio.to_thread(sys.stdin.read)


if "--asyncio" in sys.argv:
    asyncio.run(run_tasks())
else:
    run_threads()
