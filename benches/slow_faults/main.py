#!/usr/bin/env python3
"""Runs Evermind and etcd under faults, and prints Markdown tables.

`gaps` measures the longest time between two grants, and counts the elections. It fails if Evermind stops
serving with a working majority, if it looks healthy without granting, or if a `lock run` loses its lock
where Evermind serves. Four jobs have the default lease, and four have 10 s.
`alerts` fails unless the first alert points to the fault. It leaves out pauses and long round trips.
`recovery` lowers the load after 40 s, and fails unless Evermind then serves despite the fault.
`failovers` kills, stops or cuts off the leader 20 times, and measures the time without a grant. It fails
if a call of the command line fails, a job loses its lock, or a queue of waiters changes its order.
`regions` runs Evermind with round trips of 30, 80 and 150 ms. It measures latency and throughput at each
node, and the time without a grant when the leader's region is lost. It fails if that loss fails a call
or costs a job its lock, or if the load causes an election.

No figure of etcd fails a run. Nor does the loss of a lock of 10 s in a delay above the 2 s that the
guarantee covers.

Needs root, EVERMIND_BIN, /dev/net/tun, and the programs ip, tc, nft, strace, etcd and prometheus.
"""

import argparse
import json
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import reports
from failovers import KINDS
from load import TRIAL_S_MAX
from machine import FAULTS, ROUTE_CHANGE_S
from systems import SYSTEMS

TARGETS = ["leader", "follower", "all"]
# The queues of an overloaded link hide a collapse for about half a minute.
RUNNING_S = 90
COUNT = 20
# More failovers could outlast the loops of a trial.
COUNT_MAX = 100
TRIAL = Path(__file__).resolve().with_name("trial.py")
REPORTS = {
    "gaps": reports.report_gaps,
    "alerts": reports.report_alerts,
    "recovery": reports.report_recovery,
    "failovers": reports.report_failovers,
    "regions": reports.report_regions,
}


def trial(args, system, case):
    """The namespaces end all processes of a trial. Its files are in memory, so only the fault slows a disk."""
    isolate = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    options = {"running_s": args.running_s, "count": args.count, "server_flags": shlex.split(args.server_flags)}
    command = ["setpriv", "--pdeathsig", "KILL", *isolate, sys.executable, "-B", TRIAL, json.dumps([args.mode, system, case, options])]
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        try:
            output = subprocess.check_output(command, cwd=directory, text=True)
        except subprocess.CalledProcessError:
            print_failure(args, case)
            raise
        finally:
            for log in Path(directory).glob("*.log") if args.logs else []:
                shutil.copy(log, args.logs / "-".join([args.mode, system, *case, log.name]))
    print(system, *case, output, end="", file=sys.stderr)
    return json.loads(output)


def print_failure(args, case):
    names = ["kinds"] if args.mode == "failovers" else ["faults", "targets"]
    flags = [f"--{name}={value}" for name, value in zip(names, case)]
    if args.count != COUNT:
        flags.append(f"--count={args.count}")
    if args.running_s != RUNNING_S:
        flags.append(f"--running-s={args.running_s}")
    if args.server_flags:
        flags.append(f"--server-flags={args.server_flags}")
    print("FAILED:", shlex.join([sys.argv[0], args.mode, *flags]), file=sys.stderr)


def select_cases(args):
    if args.mode == "regions":
        return [()]
    if args.mode == "failovers":
        return [(kind,) for kind in args.kinds]
    faults = [fault for fault in args.faults if args.mode != "alerts" or FAULTS[fault][1] is not None]
    return [(fault, on) for fault in faults for on in (["all"] if fault == "none" else args.targets)]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("mode", choices=REPORTS)
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=list(FAULTS))
    parser.add_argument("--targets", nargs="+", choices=TARGETS, default=TARGETS)
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, default=list(SYSTEMS))
    parser.add_argument("--running-s", type=int, default=RUNNING_S, help="seconds before `gaps` kills the leader")
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=list(KINDS), help="kinds of failover")
    parser.add_argument("--count", type=int, default=COUNT, help="number of failovers of each kind")
    parser.add_argument("--server-flags", default="", help="for `evermind serve`: --server-flags='--election-timeout 2s'")
    parser.add_argument("--jobs", type=int, default=6, help="number of clusters that run at the same time")
    parser.add_argument("--logs", type=Path, help="existing directory that receives the logs of the nodes")
    args = parser.parse_args()
    if not ROUTE_CHANGE_S < args.running_s <= TRIAL_S_MAX // 2:
        parser.error(f"--running-s must be from {ROUTE_CHANGE_S + 1} to {TRIAL_S_MAX // 2}")
    if not 1 <= args.count <= COUNT_MAX:
        parser.error(f"--count must be from 1 to {COUNT_MAX}")
    os.environ["EVERMIND_BIN"] = os.path.abspath(os.environ.get("EVERMIND_BIN") or parser.error("set EVERMIND_BIN"))
    systems = ["evermind"] if args.mode in ("alerts", "regions") else args.systems
    cases = select_cases(args) or parser.error("no alert is specified for these faults")
    runs = [(system, case) for case in cases for system in systems]
    with ThreadPoolExecutor(args.jobs) as pool:
        results = dict(zip(runs, pool.map(lambda run: trial(args, *run), runs)))
    failed = sorted(set(REPORTS[args.mode](cases, systems, results)))
    for case in failed:
        print_failure(args, case)
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
