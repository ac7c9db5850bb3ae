"""Limits the CPU time of a process, as a container's limit does: see cgroups(7). Needs root."""

import tempfile
from pathlib import Path

from ..support.process import until

PERIOD_US = 100_000
ROOT = Path("/sys/fs/cgroup")


def with_cpu_limit(stack, command, cores):
    """Returns a command that runs `command` in a control group of its own, which ends with `stack`."""
    is_version_2 = (ROOT / "cgroup.controllers").exists()
    parent = ROOT if is_version_2 else ROOT / "cpu"
    group = Path(tempfile.mkdtemp(prefix="evermind-fleet-", dir=parent))
    stack.callback(until, "the control group is empty", lambda: _remove(group))
    quota_us = round(cores * PERIOD_US)
    if is_version_2:
        (group / "cpu.max").write_text(f"{quota_us} {PERIOD_US}")
    else:
        (group / "cpu.cfs_quota_us").write_text(str(quota_us))
    # A node reads its limit when it starts, and must keep the limit when a fault restarts it.
    return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(group / "cgroup.procs"), *command]


def _remove(group):
    try:
        for pid in (group / "cgroup.procs").read_text().split():
            (group.parent / "cgroup.procs").write_text(pid)
        group.rmdir()
    except OSError:
        return False
    return True
