"""Drives the process of one language. README.md has the protocol."""

import signal
import subprocess
import time
from collections import Counter
from contextlib import contextmanager

from ..support.process import read_line, start

# The lease that every worker requests.
LEASE_S = 1


class Worker:
    def __init__(self, stack, name, command, environment):
        self.name = name
        # The values that the worker has reported as written.
        self.acknowledged = []
        self.late_writes = 0
        self._rejections = 0
        self._failures = Counter()
        self._value = None
        self._process = start(stack, command, signal.SIGKILL, env=environment, stdin=subprocess.PIPE)

    def read(self):
        """Starts an increment. Returns whether the worker got the lock and read the counter."""
        word, _, rest = self._ask("read").partition(" ")
        if word == "value":
            self._value = int(rest)
        elif word == "rejected":
            self._rejections += 1
        else:
            assert word == "failed", f"{self.name} answered a read with: {word} {rest}"
            self._failures[rest] += 1
        return word == "value"

    def write(self):
        """Finishes the increment. Returns whether the database accepted it."""
        # This widens the gap in which a second holder would lose an update, and limits the CPU load.
        time.sleep(0.01)
        answer = self._ask("write")
        if answer == "written":
            self.acknowledged.append(self._value + 1)
        else:
            assert answer == "rejected", f"{self.name} answered a write with: {answer}"
            self._rejections += 1
        return answer == "written"

    @contextmanager
    def pause(self):
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def report(self):
        return (
            f"{self.name}: {len(self.acknowledged)} increments, {self.late_writes} arranged late writes and "
            f"{self._rejections - self.late_writes} other statements rejected, "
            f"{sum(self._failures.values())} failed acquires"
            + "".join(f"\n    {count} x {error}" for error, count in self._failures.most_common(3))
        )

    def _ask(self, command):
        self._process.stdin.write(f"{command}\n".encode())
        return read_line(self.name, self._process)
