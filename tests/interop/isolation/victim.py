"""The victim's real holders, and the clients that measure its latency."""

import asyncio
import itertools
import time
from collections import Counter

from ..redis.libraries_programs import Program
from ..support.holders import LockRun
from ..support.process import until
from .wire import CLOSED, Http, Redis, http, redis

LEASE_S = 10
PREFIX = "victim:"
REDISSON = "redisson-4.9.0"
REDISSON_LOCKS = 5
PROBE_INTERVAL_S = 0.1
RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end"


class Holders:
    """Clients that keep their locks until `stack` is closed. Each knows one node, so it cannot avoid the attack."""

    def __init__(self, stack, cluster, api_key):
        self._stack = stack
        self._environment = {**cluster.environment, "EVERMIND_API_KEY": api_key}
        self._api_key = api_key
        self._jobs = {}
        # The locks that were granted, and were not yet reported as lost.
        self.keys = set()

    def add_lock_run(self, name, node):
        environment = {**self._environment, "EVERMIND_BASE_URL": "http://{}:{}".format(*node["http"])}
        job = LockRun(self._stack, environment, LEASE_S).hold(f"{PREFIX}lock-run.{name}")
        until(f"{job.key} is granted", lambda: job.granted_at or job.loss(), LEASE_S)
        job.await_grant()
        self._jobs[job.key] = job
        self.keys.add(job.key)

    def add_redisson(self, name, node):
        url = "redis://default:{}@{}:{}".format(self._api_key, *node["redis"])
        environment = {**self._environment, "REDIS_URL": url, "WATCHDOG_MS": str(LEASE_S * 1000)}
        program = Program(self._stack, REDISSON, environment)
        for number in range(REDISSON_LOCKS):
            key = f"{PREFIX}redisson.{name}.{number}"
            program.expect("true", "keep", number % 2, key)
            self.keys.add(key)

    def new_losses(self, read_held_keys):
        """Returns the losses since the last call. No holder acquires twice, so a held lock has its first grant."""
        granted = set(self.keys)
        lost = {key: f"{key}: it is not held" for key in granted - read_held_keys()}
        lost |= {key: loss for key in granted if key in self._jobs and (loss := self._jobs[key].loss())}
        self.keys.difference_update(lost)
        return sorted(lost.values())


class Probes:
    """Acquires and releases free locks at every node, with both protocols."""

    def __init__(self, nodes, api_key):
        self._nodes = nodes
        self._api_key = api_key
        self._numbers = itertools.count()

    async def measure(self, seconds):
        """Returns the seconds of each request by protocol, and the counts of the refusals."""
        times_s, refusals = {"http": [], "redis": []}, Counter()
        end = time.monotonic() + seconds

        async def probe(connection):
            samples = times_s[connection.PROTOCOL]
            while time.monotonic() < end:
                for request in self._cycle(connection):
                    began = time.monotonic()
                    outcome = await self._send(connection, request)
                    took_s = time.monotonic() - began
                    # A stall also counts for the requests that it kept from being sent.
                    missed = int(took_s / PROBE_INTERVAL_S)
                    samples += [took_s - step * PROBE_INTERVAL_S for step in range(max(1, missed))]
                    await asyncio.sleep(PROBE_INTERVAL_S - took_s)
                    if outcome not in ("200", "ok"):
                        refusals[f"{request.name} got {outcome}"] += 1
                        break
            connection.close()

        pairs = itertools.product([Http, Redis], self._nodes)
        await asyncio.gather(*(probe(protocol(node, itertools.repeat(self._api_key), lambda *_: None)) for protocol, node in pairs))
        return times_s, refusals

    def _cycle(self, connection):
        key = f"probe:{next(self._numbers)}"
        if isinstance(connection, Redis):
            return [redis("SET", key, "u", "NX", "EX", LEASE_S), redis("EVAL", RELEASE, 1, key, "u")]
        lock = {"key": key, "uuid": "u"}
        return [
            http("POST /lock/acquire", body={**lock, "lease": LEASE_S * 1000}),
            http("POST /lock/release", body=lock),
        ]

    async def _send(self, connection, request):
        try:
            outcome = await asyncio.wait_for(connection.send(request), LEASE_S)
            # A full node may close an idle connection, and every client then connects again.
            return await asyncio.wait_for(connection.send(request), LEASE_S) if outcome == CLOSED else outcome
        except TimeoutError:
            connection.close()
            return f"no response in {LEASE_S} s"
