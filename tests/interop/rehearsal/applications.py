"""The clients of the rehearsal. None of them is restarted."""

import itertools
import time

from ..counter.checks import problems
from ..counter.worker import Worker
from ..interruptions.clients import OURS, build_driver, connect
from ..support.clients import LANGUAGES, build
from ..support.cluster import clean_environment
from ..support.database import Database
from ..support.holders import DriverError, Library, losses
from .redisson import Redisson, build_redisson

PROBE_INTERVAL_S = 0.25
INCREMENT_INTERVAL_S = 2
RIVAL_WAIT_S = 60


class Applications:
    """Holders with their rivals, the workers of the fenced counter, and probes of the latency."""

    def __init__(self, stack, deployment, balancer, record):
        self._deployment = deployment
        self._record = record
        self._database = Database(stack)
        self.clients = {}
        self._holders = []
        self._workers = []
        self._probes = {}
        self._increments = {}
        drivers = {name: build_driver(name) for name in OURS}
        redisson = build_redisson(deployment.directory)
        routes = {"direct": (deployment.hosts, deployment.ca_file), "proxy": ([balancer.host], balancer.ca_file)}
        for route, (hosts, ca_file) in routes.items():
            urls = [f"https://{host}:7600" for host in hosts]
            environment = clean_environment(deployment.directory) | self._database.environment
            environment["EVERMIND_BASE_URL"] = ",".join(urls)
            environment["EVERMIND_CA_FILE"] = str(ca_file)
            environment["EVERMIND_API_KEY_FILE"] = str(deployment.key_file)
            for name, driver in drivers.items():
                self.clients[f"{name}.{route}"] = connect(stack, driver, environment, urls)
            self.clients[f"redisson.{route}"] = Redisson(stack, redisson, environment, hosts, deployment)
            for language in LANGUAGES:
                self._workers.append(Worker(stack, f"{language}.{route}", build(language, "counter"), environment))
            self._probes[route] = Library(stack, drivers["go"], environment)
        for name, client in self.clients.items():
            for holder in client.hold_each_kind(name):
                holder.await_grant()
                self._holders.append(holder)

    def start(self):
        for worker in self._workers:
            self._record.repeat(INCREMENT_INTERVAL_S, self._increment, worker)
        for route in self._probes:
            self._record.repeat(PROBE_INTERVAL_S, self._probe, route)
        for holder, client in zip(self._holders, itertools.cycle(self._probes.values())):
            self._record.repeat(1, self._rival, client, holder.key)

    def check(self):
        """Reports the holders that have lost their first grant, and the workers that stand still."""
        for holder in list(self._holders):
            for loss in losses([holder], self._deployment):
                self._record.fail(f"lost lock: {loss}")
                self._holders.remove(holder)
        for worker in self._workers:
            if self._increments.get(worker, 0) == len(worker.acknowledged):
                self._record.fail(f"no progress: {worker.report()}")
            self._increments[worker] = len(worker.acknowledged)

    def finish(self):
        """Judges the counter. The workers must have stopped."""
        for problem in problems(self._workers, self._database):
            self._record.fail(problem)
        for worker in self._workers:
            print(worker.report())
        print(f"{len(self._holders)} holders kept their locks; the counter is {self._database.value()}")

    def _increment(self, worker):
        if worker.read():
            worker.write()

    def _probe(self, route):
        began = time.monotonic()
        try:
            self._probes[route].cycle(f"probe.{route}")
        except DriverError as error:
            self._record.fail(f"a call failed ({route}): {error}")
        self._record.add("latency", route=route, ms=round((time.monotonic() - began) * 1000, 2))

    def _rival(self, client, key):
        began = time.monotonic()
        try:
            client.cycle(key, wait=RIVAL_WAIT_S * 1000)
        except DriverError as error:
            if time.monotonic() - began < 0.9 * RIVAL_WAIT_S or error.code != "lock_held":
                self._record.fail(f"a wait for {key} failed: {error}")
        else:
            raise AssertionError(f"a rival got {key}")
