"""Describes the machine, and its load during a measurement."""

import ctypes
import os
import re
import resource
import statistics
import sys
import tempfile
import time
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path

from .measure import CLIENTS, Failure, run

# Each Redlock client has three connections.
OPEN_FILES_MIN = 3 * max(CLIENTS) + 1000
SYNCS = 500
IDLE_S = 3
PR_SET_CHILD_SUBREAPER = 36
PF_KTHREAD = 0x200000


def file_system() -> str:
    return run("findmnt", "--noheadings", "--output=FSTYPE", "--target", tempfile.gettempdir()).split()[-1]


def prepare() -> None:
    """Raises the limit on open files, and refuses a machine whose results would mislead."""
    _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    if limit < OPEN_FILES_MIN:
        raise Failure(f"a process may open only {limit} files\nhint: raise `ulimit -Hn` to {OPEN_FILES_MIN}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    if file_system() == "tmpfs":
        raise Failure("the temporary directory is in memory\nhint: set TMPDIR to a directory on a disk")


def describe() -> dict:
    cpus = Path("/proc/cpuinfo").read_text()
    model = re.search(r"^model name\s*: (.+)", cpus, re.MULTILINE)
    return {
        "cpu": " ".join(model[1].split()) if model else os.uname().machine,
        "isVirtual": " hypervisor" in cpus,
        "cores": len(os.sched_getaffinity(0)),
        "memoryGib": round(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30),
        "fileSystem": file_system(),
    }


def sync_ms() -> float:
    """Returns the median time of an `fdatasync` after an append of 4 KiB."""
    times = []
    with tempfile.TemporaryFile(buffering=0) as file:
        for _ in range(SYNCS):
            file.write(os.urandom(4096))
            start = time.perf_counter()
            os.fdatasync(file)
            times.append(time.perf_counter() - start)
    return statistics.median(times) * 1000


def ticks() -> dict[str, int]:
    """Returns CPU times since the boot. `others` is the time of all other programs and their ended children."""
    user, nice, system, idle, iowait, irq, softirq, steal = map(int, Path("/proc/stat").read_text().split()[1:9])
    busy = user + nice + system + irq + softirq
    others = 0
    for file in Path("/proc").glob("[0-9]*/stat"):
        # The process may have ended since the listing.
        with suppress(OSError):
            fields = file.read_text().rpartition(") ")[2].split()
            if int(file.parent.name) != os.getpid() and not int(fields[6]) & PF_KTHREAD:
                others += sum(map(int, fields[11:15]))
    return {"all": busy + idle + iowait + steal, "busy": busy, "steal": steal, "others": others}


def percent(name: str, before: dict, after: dict) -> float:
    return 100 * max(0, after[name] - before[name]) / (after["all"] - before["all"])


@contextmanager
def observed():
    """Yields a dictionary that has the conditions of the block once the block has ended."""
    # The children of a killed server would otherwise pass to init, and count as another program.
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    os.sync()
    conditions = {"date": datetime.now(UTC).date().isoformat(), "syncMs": sync_ms()}
    idle = ticks()
    time.sleep(IDLE_S)
    before = ticks()
    yield conditions
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    after = ticks()
    conditions["busyBeforePercent"] = percent("busy", idle, before)
    conditions["othersPercent"] = percent("others", before, after)
    conditions["stealPercent"] = percent("steal", before, after)
    print(f"== conditions: {conditions}", file=sys.stderr)
