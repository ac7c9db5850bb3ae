"""Reads the resources that processes use: see proc(5)."""

import os
import re
import time
from pathlib import Path

from ..support.process import output


def cpu_s(pid):
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def memory_mb(pid):
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") // 10**6


def connections_opened():
    """Returns the number of TCP connections that this machine has ever tried to open."""
    names, values = (line.split() for line in Path("/proc/net/snmp").read_text().splitlines() if line[:4] == "Tcp:")
    return int(values[names.index("ActiveOpens")])


def active_clients(url, seconds):
    """Returns the number of connections to a node that have had a response in the last `seconds`."""
    port = url.rsplit(":", 1)[1]
    sockets = output("ss", "-HOnti", "state", "established", f"dport = :{port}").splitlines()
    # ss omits a value of 0.
    silences = (re.search(r"lastrcv:(\d+)", socket) for socket in sockets)
    return sum(not silence or int(silence[1]) <= seconds * 1000 for silence in silences)


def measure(nodes, workers, holders, seconds):
    """Observes the processes with these ids for a while."""
    cpu_before = {pid: cpu_s(pid) for pid in nodes + workers}
    opened_before = connections_opened()
    time.sleep(seconds)
    cores = {pid: (cpu_s(pid) - before) / seconds for pid, before in cpu_before.items()}
    return {
        "nodeCores": [round(cores[pid], 2) for pid in nodes],
        "clientCores": round(sum(cores[pid] for pid in workers), 2),
        "coresPer1000Holders": {
            name: round(sum(cores[pid] for pid in pids) * 1000 / max(1, holders), 4)
            for name, pids in {"nodes": nodes, "clients": workers}.items()
        },
        "nodeMb": [memory_mb(pid) for pid in nodes],
        "nodeFiles": [len(os.listdir(f"/proc/{pid}/fd")) for pid in nodes],
        "newConnectionsPerSecond": round((connections_opened() - opened_before) / seconds),
    }
