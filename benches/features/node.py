"""A node with its state, the ways to reach it, and the CPU time of its processes."""

import ctypes
import json
import resource
import signal
import subprocess
import time
from collections.abc import Iterable, Sequence
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPResponse
from itertools import batched
from typing import Any

from tests.interop.redis.resp import Connection as RedisConnection
from tests.interop.support.cluster import Cluster
from tests.interop.support.process import TIMEOUT_S, run, start, temporary_directory

from .sizes import FREEZES, LICENCES, LOCKS, SESSIONS, SNAPSHOT, Size

DAY_MS = 86_400_000
BATCH_MAX = 256
LIBC = ctypes.CDLL(None)

type Json = dict[str, Any]


class Node:
    """A cluster of one node, which ends with `stack`."""

    refusals = 0
    """The number of 429 responses, and of searches that were given up."""

    def __init__(self, stack: ExitStack, binary: str, scale: float, divisor: int):
        self.binary = binary
        self.cluster = Cluster(stack, nodes=1, workers="1", binary=binary)
        self.directory = temporary_directory(stack, "features")
        self.environment = self.cluster.environment
        self._scale, self._divisor = scale, divisor
        self._clients = stack.enter_context(ExitStack())
        self._http: HTTPConnection | None = None
        self._redis: RedisConnection | None = None
        self._program: Program | None = None
        self._fill()

    @property
    def pid(self) -> int:
        return int(self.cluster.nodes[0]["pid"])

    def count(self, size: Size) -> int:
        return size.at(self._scale, self._divisor)

    def client_cpu_s(self) -> float:
        """Returns the CPU time of the ended commands and of the running program."""
        ended = resource.getrusage(resource.RUSAGE_CHILDREN)
        running = cpu_s(self._program.pid) if self._program else 0
        return ended.ru_utime + ended.ru_stime + running

    def disconnect(self) -> None:
        """Closes the connections, and stops the program."""
        self._clients.close()
        self._http = self._redis = self._program = None

    def connect(self, stack: ExitStack) -> HTTPConnection:
        address = self.cluster.urls[0].removeprefix("http://")
        return stack.enter_context(closing(HTTPConnection(address, timeout=TIMEOUT_S)))

    def send(self, to: HTTPConnection, request: str, body: object = None) -> None:
        """Sends a request such as `GET /v1/locks`, and leaves the response unread."""
        method, path = request.split()
        is_admin = path.startswith(("/admin", "/metrics"))
        token = self.cluster.admin_token if is_admin else self.cluster.api_key
        headers = {"Authorization": f"Bearer {token}"}
        if body is None:
            to.request(method, path, headers=headers)
        else:
            headers["Content-Type"] = "application/json"
            to.request(method, path, json.dumps(body).encode(), headers)

    def fetch(self, request: str, body: object = None) -> bytes:
        """Returns the body of a successful response."""
        self._http = self._http or self.connect(self._clients)
        self.send(self._http, request, body)
        return checked(self._http.getresponse()).read()

    def call(self, request: str, body: object = None) -> Any:
        return json.loads(self.fetch(request, body) or "null")

    def batch(self, operation: str, keys: Iterable[str], **terms: object) -> None:
        for some in batched(keys, BATCH_MAX):
            bodies = ({"key": key, "uuid": "batch", **terms} for key in some)
            operations = [{"op": operation, "body": body} for body in bodies]
            for result in self.call("POST /v1/batch", operations):
                assert result["status"] == 200, result

    def redis(self) -> RedisConnection:
        if not self._redis:
            host, port = self.cluster.nodes[0]["redis"].split(":")
            connection = RedisConnection((host, int(port)), self.cluster.api_key)
            self._redis = self._clients.enter_context(connection)
        return self._redis

    def command(self, *words: str) -> None:
        """Runs the `evermind` command of the node's own version."""
        token = {"EVERMIND_ADMIN_TOKEN": self.cluster.admin_token}
        options = {"cwd": self.directory, "stdin": subprocess.DEVNULL}
        run(self.binary, *words, env=self.environment | token, **options)

    def program(self, command: Sequence[str], greeting: str = "") -> Program:
        """Returns the running program, or starts it and awaits its reply to `greeting`."""
        if not self._program:
            self._program = Program(self._clients, command, self.environment)
            if greeting:
                self._program.write(greeting)
                self._program.read()
        return self._program

    def _fill(self) -> None:
        listed = self.count(SNAPSHOT)
        names = (
            f"listed/{n}" if n < listed else f"held/{n % 100}/{n}"
            for n in range(self.count(LOCKS))
        )
        self.batch("acquire", names, lease=DAY_MS)
        for _ in range(self.count(SESSIONS)):
            self.call("POST /v1/sessions", {"ttl": DAY_MS})
        for n in range(self.count(FREEZES)):
            freeze = {"key": f"frozen/{n}", "reason": "benchmark"}
            self.call("POST /admin/freezes/default", freeze)
        tenants = {f"team-{n}": f"team-{n}" for n in range(self.count(LICENCES))}
        for name, tenant in tenants.items():
            new = self.call("POST /admin/licences", {"name": name, "identity": tenant})
            self.call(f"POST /admin/licences/{new['id']}/keys", {})
        (self.directory / "licences.toml").write_text(
            "".join(
                f'[[licences]]\nname = "{name}"\ntenant = "{tenant}"\n'
                for name, tenant in (tenants | {"dev": "default"}).items()
            )
        )


class Program:
    """A process that reads lines, and writes lines of JSON."""

    def __init__(self, stack: ExitStack, command: Sequence[str], env: dict[str, str]):
        process = start(stack, command, signal.SIGKILL, env=env, stdin=subprocess.PIPE)
        self.pid: int = process.pid
        self._input = process.stdin
        self._output = open(process.stdout.fileno(), closefd=False)  # noqa: SIM115

    def write(self, line: str) -> None:
        self._input.write(f"{line}\n".encode())

    def read(self) -> Any:
        line = self._output.readline()
        assert line, "the program has exited"
        return json.loads(line)


def checked(response: HTTPResponse) -> HTTPResponse:
    assert response.status < 300, f"{response.status}: {response.read()!r}"
    return response


def cpu_s(pid: int) -> float:
    """Returns the CPU time of a process. /proc has it only in steps of 10 ms."""
    clock = ctypes.c_int()
    assert LIBC.clock_getcpuclockid(pid, ctypes.byref(clock)) == 0, f"{pid} has exited"
    return time.clock_gettime(clock.value)
