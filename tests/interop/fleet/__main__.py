"""Runs a fleet of separate clients over TLS, and counts the locks that they lose: see README.md."""

import json
import math
import signal
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from ..support.cluster import Cluster
from ..support.entry import start_suite, to_repeat
from ..support.process import BINARY, TIMEOUT_S, output, read_line, run, start, until
from . import usage
from .cpu_limit import with_cpu_limit
from .etcd import Etcd

WORKERS = Path(__file__).parent / "workers"
# A client of etcd has three connections, and a process may have only 20,000 files.
CLIENTS_PER_WORKER = 6000


class Fleet:
    """The processes that run the clients."""

    def __init__(self, stack, program, environment, arguments):
        self._clients = clients = arguments.clients
        count = max(2, math.ceil(clients / CLIENTS_PER_WORKER))
        self._workers = []
        for number in range(count):
            share = len(range(number, clients, count))
            command = [program, f"-clients={share}", f"-lease={arguments.lease}s", f"-interval={count / arguments.rate}s"]
            self._workers.append(start(stack, command, signal.SIGKILL, env=environment, stdin=subprocess.PIPE))
        self.pids = [worker.pid for worker in self._workers]

    def report(self):
        for worker in self._workers:
            worker.stdin.write(b"\n")
        reports = [json.loads(read_line("a worker", worker)) for worker in self._workers]
        counts = {name: sum(report[name] for report in reports) for name in ("held", "refused", "noRoom", "lost")}
        return {**counts, "error": max(report["error"] for report in reports)}

    def has_started(self):
        """Returns True once every client has started. Ends the run if a lock is lost before."""
        report = self.report()
        if report["lost"]:
            sys.exit(f"FAILED: a lock was lost when {report['held']} had been granted\n{to_repeat(*sys.argv[1:])}")
        return report["held"] + report["refused"] == self._clients


def kill(cluster, observe):
    with cluster.without_leader():
        observe()


def stop(cluster, observe):
    with cluster.with_frozen_leader():
        observe()


def restart(cluster, observe):
    for node in cluster.nodes:
        cluster.restart(node)
        run(BINARY, "cluster", "wait", env=cluster.environment)
    observe()


FAULTS = {"kill": kill, "stop": stop, "restart": restart}


def has_limits(arguments):
    """Returns True if the nodes get a limit, which the fleet must exceed."""
    return bool(arguments.max_connections or arguments.node_cores)


def measure(stack, program, arguments):
    """Runs one fleet on a new cluster, and returns its report."""
    cluster = Etcd(stack) if arguments.system == "etcd" else Cluster(stack, uses_tls=True)
    for node in cluster.nodes if has_limits(arguments) else []:
        if arguments.max_connections:
            node["command"].append(f"--max-connections={arguments.max_connections}")
        if arguments.node_cores:
            node["command"] = with_cpu_limit(stack, node["command"], arguments.node_cores)
        cluster.restart(node)
    fleet = Fleet(stack, program, cluster.environment, arguments)
    start_s = TIMEOUT_S + arguments.clients / arguments.rate
    until("every client has started", fleet.has_started, start_s, interval_s=1)
    # Every lock is renewed at least once, or else it is lost.
    observed_s = arguments.lease + 1
    resources = usage.measure([node["pid"] for node in cluster.nodes], fleet.pids, observed_s)
    lost = {"none": fleet.report()["lost"]}
    for fault in arguments.fault:
        FAULTS[fault](cluster, lambda: time.sleep(observed_s))
        lost[fault] = fleet.report()["lost"] - sum(lost.values())
    return {**fleet.report(), "lost": lost, **resources}


def problems(report, arguments):
    """Returns the requirements that a report does not meet."""
    checks = {"locks were lost": not any(report["lost"].values())}
    if has_limits(arguments):
        checks["no lock was granted"] = report["held"] > 0
        checks["no client was told that there is no room"] = report["noRoom"] > 0
        checks["clients were refused for another reason"] = report["refused"] == report["noRoom"]
    else:
        checks["clients were refused"] = report["refused"] == 0
    return [message for message, holds in checks.items() if not holds]


def describe(report):
    return (
        "{held} held, {refused} refused ({noRoom} for lack of room), lost {lost}; nodes: cores {nodeCores}, MB {nodeMb}, files {nodeFiles}; "
        "clients: {clientCores} cores, {newConnectionsPerSecond} new connections a second {error}"
    ).format(**report)


def main():
    parser = start_suite(__doc__)
    parser.add_argument("--clients", type=int, default=8000, help="default: %(default)s")
    parser.add_argument("--lease", type=int, default=10, help="in seconds (default: %(default)s)")
    parser.add_argument("--rate", type=int, default=400, help="clients that start each second (default: %(default)s)")
    parser.add_argument("--fault", choices=FAULTS, nargs="+", default=[], help="in this order (default: none)")
    parser.add_argument("--max-connections", type=int, help="of each node; some clients must then be turned away")
    parser.add_argument("--node-cores", type=float, help="a CPU limit, with the same requirement (needs root)")
    parser.add_argument("--system", choices=["evermind", "etcd"], default="evermind", help="default: %(default)s")
    parser.add_argument("--runs", type=int, default=1, help="default: %(default)s")
    parser.add_argument("--json", action="store_true", help="print one JSON object for each run")
    arguments = parser.parse_args()
    if arguments.system == "etcd" and (arguments.fault or has_limits(arguments)):
        parser.error("etcd runs without --fault, --max-connections and --node-cores")
    if min(arguments.runs, arguments.clients, arguments.lease, arguments.rate) < 1:
        parser.error("--runs, --clients, --lease and --rate must be at least 1")
    program = WORKERS / "bin" / arguments.system
    output("go", "build", "-o", program, f"./{arguments.system}", cwd=WORKERS)

    found = []
    for number in range(1, arguments.runs + 1):
        print(f"run {number} of {arguments.runs}: starting {arguments.clients} clients", file=sys.stderr)
        with ExitStack() as stack:
            report = measure(stack, program, arguments)
        print(json.dumps(report) if arguments.json else describe(report))
        found += problems(report, arguments)
    if found:
        sys.exit(f"FAILED: {'; '.join(found)}\n{to_repeat(*sys.argv[1:])}")


if __name__ == "__main__":
    main()
