"""Times one row at the nodes of all binaries, in turn."""

import signal
import sys
import time
from collections.abc import Sequence
from http.client import HTTPException
from statistics import median
from typing import NamedTuple

from .node import Node, cpu_s
from .rows import Row

# A sample repeats its call for at least this long.
SAMPLE_S = 0.05
WARM_UP_S = 0.2
# Only a call that hangs takes this long.
CALL_MAX_S = 600


class Sample(NamedTuple):
    """The cost of one call, or of one of its items."""

    wall_us: float
    server_us: float
    client_us: float
    refused: float


def measure(row: Row, nodes: Sequence[Node], rounds: int) -> list[Sample | None]:
    """Returns the medians for each node, or `None` if the row has failed there."""
    samples: dict[Node, list[Sample]] = {node: [] for node in nodes}
    # The first round is the warm-up. Each round starts with another binary.
    for turn in range(1 + rounds):
        first = turn % len(nodes)
        for node in (*nodes[first:], *nodes[:first]):
            try:
                if node in samples:
                    least_s = SAMPLE_S if turn else WARM_UP_S
                    samples[node].append(sample(row, node, least_s))
            except (AssertionError, OSError, HTTPException) as error:
                del samples[node]
                name = f"{row.interface}: {row.feature}"
                print(f"error: {name}, with {node.binary}: {error}", file=sys.stderr)
    for node in nodes:
        node.disconnect()
    return [
        Sample(*map(median, zip(*samples[node][1:]))) if node in samples else None
        for node in nodes
    ]


def sample(row: Row, node: Node, least_s: float) -> Sample:
    count, items, node.refusals = node.count(row.size), 0, 0
    # A restarted node is a new process, whose CPU time starts at 0.
    server_before_s = {node.pid: cpu_s(node.pid)}
    client_before_s, began = node.client_cpu_s(), time.perf_counter()
    signal.signal(signal.SIGALRM, time_out)
    signal.alarm(CALL_MAX_S)
    try:
        while (wall_s := time.perf_counter() - began) < least_s:
            items += row.run(node, count)
    finally:
        signal.alarm(0)
    server_s = cpu_s(node.pid) - server_before_s.get(node.pid, 0)
    client_s = node.client_cpu_s() - client_before_s
    wall, server, client = (each * 1e6 / items for each in (wall_s, server_s, client_s))
    return Sample(wall, server, client, node.refusals / items)


def time_out(*_: object) -> None:
    raise TimeoutError(f"no result in {CALL_MAX_S} s")
