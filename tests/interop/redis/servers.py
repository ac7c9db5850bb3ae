"""Starts Evermind and Redis, and installs redis-py."""

import fcntl
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

from ..support.cluster import Cluster
from ..support.process import ROOT, free_port, output, start, temporary_directory, until

HERE = Path(__file__).resolve().parent
# Installed libraries are kept here between runs.
TARGET = ROOT / "target" / "redis-tests"


class Evermind(Cluster):
    """A development cluster of `$EVERMIND_BIN`, which ends with `stack`."""

    def __init__(self, stack, nodes=3):
        super().__init__(stack, nodes)
        self.password = self.api_key
        self.addresses = [redis_address(node) for node in self.nodes]
        host, port = self.addresses[0]
        self.url = f"redis://default:{self.password}@{host}:{port}"

    def sentinels(self):
        """Returns the Redis addresses with the leader's first, so that a client loses its Sentinel with its master."""
        leader = redis_address(self.leader())
        return sorted(self.addresses, key=lambda address: address != leader)


def redis_address(node):
    """Returns the host and the Redis port of a node that `evermind dev --json` has described."""
    command = node["command"]
    host, port = command[command.index("--redis-listen") + 1].rsplit(":", 1)
    return host, int(port)


class Redis:
    """A process of `$REDIS_SERVER`, or of `redis-server`, with the lines `config`. It ends with `stack`."""

    def __init__(self, stack, *config, is_sentinel=False):
        directory = temporary_directory(stack, "redis")
        self.address = ("127.0.0.1", free_port())
        self.url = "redis://{}:{}".format(*self.address)
        lines = ["bind 127.0.0.1", f"port {self.address[1]}", f"dir {directory}", "logfile redis.log", *config]
        # A Sentinel writes its state to this file.
        file = directory / "redis.conf"
        file.write_text("".join(f"{line}\n" for line in lines))
        command = [os.environ.get("REDIS_SERVER", "redis-server"), str(file)]
        self.process = start(stack, command + ["--sentinel"] * is_sentinel, signal.SIGKILL)
        until("Redis listens", self._is_listening)

    def _is_listening(self):
        assert self.process.poll() is None, f"Redis exited with {self.process.returncode}"
        with socket.socket() as probe:
            return probe.connect_ex(self.address) == 0


def python_with_redis():
    """Returns the path of a Python that has only redis-py."""
    return python_with(HERE / "requirements.txt", TARGET / "venv")


def python_with(requirements, venv):
    """Installs a file of requirements into a virtual environment, once, and returns the path of its Python.

    A file `.python-version` beside the requirements selects another version of Python.
    """
    base = sys.executable
    if (pin := requirements.with_name(".python-version")).exists():
        version = pin.read_text().strip()
        # pyenv needs PYENV_VERSION to find it.
        environment = os.environ | {"PYENV_VERSION": version}
        base = output(f"python{version}", "-c", "import sys; print(sys.executable)", env=environment).strip()
    wanted = f"# {output(base, '-VV')}{requirements.read_text()}"
    python = str(venv / "bin" / "python")
    installed = venv / "requirements.txt"
    TARGET.mkdir(parents=True, exist_ok=True)
    with open(TARGET / "venv.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not installed.exists() or installed.read_text() != wanted:
            subprocess.run([base, "-m", "venv", "--clear", venv], check=True)
            output(python, "-m", "pip", "install", "-q", "--disable-pip-version-check", "-r", requirements)
            installed.write_text(wanted)
    return python
