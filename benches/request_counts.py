"""Counts a node's instructions and allocations for one whole request, from the socket to the response.

Run it from the root of the repository, with a `release` build of the server. It needs valgrind, and no idle machine:

    EVERMIND_BIN=target/release/evermind python3 -m benches.request_counts
"""

import argparse
import json
import os
import re
import signal
import socket
import uuid
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from typing import BinaryIO
from urllib.parse import urlsplit

from tests.interop.support.cluster import Cluster
from tests.interop.support.process import has_exited, run, temporary_directory, until

CLIENTS = 64
ROUNDS = 20
ALLOCATOR = re.compile(r"__rust_(alloc|alloc_zeroed|realloc)$")


class Client:
    """One connection, which numbers its operations as the client libraries do."""

    def __init__(self, stack: ExitStack, url: str, api_key: str) -> None:
        address = urlsplit(url)
        self.socket = stack.enter_context(
            socket.create_connection((address.hostname, address.port or 80), 60)
        )
        self.responses: BinaryIO = stack.enter_context(self.socket.makefile("rb"))
        self.uuid = uuid.uuid4()
        self.sequences: Iterator[int] = count(1)
        self.headers = (
            f"host: {address.netloc}\r\nauthorization: Bearer {api_key}\r\ncontent-type: application/json\r\n"
            f"user-agent: evermind-bench\r\nevermind-client: {self.uuid.hex}\r\n"
        )

    def send(self, operation: str, key: str) -> None:
        body = json.dumps({"key": f"{self.uuid.hex[:8]}/{key}", "uuid": str(self.uuid)})
        sequence = next(self.sequences)
        numbers = f"{sequence}/{sequence}" + ";open" * (sequence == 1)
        head = f"POST /lock/{operation} HTTP/1.1\r\n{self.headers}evermind-operation: {numbers}\r\n"
        self.socket.sendall(f"{head}content-length: {len(body)}\r\n\r\n{body}".encode())

    def receive(self) -> None:
        head = b"".join(iter(self.responses.readline, b"\r\n"))
        length = re.search(rb"content-length: (\d+)", head)
        body = self.responses.read(int(length[1])) if length else b""
        if not head.startswith(b"HTTP/1.1 200"):
            raise RuntimeError(f"a request failed: {head!r} {body!r}")


def cycles(clients: list[Client], pid: int, rounds: int) -> None:
    """Lets each client acquire and release `rounds` locks."""
    for key in range(rounds):
        for operation in ("acquire", "release"):
            # The node finds all requests at once, so that its batches do not depend on the machine's load.
            os.kill(pid, signal.SIGSTOP)
            for client in clients:
                client.send(operation, str(key))
            os.kill(pid, signal.SIGCONT)
            for client in clients:
                client.receive()


def totals(profile: str) -> tuple[int, int]:
    """Returns the instructions and the calls of the allocator in the output of callgrind."""
    instructions = sum(map(int, re.findall(r"^totals: (\d+)", profile, re.MULTILINE)))
    calls = re.findall(r"^cfn=(.*)\ncalls=(\d+)", profile, re.MULTILINE)
    return instructions, sum(
        int(times) for name, times in calls if ALLOCATOR.search(name)
    )


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--profile", type=Path, help="also write callgrind's output to this file"
    )
    arguments = parser.parse_args()
    with ExitStack() as stack:
        cluster = Cluster(stack, nodes=1, workers="1")
        node = cluster.nodes[0]
        file = temporary_directory(stack, "request-counts") / "callgrind.out"
        callgrind = [
            "valgrind",
            "--tool=callgrind",
            "--instr-atstart=no",
            "--compress-strings=no",
            "--fair-sched=yes",
        ]
        callgrind += ["--separate-threads=yes", f"--callgrind-out-file={file}"]
        node["command"] = [*callgrind, *node["command"]]
        cluster.restart(node)
        pid = node["pid"]
        clients = [Client(stack, node["http"], cluster.api_key) for _ in range(CLIENTS)]
        cycles(clients, pid, 2)
        run("callgrind_control", "--instr=on", pid)
        # Valgrind first translates the code, which takes long enough for timers to fire.
        cycles(clients, pid, 2)
        run("callgrind_control", "--zero", pid)
        cycles(clients, pid, ROUNDS)
        run("callgrind_control", "--dump", pid)
        os.kill(pid, signal.SIGKILL)
        until("the node has stopped", lambda: has_exited(pid))
        # The other threads write the log and the checkpoints, whose number depends on the time.
        threads = (path.read_text() for path in file.parent.glob(f"{file.name}.1-*"))
        profile = "".join(
            thread
            for thread in threads
            if "current_thread::Context>::run_task" in thread
        )
    if arguments.profile:
        arguments.profile.write_text(profile)
    instructions, allocations = (
        total / (2 * CLIENTS * ROUNDS) for total in totals(profile)
    )
    print(
        f"for each request: {instructions:,.0f} instructions, {allocations:.1f} allocations"
    )


if __name__ == "__main__":
    main()
