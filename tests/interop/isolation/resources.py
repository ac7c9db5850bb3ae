"""Samples what the nodes use during a phase, and judges whether it keeps growing."""

import asyncio
import os
import time
from pathlib import Path

SAMPLE_INTERVAL_S = 0.25
# A node's use may rise by this much in each quarter of a phase. Its caches, its history and its log grow up to their
# own bounds, so the memory needs a margin.
RISE_MAX = {"MiB of memory": 32, "threads": 1, "descriptors": 100}
# For each node, from docs/reference/limits.md.
LOG_BYTES_PER_S_MAX = 200 << 10


def usage(pid):
    status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return int(status["VmRSS"].split()[0]) >> 10, int(status["Threads"]), len(os.listdir(f"/proc/{pid}/fd"))


def growth(name, values):
    """Returns a problem if the lowest value rises from quarter to quarter. The first is the attack's start."""
    floors = [min(values[len(values) * part // 4 : len(values) * (part + 1) // 4]) for part in (1, 2, 3)]
    if all(later - earlier > RISE_MAX[name] for earlier, later in zip(floors, floors[1:])):
        return f"keeps growing: {', '.join(map(str, floors))} {name}"
    return None


async def watch(cluster, seconds, connections):
    """Returns a summary of the nodes' use in the next `seconds`, and the problems.

    Descriptors count as growth only above `connections`, the number that the attack keeps open at each node.
    """
    began, log_bytes = time.monotonic(), cluster.log_bytes()
    samples = []
    while len(samples) < 4 or time.monotonic() < began + seconds:
        samples.append([usage(node["pid"]) for node in cluster.nodes])
        await asyncio.sleep(SAMPLE_INTERVAL_S)
    log_rate = (cluster.log_bytes() - log_bytes) / (time.monotonic() - began) / len(cluster.nodes)
    problems, peaks = [], dict.fromkeys(RISE_MAX, 0)
    for node, of_node in zip(cluster.nodes, zip(*samples)):
        for name, values in zip(RISE_MAX, zip(*of_node)):
            peaks[name] = max(peaks[name], *values)
            expected = connections if name == "descriptors" else 0
            if problem := growth(name, [max(value, expected) for value in values]):
                problems.append(f"node {node['id']} {problem}")
    if log_rate > LOG_BYTES_PER_S_MAX:
        problems.append(f"each node logs {log_rate / 1024:.0f} KiB a second")
    summary = ", ".join(f"{peak} {name}" for name, peak in peaks.items())
    return f"a node had up to {summary}, and logged {log_rate / 1024:.0f} KiB a second", problems
