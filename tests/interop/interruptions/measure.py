"""Measures the longest interruption that each client survives, and the time until a crash frees its lock."""

import itertools
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from typing import NamedTuple

from ..fleet.etcd import Etcd
from ..redis.servers import Redis
from ..support.cluster import Cluster
from ..support.holders import sleep_until
from .clients import connect
from .route import DROP, REFUSE, Route


class Timing(NamedTuple):
    lease_s: int
    # The time from the grant until a renewal is due.
    renewal_s: float
    interruptions_s: range


LIBRARY = Timing(30, 19.7, range(16, 21))
TIMINGS = {
    "lock-run": Timing(30, 19.7, range(10, 16)),
    "etcd": Timing(60, 20.5, range(20, 42)),
    "redisson": Timing(30, 10, range(9, 21)),
}
FAULTS = {"dropped packets": DROP, "refused connections": REFUSE}
# A crash comes this long before or after a renewal.
CRASH_OFFSETS_S = (-0.7, 0.7)
# A cut begins early, so that it cannot miss the renewal. Its length counts from the renewal.
EARLY_S = 2


def server(stack, client):
    """Starts the server for a client, and returns the environment and the URLs for the client."""
    if client == "etcd":
        etcd = Etcd(stack)
        return etcd.environment, etcd.urls
    if client == "redisson":
        return os.environ, [Redis(stack).url]
    cluster = Cluster(stack, uses_tls=True)
    return cluster.environment, cluster.urls


class Trial:
    """One client with one lock and its own route, and a rival that waits for the lock."""

    def __init__(self, start_client, urls, rivals, timing):
        self._route = Route(urls)
        self._client = start_client(self._route.urls)
        self._rivals = rivals
        self._timing = timing

    def _start(self, key):
        holder = self._client.hold(key)
        renewal = holder.await_grant() + self._timing.renewal_s
        return holder, self._rivals.hold(key), renewal

    def survives(self, action, interruption_s, key):
        holder, rival, renewal = self._start(key)
        sleep_until(renewal - EARLY_S)
        with self._route.cut(action):
            sleep_until(renewal + interruption_s)
        sleep_until(renewal + self._timing.lease_s)
        assert not rival.loss(), rival.loss()
        return not holder.loss() and not rival.granted_at

    def free_after_s(self, offset_s, key):
        _, rival, renewal = self._start(key)
        sleep_until(renewal + offset_s)
        # As in the crash of a machine, no surviving process can release the lock.
        with self._route.cut(DROP):
            self._client.send_signal(signal.SIGKILL)
            killed_at = time.monotonic()
            return rival.await_grant() - killed_at


def longest(survived):
    """Describes the longest interruption up to which all were survived, and any longer one that was."""
    certain = list(itertools.takewhile(survived.get, survived))
    lucky = [str(seconds) for seconds in survived if survived[seconds] and seconds not in certain]
    text = f"{certain[-1]} s" if certain else f"less than {min(survived)} s"
    return text + " or more" * all(survived.values()) + f" (also {', '.join(lucky)})" * bool(lucky)


def measure_client(stack, name, driver):
    """Runs the trials of one client in parallel, and returns the cells of its row."""
    timing = TIMINGS.get(name, LIBRARY)
    environment, urls = server(stack, name)
    start_client = partial(connect, stack, driver, environment)
    new_trial = partial(Trial, start_client, urls, start_client(urls), timing)
    trials = {("crash", offset_s): partial(new_trial().free_after_s, offset_s) for offset_s in CRASH_OFFSETS_S}
    for fault, seconds in itertools.product(FAULTS, timing.interruptions_s):
        trials[fault, seconds] = partial(new_trial().survives, FAULTS[fault], seconds)
    tasks = {}
    with ThreadPoolExecutor(len(trials)) as pool:
        for number, (case, trial) in enumerate(trials.items()):
            tasks[case] = pool.submit(trial, f"trial-{number}")
            # A grant that is reported late would shift the phase of its trial.
            time.sleep(0.3)
    survived = [{seconds: tasks[fault, seconds].result() for seconds in timing.interruptions_s} for fault in FAULTS]
    free = " to ".join(f"{tasks['crash', offset_s].result():.1f}" for offset_s in CRASH_OFFSETS_S)
    return [name, *map(longest, survived), f"{free} s"]


def measure(drivers):
    print(f"| client | {' | '.join(FAULTS)} | free after a crash |\n| --- | ---: | ---: | ---: |")
    for name, driver in drivers.items():
        with ExitStack() as stack:
            print("|", " | ".join(measure_client(stack, name, driver)), "|")
