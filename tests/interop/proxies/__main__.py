"""Checks that long waits keep their order behind real proxies, while nodes freeze and the proxies restart."""

import json
import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack

from ..support import clients
from ..support.cluster import Cluster
from ..support.entry import start_suite, to_repeat
from ..support.http_calls import call
from ..support.process import log_directory, read_line, start, until
from .proxy import KINDS, Proxy

# Longer than the cluster keeps the position of a waiter at a dead node.
FROZEN_S = 10


class Waiter:
    """A client with default settings, behind the driver of the conformance suite."""

    def __init__(self, stack, language, cluster, urls):
        self._language = language
        command = clients.build(language, "driver")
        self._process = start(stack, command, signal.SIGKILL, stdin=subprocess.PIPE, env=cluster.environment)
        self.send("connect", endpoints=urls, apiKey=cluster.api_key)
        self.result()

    def send(self, op, **fields):
        self._process.stdin.write(json.dumps({"id": op, "op": op, **fields}).encode() + b"\n")

    def result(self):
        result = json.loads(read_line(self._language, self._process))
        assert result["type"] == "ok", f"{self._language}: {result}"
        return result


class Queue:
    """A held lock, for which one client of each language waits through a proxy."""

    def __init__(self, stack, cluster, key, proxy, languages):
        self._cluster = cluster
        self._key = key
        self._call("/lock/acquire", {"key": key, "uuid": "first", "lease": 86_400_000})
        self._waiters = [Waiter(stack, language, cluster, proxy.urls) for language in languages]
        for count, waiter in enumerate(self._waiters, 1):
            waiter.send("lock", key=key, wait="forever")
            until(f"a client waits behind {key}", lambda count=count: len(self._positions()) == count)
        self._tickets = self._positions()

    def check(self):
        """Fails unless every waiter is connected, and has its first ticket."""
        until(f"the waiters behind {self._key} have their positions", lambda: self._positions() == self._tickets, 20)

    def drain(self):
        """Releases the lock, and fails unless the waiters get it in order."""
        self._call("/lock/release", {"key": self._key, "uuid": "first"})
        for waiter in self._waiters:
            assert waiter.result()["remaining"] > 5000, "the grant had less than half of its lease"
            waiter.send("end", of="lock")
            waiter.result()

    def _positions(self):
        waiters = self._call(f"/v1/waiters?key={self._key}")["waiters"]
        return [waiter["ticket"] for waiter in waiters if waiter["connected"]]

    def _call(self, path, body=None):
        status, response = call(self._cluster.urls[0] + path, self._cluster.api_key, body)
        assert status == 200, response
        return response


def freeze(node):
    os.kill(node["pid"], signal.SIGSTOP)
    try:
        time.sleep(FROZEN_S)
    finally:
        os.kill(node["pid"], signal.SIGCONT)


def run(stack, arguments):
    directory = log_directory(stack, "proxies")
    cluster = Cluster(stack)
    proxies = {kind: Proxy(stack, kind, directory / kind, cluster.urls) for kind in arguments.proxy}
    queues = [Queue(stack, cluster, kind, proxy, arguments.language) for kind, proxy in proxies.items()]
    began = time.monotonic()
    # Each node in turn, so that every waiter and the leader are hit.
    faults = {f"freezing node {number}": (freeze, node) for number, node in enumerate(cluster.nodes, 1)}
    faults |= {f"restarting {kind}": (Proxy.restart, proxy) for kind, proxy in proxies.items()}
    faults["nothing more"] = (lambda _: None, None)
    for number, (name, (inject, target)) in enumerate(faults.items(), 1):
        time.sleep(max(0, began + arguments.seconds * number / len(faults) - time.monotonic()))
        print(f"{time.monotonic() - began:4.0f} s: {name}", file=sys.stderr)
        inject(target)
        for queue in queues:
            queue.check()
    for queue in queues:
        queue.drain()
    print(f"{len(queues) * len(arguments.language)} waits kept their order for {arguments.seconds} s")


def main():
    parser = start_suite(__doc__)
    # Longer than one window, so that every wait is renewed.
    parser.add_argument("--seconds", type=int, default=620, help="of waiting (default: %(default)s)")
    parser.add_argument("--proxy", choices=KINDS, nargs="+", default=list(KINDS), help="default: all")
    parser.add_argument("--language", choices=clients.LANGUAGES, nargs="+", default=clients.LANGUAGES)
    arguments = parser.parse_args()
    try:
        with ExitStack() as stack:
            run(stack, arguments)
    except AssertionError as error:
        sys.exit(f"FAILED: {error}\n{to_repeat(*sys.argv[1:])}")


if __name__ == "__main__":
    main()
