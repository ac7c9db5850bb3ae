"""Builds and drives the worker of one client. README.md has the protocol."""

import json
import os
import signal
import subprocess
import time
from contextlib import suppress
from pathlib import Path

from ..support.clients import build
from ..support.process import TIMEOUT_S, read_line, start

DESCRIPTORS = 1024
SAMPLE_INTERVAL_S = 0.1


def worker_command(client):
    """Builds the worker of a client, and returns its command. A suffix of the name is a flag."""
    language, *forms = client.split("-")
    return build(language, "overload") + [f"--{form}" for form in forms]


class Load:
    """A worker that holds its locks, and the peaks of its resources."""

    def __init__(self, stack, command, environment, log):
        limited = ["prlimit", f"--nofile={DESCRIPTORS}", *command]
        self._process = start(stack, limited, signal.SIGKILL, env=environment, stdin=subprocess.PIPE, stderr=log)
        self._proc = Path(f"/proc/{self._process.pid}")
        self._connections = 0
        self._threads = 0
        line = read_line("the worker", self._process)
        if line != "ready":
            raise RuntimeError(f"the worker printed {line!r} instead of 'ready'")

    def start_callers(self):
        self._process.stdin.write(b"go\n")

    def observe(self, seconds):
        """Samples connections and threads for this long."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            status = dict(line.split(":", 1) for line in (self._proc / "status").read_text().splitlines())
            self._threads = max(self._threads, int(status["Threads"]))
            self._connections = max(self._connections, self._count_sockets())
            time.sleep(SAMPLE_INTERVAL_S)

    def stop_callers(self):
        """Returns the worker's report, with the peaks. The callers' own threads do not count."""
        self._process.stdin.write(b"stop\n")
        report = json.loads(read_line("the worker", self._process))
        threads = self._threads - report.pop("callerThreads")
        return {**report, "connections": self._connections, "threads": threads}

    def close(self):
        """Lets the worker close its client, and returns its exit code."""
        self._process.stdin.close()
        return self._process.wait(TIMEOUT_S)

    def _count_sockets(self):
        count = 0
        for descriptor in os.scandir(self._proc / "fd"):
            with suppress(FileNotFoundError):
                count += os.readlink(descriptor).startswith("socket:")
        return count
