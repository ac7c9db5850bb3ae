"""Processes that hold one lock each: the five clients, through their conformance drivers, and `lock run`."""

import json
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from ..support.clients import build
from ..support.process import BINARY, TIMEOUT_S, read_line, start, until

# The time for which the nodes accept a short token.
LIFETIME_S = 10
LEASE_S = 6
# The exit code of `lock run` after a loss.
LOST = 76


class Client:
    """Holds the lock `key`. `variables` or the `options` of the command `connect` supply the token."""

    def __init__(self, stack, evermind, key, language, variables=(), **options):
        self.key = key
        environment = {**evermind.client_environment, **dict(variables)}
        driver = build(language, "driver")
        self._process = start(stack, driver, signal.SIGKILL, env=environment, stdin=subprocess.PIPE)
        # On a busy machine, a new process may miss the default time limit of a call.
        self._ask("connect", timeout=30_000, **options)
        self._ask("lock", key=key, lease=LEASE_S * 1000, wait=0)

    def finish(self):
        self._ask("end", of="lock")

    def _ask(self, op, **fields):
        self._process.stdin.write(f"{json.dumps({'id': op, 'op': op, **fields})}\n".encode())
        # The report of a loss would come first.
        result = json.loads(read_line(self.key, self._process))
        assert (result["id"], result["type"]) == (op, "ok"), f"{self.key}: {result}"


class LockRun:
    """Holds the lock `key` with `evermind lock run`."""

    def __init__(self, stack, evermind, key, variables):
        self.key = key
        command = [BINARY, "lock", "run", key, f"--lease={LEASE_S}s", "--"]
        command += ["sh", "-c", "echo started; cat"]
        environment = {**evermind.client_environment, **variables}
        self._process = start(stack, command, signal.SIGKILL, env=environment, stdin=subprocess.PIPE)
        read_line(key, self._process)

    def finish(self, expected=0):
        self._process.stdin.close()
        code = self._process.wait(TIMEOUT_S)
        assert code == expected, f"{self.key} exited with {code}"


def project(volume, token):
    """Writes `volume`/token as the kubelet does: a link through `..data`, which is swapped for a new directory."""
    version, data = volume / f"..{time.time_ns()}", volume / "..data"
    version.mkdir(parents=True)
    (version / "token").write_text(token)
    old = data.resolve() if data.exists() else None
    (volume / "..data_tmp").symlink_to(version.name)
    (volume / "..data_tmp").replace(data)
    if old:
        (old / "token").unlink()
        old.rmdir()
    else:
        (volume / "token").symlink_to("..data/token")


@contextmanager
def repeating(action, every_s):
    """Runs `action` now, and then in the background until the end of the block."""
    done = threading.Event()

    def repeat():
        while not done.wait(every_s):
            action()

    action()
    with ThreadPoolExecutor(1) as pool:
        task = pool.submit(repeat)
        try:
            yield
        finally:
            done.set()
            task.result()


def outlast_three_tokens(evermind, jobs, issue):
    """Checks that `jobs`, a dictionary from job to the id of its rule, keep their locks and can release them.

    When a token that `issue` returned after a job's token has expired, the job's token has expired too.
    """
    grants = {job: evermind.lock(job.key)["fencingToken"] for job in jobs}
    for _ in range(3):
        token = issue()
        assert evermind.answers(token, 200)
        until("the token has expired", lambda: evermind.answers(token, 401, "`exp`"))
    # Only a renewal with a fourth token keeps a lock for this long.
    time.sleep(LEASE_S)
    for job, rule in jobs.items():
        lock = evermind.lock(job.key)
        assert (lock["fencingToken"], lock["apiKey"]) == (grants[job], rule), lock
        job.finish()
        until(f"{job.key} is released", lambda: evermind.is_free(job.key))
        print(f"{job.key}: held for {lock['heldFor'] / 1000:.0f} s with a lease of {LEASE_S} s")
