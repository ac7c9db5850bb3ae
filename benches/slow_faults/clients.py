"""Evermind's command line as a real client of all three nodes. Its processes end with the namespaces."""

import os
import secrets
import subprocess
import sys
import threading
import time
from contextlib import ExitStack
from pathlib import Path

from load import SHORT_LEASE_DELAY_S, TRIAL_S_MAX, until

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT))
from tests.interop.support.holders import LockRun, start_holders

# The longer default would hide an outage of up to 12 s.
LEASE_S = 10
# Only a client that hangs takes this long.
HANG_S = 60
CALLERS = 2
# Each call is a process. A shorter pause would take the CPU time of the nodes.
CALL_PAUSE_S = 0.3
# A waiter picks its node at random, so four of five queues have a waiter at the leader.
WAITERS = 4


def start_jobs(machines, leases_s):
    """Starts four `lock run` for each named lease, at different phases. `None` is the default lease."""
    for machine in machines:
        machine.route_clients()
    offsets_s = [LEASE_S / 3 * phase / 4 for phase in range(4)]
    return start_holders({name: LockRun(ExitStack(), os.environ, lease_s) for name, lease_s in leases_s.items()}, offsets_s)


class Clients:
    """Jobs that hold locks, and callers that acquire and release locks with the default settings."""

    def __init__(self, system):
        self._system = system
        self._holders = start_jobs(system.machines, {"short": LEASE_S, "default": None})
        self._call_counts = [0] * CALLERS
        self._failed_calls = []
        self._losses = {}
        # The gap of the failover in which each short lease was lost.
        self._gaps_s = {}
        for caller in range(CALLERS):
            threading.Thread(target=self._repeat_calls, args=[caller], daemon=True).start()

    def await_recovery(self, machine, resumed_at, gap_s):
        """Waits until the running calls have ended, and each short lease is renewed or lost."""
        counts = list(self._call_counts)
        for holder in (holder for holder in self._holders if holder.key.startswith("short")):
            if not until(lambda: self._is_decided(holder, machine, resumed_at), HANG_S, 0.1):
                self._losses[holder.key] = f"{holder.key}: runs without renewing its lock"
            elif holder.loss():
                self._gaps_s.setdefault(holder.key, gap_s)
        have_ended = until(lambda: all(now > then for now, then in zip(self._call_counts, counts)), 2 * HANG_S, 0.1)
        assert have_ended, "a caller has stopped"

    def result(self):
        losses = [holder.loss() or self._losses.get(holder.key) for holder in self._holders]
        excused = [key for key, gap_s in self._gaps_s.items() if gap_s > SHORT_LEASE_DELAY_S and key not in self._losses]
        return {
            "calls": sum(self._call_counts),
            "failed_calls": list(self._failed_calls),
            "holders": len(self._holders),
            "losses": list(filter(None, losses)),
            "losses_beyond_guarantee": len(excused),
        }

    def _is_decided(self, holder, machine, resumed_at):
        if holder.loss() or holder.key in self._losses:
            return True
        lock = self._system.request(machine, f"/v1/locks/{holder.key}")
        if lock.get("fencingToken") != holder.token:
            return False
        renewed_at = time.monotonic() - LEASE_S + lock["expiresIn"] / 1000
        # A renewal that waited for the new leader can commit just before the first grant.
        return renewed_at > resumed_at - 0.3

    def _repeat_calls(self, caller):
        """An acquire is retried for all of its wait, so the release has the shorter time limit."""
        for _ in range(int(TRIAL_S_MAX / CALL_PAUSE_S)):
            lock = [secrets.token_hex(8), "--uuid", secrets.token_hex(8)]
            if self._call(caller, "acquire", *lock):
                self._call(caller, "release", *lock)

    def _call(self, caller, verb, *arguments):
        time.sleep(CALL_PAUSE_S)
        began = time.monotonic()
        command = ["timeout", "--signal=KILL", str(HANG_S), self._system.binary, "lock", verb, *arguments]
        done = subprocess.run(command, capture_output=True, text=True)
        if done.returncode:
            error = " ".join(done.stderr.split())
            self._failed_calls.append(f"{verb} exited with {done.returncode} after {time.monotonic() - began:.1f} s: {error}")
        self._call_counts[caller] += 1
        return done.returncode == 0


class Queue:
    """A held lock, and `lock run` processes that wait for it in a known order."""

    def __init__(self, system, machine):
        self._system = system
        key = f"queue.{secrets.token_hex(4)}"
        self._lock = {"key": key, "uuid": key}
        self._order = Path(key)
        self._order.touch()
        self._waiters = []
        assert system.request(machine, "/lock/acquire", {**self._lock, "lease": 3_600_000}), f"{key} is not granted"

        def has_all_waiters():
            return len(system.request(machine, f"/v1/waiters?key={key}").get("waiters", [])) == len(self._waiters)

        for position in range(WAITERS):
            command = [system.binary, "lock", "run", key, f"--wait={HANG_S}s", "--", "sh", "-c", f"echo {position} >> {key}"]
            self._waiters.append(subprocess.Popen(command, stderr=subprocess.PIPE, text=True))
            assert until(has_all_waiters, 30, 0.03), f"waiter {position} does not join the queue"

    def drain(self, machine):
        """Releases the lock. Returns an error, unless every waiter then runs in its turn."""
        until(lambda: self._system.request(machine, "/lock/release", self._lock), 10, 0.1)
        messages = [" ".join(waiter.communicate(timeout=2 * HANG_S)[1].split()) for waiter in self._waiters]
        errors = [message or "no message" for message, waiter in zip(messages, self._waiters) if waiter.returncode]
        order = list(map(int, self._order.read_text().split()))
        if errors or order != list(range(WAITERS)):
            return "; ".join([f"the waiters ran in the order {order}", *errors])
        return None
