"""Overloads each client while nodes hang, and checks its locks, time limits and resources: see README.md."""

import itertools
import json
import os
import shutil
import signal
import sys
import tempfile
import traceback
from contextlib import ExitStack
from pathlib import Path

from ..support.entry import start_suite, to_repeat
from ..support.process import BINARY
from .load import Load, worker_command
from .tls_cluster import TlsCluster

# The threads of a client, from docs/internals/internal-limits.md#clients: (in all, for each endpoint).
THREADS_MAX = {
    "rust": (0, 0),
    "typescript": (0, 0),
    "typescript-fetch": (0, 0),
    "python": (10, 1),
    "python-asyncio": (0, 1),
    "go": (0, 0),
    "java": (12, 24),
}
# A runtime has threads of its own: for its scheduler, compiler and garbage collector.
RUNTIME_THREADS = 20 + 2 * os.cpu_count()
# For each endpoint, from the same table. No acquire of this test is queued at a node.
REQUESTS_MAX = 24
# A runtime wakes itself through socket pairs.
RUNTIME_SOCKETS = 4
# The default `timeout`, and the time that thousands of callers need to get a CPU core after it.
CALL_MAX_MS = 3000 + 1000

# The size of the cluster, and the number of nodes that hang.
SCENARIOS = {"stall": (3, 3), "one-hangs": (3, 1), "two-hang": (5, 2)}
STALL_S = 1.5
# Longer than a lease, so that every lock must be renewed after the fault has begun.
LOAD_S = 11


def measure(stack, directory, command, scenario, arguments):
    """Runs one scenario on a new cluster, and returns the report."""
    size, hanging = SCENARIOS[scenario]
    cluster = TlsCluster(stack, arguments.binary, directory, size)
    environment = {**cluster.environment, "LOCKS": str(arguments.locks), "CALLERS": str(arguments.callers)}
    load = Load(stack, command, environment, stack.enter_context(open(directory / "worker.log", "ab")))

    # The worst node to lose is the one that the client uses. It tries the others in a random order.
    used = cluster.leader_in_use()
    paused = [(used + offset) % size for offset in range(hanging)]
    cluster.send_signal(signal.SIGSTOP, paused)
    load.start_callers()
    load.observe(STALL_S)
    if scenario == "stall":
        cluster.send_signal(signal.SIGCONT, paused)
    load.observe(LOAD_S - STALL_S)

    report = load.stop_callers()
    held = cluster.count_locks((used - 1) % size, "held-")
    return {**report, "held": held, "exitCode": load.close()}


def problems(report, client, scenario, arguments):
    """Returns the requirements that a report does not meet."""
    size, _ = SCENARIOS[scenario]
    threads, threads_per_endpoint = THREADS_MAX[client]
    threads_max = RUNTIME_THREADS + threads + size * threads_per_endpoint
    uses_fetch = client == "typescript-fetch"
    # Node's `fetch` continues the handshake of an aborted request, while the next request opens a connection.
    connections_per_request = 2 if uses_fetch else 1
    connections_max = RUNTIME_SOCKETS + size * REQUESTS_MAX * connections_per_request
    checks = {
        "the client reported lost locks": report["lost"] == 0,
        f"the cluster has {report['held']} of {arguments.locks} locks": report["held"] == arguments.locks,
        f"an acquire took more than {CALL_MAX_MS} ms": report["longestAcquireMs"] <= CALL_MAX_MS,
        f"a release took more than {CALL_MAX_MS} ms": report["longestReleaseMs"] <= CALL_MAX_MS,
        # A client that fails every call at once would meet the time limits.
        "most calls failed": report["succeeded"] > sum(report["failed"].values()),
        "there are fewer successes than callers": report["succeeded"] >= arguments.callers,
        f"more than {connections_max} connections": report["connections"] <= connections_max,
        f"more than {threads_max} threads": report["threads"] <= threads_max,
        f"the worker exited with {report['exitCode']}": report["exitCode"] == 0,
    }
    if uses_fetch:
        checks[f"{report['requests']} requests to one endpoint at once"] = 0 < report["requests"] <= REQUESTS_MAX
    return [message for message, holds in checks.items() if not holds]


def describe(report):
    return (
        "{client:16} {scenario:9} {lost} lost, {succeeded} succeeded, failed {failed}, "
        "longest acquire {longestAcquireMs:.0f} ms and release {longestReleaseMs:.0f} ms, "
        "{connections} connections, {threads} threads"
    ).format(**report)


def run(client, command, scenario, arguments):
    """Runs and reports one scenario. Returns whether it passed."""
    directory = Path(tempfile.mkdtemp(prefix="evermind-overload-"))
    try:
        with ExitStack() as stack:
            report = measure(stack, directory, command, scenario, arguments)
        found = problems(report, client, scenario, arguments)
        report = {"client": client, "scenario": scenario, **report, "problems": found}
        print(json.dumps(report) if arguments.json else describe(report))
    except Exception:
        found = [traceback.format_exc()]
    if not found:
        shutil.rmtree(directory)
        return True
    hint = to_repeat(client, "--scenario", scenario, "--callers", arguments.callers, "--locks", arguments.locks)
    print(f"FAILED: {'; '.join(found)}\nthe logs are in {directory}\n{hint}", file=sys.stderr)
    return False


def main():
    parser = start_suite(__doc__)
    parser.add_argument("clients", nargs="*", default=list(THREADS_MAX), help=f"default: {' '.join(THREADS_MAX)}")
    parser.add_argument("--scenario", choices=SCENARIOS, action="append", help="repeatable (default: all)")
    parser.add_argument("--runs", type=int, default=1, help="of each client and scenario (default: %(default)s)")
    parser.add_argument("--callers", type=int, default=2000, help="default: %(default)s")
    parser.add_argument("--locks", type=int, default=5000, help="default: %(default)s")
    parser.add_argument("--json", action="store_true", help="print one JSON object for each run")
    arguments = parser.parse_args()
    if not set(arguments.clients) <= set(THREADS_MAX):
        parser.error(f"the clients are {' '.join(THREADS_MAX)}")
    if arguments.runs < 1:
        parser.error("--runs must be at least 1")
    binary = shutil.which(BINARY)
    if not binary:
        parser.error("set EVERMIND_BIN to the path of an optimised evermind binary")
    arguments.binary = os.path.abspath(binary)

    commands = {client: worker_command(client) for client in arguments.clients}
    runs = itertools.product(range(arguments.runs), commands, arguments.scenario or SCENARIOS)
    passed = [run(client, commands[client], scenario, arguments) for _, client, scenario in runs]
    print(f"{sum(passed)} of {len(passed)} runs passed", file=sys.stderr)
    sys.exit(0 if all(passed) else 1)


if __name__ == "__main__":
    main()
