"""Reads the resources that processes use: see proc(5)."""

import os
import time
from pathlib import Path


def cpu_s(pid):
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def memory_mb(pid):
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") // 10**6


def connections_opened():
    """Returns the number of TCP connections that this machine has ever opened."""
    names, values = (line.split() for line in Path("/proc/net/snmp").read_text().splitlines() if line[:4] == "Tcp:")
    return int(values[names.index("ActiveOpens")])


def measure(nodes, workers, seconds):
    """Observes the processes with these ids for a while."""
    cpu_before = {pid: cpu_s(pid) for pid in nodes + workers}
    opened_before = connections_opened()
    time.sleep(seconds)
    cores = {pid: (cpu_s(pid) - before) / seconds for pid, before in cpu_before.items()}
    return {
        "nodeCores": [round(cores[pid], 2) for pid in nodes],
        "clientCores": round(sum(cores[pid] for pid in workers), 2),
        "nodeMb": [memory_mb(pid) for pid in nodes],
        "nodeFiles": [len(os.listdir(f"/proc/{pid}/fd")) for pid in nodes],
        "newConnectionsPerSecond": round((connections_opened() - opened_before) / seconds),
    }
