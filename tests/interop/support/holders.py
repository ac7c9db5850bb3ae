"""Real clients that keep locks with their default settings. A test with faults must not make them lose one."""

import itertools
import json
import signal
import subprocess
import tempfile
import threading
import time
from concurrent.futures import Future
from contextlib import suppress

from .http_calls import call
from .process import BINARY, TIMEOUT_S, start, until

LEASE_S = 30
# A holder with less time left is late with its renewal.
PUNCTUAL_MS = 19_000
# The wait for a grant has no effect on the renewals.
WAIT_S = 180
JOB = "trap 'echo stopped; exit' TERM; echo $EVERMIND_FENCING_TOKEN; read -r line"


class Holder:
    """The holder of one lock. Its thread runs `hold(holder)`, which sets the attributes and returns the error."""

    def __init__(self, key, hold):
        self.key = key
        self.token = None
        self.granted_at = None
        self.stopped_at = None
        self._error = None
        threading.Thread(target=self._run, args=[hold], daemon=True).start()

    def _run(self, hold):
        try:
            self._error = hold(self) or "no message"
        except (DriverError, OSError) as error:
            self._error = str(error)

    def await_grant(self):
        """Returns the time of the grant."""
        until(f"{self.key} is granted", lambda: self.granted_at or self._error)
        assert self.granted_at, f"{self.key} was not granted: {self._error}"
        return self.granted_at

    def loss(self):
        """Returns the holder's own error, or `None` while it runs."""
        if self.stopped_at or self._error:
            return f"{self.key}: " + until(f"{self.key} reports its error", lambda: self._error)
        return None


class LockRun:
    """Runs one `evermind lock run` for each lock, with the default lease unless `lease_s` is given."""

    def __init__(self, stack, environment, lease_s=None):
        self._flags = [f"--lease={lease_s}s"] if lease_s else []
        self._stack = stack
        self._environment = environment
        self._processes = []

    @property
    def pid(self):
        """The process of the latest lock."""
        return self._processes[-1].pid

    def hold(self, key):
        command = [BINARY, "lock", "run", key, f"--wait={WAIT_S}s", *self._flags, "--", "sh", "-c", JOB]
        pipes = {"stdin": subprocess.PIPE, "stderr": subprocess.PIPE}
        process = start(self._stack, command, signal.SIGKILL, env=self._environment, **pipes)
        self._processes.append(process)

        def follow(holder):
            if token := process.stdout.readline():
                holder.token = int(token)
                holder.granted_at = time.monotonic()
                process.stdout.readline()
                holder.stopped_at = time.monotonic()
            return " ".join(process.stderr.read().decode().split())

        return Holder(key, follow)

    def hold_each_kind(self, key):
        return [self.hold(key)]

    def send_signal(self, number):
        for process in self._processes:
            process.send_signal(number)


class DriverError(Exception):
    """A command has failed, or the driver has exited. `code` is the library's error code, if there is one."""

    def __init__(self, message, code=None):
        super().__init__(f"{message} ({code})" if code else message)
        self.code = code


class Library:
    """One client in its driver. tests/conformance/README.md defines the protocol."""

    def __init__(self, stack, command, environment):
        # The library warns of each loss, even of an expected one. Its output matters only if it exits.
        self._log = tempfile.TemporaryFile("a+")
        self._process = start(stack, command, signal.SIGKILL, env=environment, stdin=subprocess.PIPE, stderr=self._log)
        self.pid = self._process.pid
        self._ids = itertools.count()
        self._results = {}
        self._losses = {}
        threading.Thread(target=self._read, daemon=True).start()
        self._call(op="connect")
        # The first call loads much code. Many first calls at once would starve the nodes.
        with suppress(DriverError):
            self._call(op="get", key="warm-up")

    def hold(self, key, in_session=False):
        def follow(holder):
            session = {"session": self._call(op="session")["id"]} if in_session else {}
            grant = self._call(op="lock", key=key, wait=WAIT_S * 1000, **session)
            holder.token = grant.get("fencingToken")
            holder.granted_at = grant["at"]
            holder.stopped_at = self._losses[grant["id"]].result()["at"]
            # The end of a lost lock fails with the library's error.
            self._call(op="end", of=grant["id"])

        return Holder(key, follow)

    def hold_each_kind(self, key):
        return [self.hold(key), self.hold(f"{key}.session", in_session=True)]

    def cycle(self, key, **terms):
        """Acquires a lock and releases it."""
        grant = self._call(op="lock", key=key, **terms)
        end = self._call(op="end", of=grant["id"])
        for name in (grant["id"], end["id"]):
            del self._results[name], self._losses[name]

    def send_signal(self, number):
        self._process.send_signal(number)

    def _call(self, **command):
        name = str(next(self._ids))
        self._results[name] = Future()
        self._losses[name] = Future()
        self._process.stdin.write(json.dumps({"id": name, **command}).encode() + b"\n")
        result = self._results[name].result(WAIT_S + TIMEOUT_S)
        if result["type"] == "error":
            raise DriverError(result["message"], result.get("code"))
        return result

    def _read(self):
        for line in open(self._process.stdout.fileno(), closefd=False):
            message = {**json.loads(line), "at": time.monotonic()}
            futures = self._losses if message["type"] == "lost" else self._results
            futures[message["id"]].set_result(message)
        self._log.seek(0)
        error = DriverError(f"the driver has exited: {self._log.read()[-1000:]}")
        for future in [*self._results.values(), *self._losses.values()]:
            if not future.done():
                future.set_exception(error)


def sleep_until(moment):
    time.sleep(max(0, moment - time.monotonic()))


def start_holders(clients, offsets_s):
    """Starts holders of each named client at each offset, and returns them once all are granted."""
    began = time.monotonic()
    holders = []
    for phase, offset_s in enumerate(offsets_s):
        sleep_until(began + offset_s)
        for name, client in clients.items():
            holders += client.hold_each_kind(f"{name}.{phase}")
            time.sleep(0.03)
    for holder in holders:
        holder.await_grant()
    return holders


def losses(holders, cluster, url=None):
    """Returns an error for each holder that no longer has its first grant. Waits for renewals that are overdue.

    `url` is the node to ask, by default the first.
    """
    url = url or cluster.urls[0]

    def judge(holder):
        lock = {}

        def is_decided():
            nonlocal lock
            status, lock = call(f"{url}/v1/locks/{holder.key}", cluster.api_key, tls=cluster.tls)
            # Redisson does not report a loss.
            is_gone = status in (200, 404) and lock.get("fencingToken") != holder.token
            return holder.loss() or is_gone or lock.get("expiresIn", 0) > PUNCTUAL_MS

        until(f"{holder.key} is renewed or lost", is_decided, interval_s=0.5)
        if lock.get("fencingToken") != holder.token:
            return holder.loss() or f"{holder.key}: the token was {holder.token}, but the cluster has {lock}"
        return holder.loss()

    return list(filter(None, map(judge, holders)))
