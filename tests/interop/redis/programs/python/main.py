"""Drives aioredlock or Dramatiq's mutex: see ../../README.md."""

import asyncio
import os
import sys
from contextlib import ExitStack

import aioredlock
from dramatiq.rate_limits import ConcurrentRateLimiter
from dramatiq.rate_limits.backends import RedisBackend

URL = os.environ["REDIS_URL"]


class Aioredlock:
    def __init__(self):
        self.manager = aioredlock.Aioredlock([URL], retry_count=1)

    async def run(self, action, key, lease_ms):
        lease_s = lease_ms / 1000
        try:
            if action == "acquire":
                self.lock = await self.manager.lock(key, lease_s)
            elif action == "keep":
                # A lock without a timeout has this lease, and a watchdog.
                self.manager.internal_lock_timeout = lease_s
                self.lock = await self.manager.lock(key)
            elif action == "extend":
                await self.manager.extend(self.lock, lease_s)
            else:
                await self.lock.release()
        except aioredlock.LockError as error:
            return "false" if is_refusal(error) else f"error {error!r}"
        return "true"


def is_refusal(error):
    """Returns true if the first cause is the error reply of aioredlock's own scripts."""
    while error.__cause__:
        error = error.__cause__
    return str(error).endswith("ERROR")


class Dramatiq:
    def __init__(self):
        self.backend = RedisBackend(url=URL)

    async def run(self, action, key, lease_ms):
        if action == "release":
            self.job.close()
            return "done"
        mutex = ConcurrentRateLimiter(self.backend, key, limit=1, ttl=lease_ms)
        self.job = ExitStack()
        return "true" if self.job.enter_context(mutex.acquire(raise_on_failure=False)) else "false"


async def main():
    library = Aioredlock if sys.argv[1] == "aioredlock" else Dramatiq
    holders = [library(), library()]
    # The watchdog needs the event loop between two lines.
    while line := await asyncio.to_thread(sys.stdin.readline):
        action, holder, key, lease_ms = line.split()
        print(await holders[int(holder)].run(action, key, int(lease_ms)), flush=True)


asyncio.run(main())
