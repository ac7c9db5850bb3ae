"""Runs a fleet of separate clients over TLS, and counts the locks that they lose: see README.md."""

import json
import math
import resource
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from ..support.cluster import Cluster
from ..support.entry import start_suite, to_repeat
from ..support.process import TIMEOUT_S, output, read_line, start, until
from . import usage
from .cpu_limit import with_cpu_limit
from .etcd import Etcd
from .faults import FAULTS

WORKERS = Path(__file__).parent / "workers"
OPEN_FILES = 20_000
# A client may have a connection to each of three nodes, and further handshakes in progress.
CLIENTS_PER_WORKER = OPEN_FILES // 5
# The lease that each library renews by default.
DEFAULT_LEASE_S = {"evermind": 30, "etcd": 60}
# A larger fleet finds the limits of the machine, whose cores it shares with the nodes.
GATE_CLIENTS_MAX = 5_000


class EarlyLoss(Exception):
    """A lock was lost before every client had started."""


class Fleet:
    """The processes that run the clients."""

    def __init__(self, stack, program, environment, arguments):
        self._clients = clients = arguments.clients
        count = max(2, math.ceil(clients / CLIENTS_PER_WORKER))
        self._workers = []
        for number in range(count):
            share = len(range(number, clients, count))
            command = [program, f"-clients={share}", f"-interval={count / arguments.rate}s"]
            if arguments.lease:
                command.append(f"-lease={arguments.lease}s")
            self._workers.append(start(stack, command, signal.SIGKILL, env=environment, stdin=subprocess.PIPE))
        self.pids = [worker.pid for worker in self._workers]

    def report(self):
        for worker in self._workers:
            worker.stdin.write(b"\n")
        reports = [json.loads(read_line("a worker", worker)) for worker in self._workers]
        counts = {name: sum(report[name] for report in reports) for name in ("held", "refused", "noRoom", "lost", "dials")}
        return {**counts, "error": max(report["error"] for report in reports)}

    def has_started(self):
        """Returns True once every client has started. Raises EarlyLoss if a lock is lost before."""
        report = self.report()
        if report["lost"]:
            raise EarlyLoss("a lock was lost when {held} had been granted: {error}".format(**report))
        return report["held"] + report["refused"] == self._clients


def has_limits(arguments):
    """Returns True if the nodes get a limit, which the fleet must exceed."""
    return bool(arguments.max_connections or arguments.node_cores)


def is_gate(arguments):
    """Returns True if a lost lock or a refusal fails the run. A node with a limit must protect the clients that it admits."""
    return arguments.system == "evermind" and (arguments.clients <= GATE_CLIENTS_MAX or has_limits(arguments))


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
    lease_s = arguments.lease or DEFAULT_LEASE_S[arguments.system]
    holders = fleet.report()["held"]
    resources = usage.measure([node["pid"] for node in cluster.nodes], fleet.pids, holders, lease_s)
    lost = {"none": fleet.report()["lost"]}
    failovers = []
    for fault in arguments.fault:
        dials_before = fleet.report()["dials"]
        displaced = FAULTS[fault](cluster, lease_s)
        attempts = fleet.report()["dials"] - dials_before
        each = round(attempts / max(1, displaced), 2)
        failovers.append({"fault": fault, "displaced": displaced, "attempts": attempts, "attemptsPerClient": each})
        lost[fault] = lost.get(fault, 0) + fleet.report()["lost"] - sum(lost.values())
    return {**fleet.report(), "lost": lost, **resources, "failovers": failovers}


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
    summary = (
        "{held} held, {refused} refused ({noRoom} for lack of room), lost {lost}; nodes: cores {nodeCores}, MB {nodeMb}, files {nodeFiles}; "
        "clients: {clientCores} cores, {newConnectionsPerSecond} new connections a second {error}\n"
        "  cores per 1,000 holders: {coresPer1000Holders[nodes]} for all nodes, {coresPer1000Holders[clients]} for the clients"
    ).format(**report)
    line = "  {fault}: {displaced} clients displaced, {attempts} connection attempts, {attemptsPerClient} per client"
    return "\n".join([summary, *(line.format(**failover) for failover in report["failovers"])])


def raise_file_limit(clients):
    """Raises the limit on open files, which the nodes and the workers inherit."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    needed = min(OPEN_FILES, 1024 + 3 * clients)
    if most < needed:
        sys.exit(f"this fleet needs {needed} open files, but the limit is {most}\nhint: raise `ulimit -Hn`")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


def main():
    parser = start_suite(__doc__)
    parser.add_argument("--clients", type=int, default=10_000, help="default: %(default)s")
    parser.add_argument("--lease", type=int, help="in seconds (default: the lease of the library)")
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
    numbers = (arguments.runs, arguments.clients, arguments.lease, arguments.rate)
    if any(number is not None and number < 1 for number in numbers):
        parser.error("--runs, --clients, --lease and --rate must be at least 1")
    raise_file_limit(arguments.clients)
    program = WORKERS / "bin" / arguments.system
    output("go", "build", "-o", program, f"./{arguments.system}", cwd=WORKERS)

    found = []
    for number in range(1, arguments.runs + 1):
        print(f"run {number} of {arguments.runs}: starting {arguments.clients} clients", file=sys.stderr)
        try:
            with ExitStack() as stack:
                report = measure(stack, program, arguments)
        except EarlyLoss as loss:
            summary = str(loss)
            found.append(summary)
        else:
            print(json.dumps(report) if arguments.json else describe(report))
            summary = f"{report['held']} held, {report['refused']} refused, {sum(report['lost'].values())} lost"
            found += problems(report, arguments)
        print(f"measured: fleet {' '.join(sys.argv[1:])}: {summary}", file=sys.stderr)
    if found and is_gate(arguments):
        sys.exit(f"FAILED: {'; '.join(found)}\n{to_repeat(*sys.argv[1:])}")


if __name__ == "__main__":
    main()
