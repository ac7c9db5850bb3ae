"""Limits the CPU time of a process, as a container's limit does: see cgroups(7). Needs root."""

from pathlib import Path

from ..support.process import until

PERIOD_US = 100_000
ROOT = Path("/sys/fs/cgroup")


def limit_cpu(stack, pid, cores):
    """Moves a process into a control group of its own, until `stack` ends."""
    is_version_2 = (ROOT / "cgroup.controllers").exists()
    parent = ROOT if is_version_2 else ROOT / "cpu"
    group = parent / f"evermind-fleet-{pid}"
    group.mkdir()
    stack.callback(until, "the control group is empty", lambda: _remove(group))
    quota_us = round(cores * PERIOD_US)
    if is_version_2:
        (group / "cpu.max").write_text(f"{quota_us} {PERIOD_US}")
    else:
        (group / "cpu.cfs_quota_us").write_text(str(quota_us))
    (group / "cgroup.procs").write_text(str(pid))


def _remove(group):
    try:
        for pid in (group / "cgroup.procs").read_text().split():
            (group.parent / "cgroup.procs").write_text(pid)
        group.rmdir()
    except OSError:
        return False
    return True
