#!/usr/bin/env python3
"""Runs Evermind and etcd under faults that do not end, and prints a Markdown table.

`gaps` measures the longest time between two grants. It fails if Evermind stops serving where etcd
serves, if it looks healthy without granting, or if a `lock run` loses its lock where either serves.
`alerts` fails unless the first alert points to the fault.
`recovery` lowers the load after 40 s, and fails unless Evermind then serves despite the fault.

Needs root, EVERMIND_BIN, and the programs ip, tc, nft, strace, etcd and prometheus.
EVERMIND_TIMING=wan selects the other timing profile.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from machine import FAULTS
from systems import SYSTEMS

TARGETS = ["leader", "follower", "all"]
PHASES = ["running", "crashed"]
TRIAL = Path(__file__).resolve().with_name("trial.py")


def trial(arguments, logs):
    """The namespaces end all processes of a trial. Its files are in memory, so only the fault slows a disk."""
    isolate = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        try:
            output = subprocess.check_output([*isolate, sys.executable, "-B", TRIAL, *arguments], cwd=directory, text=True)
        finally:
            for log in Path(directory).glob("*.log") if logs else []:
                shutil.copy(log, logs / "-".join([*arguments, log.name]))
    print(*arguments[1:], output, end="", file=sys.stderr)
    return json.loads(output)


def print_table(header, rows):
    for row in [header, ["---"] * len(header), *rows]:
        print("|", " | ".join(row), "|")


def cell(phase):
    text = f"{phase['gap_s']:.1f}" if phase["serves"] else "stops"
    return text + " †" * phase["healthy_without_grants"] + " ‡" * phase["grants_without_health"]


def lost_locks(result):
    if not result:
        return ""
    return f"{sum(len(result[phase]['losses']) for phase in PHASES)} of {result['running']['holders']}"


def report_gaps(cases, systems, results):
    columns = [(system, phase) for phase in PHASES for system in systems]
    rows = [[*case, *(cell(results[system, case][phase]) for system, phase in columns)] for case in cases]
    for row, case in zip(rows, cases):
        row.append(lost_locks(results.get(("evermind", case))))
    print_table(["fault", "on", *map(", ".join, columns), "evermind, lost locks"], rows)
    print("\n† healthy although nothing was granted for 10 s; ‡ no node healthy for 10 s although locks were granted")
    for case in cases if "evermind" in systems else []:
        for phase in PHASES:
            own = results["evermind", case][phase]
            is_possible = any(results[system, case][phase]["serves"] for system in systems)
            if own["healthy_without_grants"] or (is_possible and (own["losses"] or not own["serves"])):
                yield case


def report_alerts(cases, _systems, results):
    rows = []
    for case in cases:
        result = results["evermind", case]
        alerts = set(result["alerts"])
        _, expected = FAULTS[case[0]]
        rows.append([*case, ", ".join(result["alerts"]) or "none", str(result["after_s"]), "; ".join(result["doctor"])])
        if not alerts <= expected or (expected and not alerts):
            yield case
    print_table(["fault", "on", "first alert", "after (s)", "doctor"], rows)


def report_recovery(cases, systems, results):
    times = {case: [results[system, case]["after_s"] for system in systems] for case in cases}
    rows = [[*case, *("stops" if after_s is None else str(after_s) for after_s in times[case])] for case in cases]
    print_table(["fault", "on", *(f"{system}, ten grants after (s)" for system in systems)], rows)
    return [case for case in cases if "evermind" in systems and results["evermind", case]["after_s"] is None]


REPORTS = {"gaps": report_gaps, "alerts": report_alerts, "recovery": report_recovery}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("mode", choices=REPORTS)
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=list(FAULTS))
    parser.add_argument("--targets", nargs="+", choices=TARGETS, default=TARGETS)
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, default=list(SYSTEMS))
    parser.add_argument("--jobs", type=int, default=6, help="number of clusters that run at the same time")
    parser.add_argument("--logs", type=Path, help="existing directory that receives the logs of the nodes")
    args = parser.parse_args()
    os.environ["EVERMIND_BIN"] = os.path.abspath(os.environ.get("EVERMIND_BIN") or parser.error("set EVERMIND_BIN"))
    systems = ["evermind"] if args.mode == "alerts" else args.systems
    cases = [(fault, on) for fault in args.faults for on in (["all"] if fault == "none" else args.targets)]
    runs = [(system, case) for case in cases for system in systems]
    with ThreadPoolExecutor(args.jobs) as pool:
        results = dict(zip(runs, pool.map(lambda run: trial([args.mode, run[0], *run[1]], args.logs), runs)))
    failed = sorted(set(REPORTS[args.mode](cases, systems, results)))
    for fault, target in failed:
        print(f"FAILED: {sys.argv[0]} {args.mode} --faults {fault} --targets {target}", file=sys.stderr)
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
