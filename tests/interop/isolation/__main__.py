"""Checks that an attacker takes no lock away, causes no election, and makes no node grow: see README.md."""

import asyncio
import json
import resource
import signal
import subprocess
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from ..redis.libraries_programs import LIBRARIES
from ..support.entry import start_suite, to_repeat
from ..support.process import ROOT, read_line, start
from . import resources
from .attack import SANDBOX
from .cluster import Target
from .mix import ATTACKERS, ATTACKS, BACKGROUND, CONNECTIONS_MAX, CROWD_SIZE, PHASES, omitted_names, weight
from .report import latencies, load_problems, verdicts
from .victim import LEASE_S, REDISSON, Holders, Probes

ALL_PERMISSIONS = ["acquire", "read", "force", "long_lease", "freeze"]


class Run:
    """A cluster with the victim's holders, and a generator that is ready to attack."""

    def __init__(self, stack, arguments):
        self._arguments = arguments
        self._omitted = omitted_names(arguments.without, arguments.attacker)
        self.problems, self._rows, self._times_s = [], [], {}
        self._loss_count = 0
        # The kernel kills a holder when the thread that has started it ends, so the pool lasts for the run.
        self._pool = stack.enter_context(ThreadPoolExecutor(8))
        self._arrivals = []
        self._cluster = cluster = Target(stack, arguments.workers)
        licence = cluster.create_licence("victim")
        api_key = cluster.create_key(licence, "acquire", "read")
        self._start_generator(stack, licence)
        self._probes = Probes(cluster.addresses, api_key)
        self._holders = Holders(stack, cluster, api_key)
        for number, node in enumerate(cluster.addresses):
            self._holders.add_lock_run(number, node)
            self._holders.add_redisson(number, node)
        print(f"before the attack: {latencies(asyncio.run(self._probes.measure(2))[0])}")
        self._first_term = self._term = cluster.term()

    def attack(self, index, phase, seconds):
        self._tell([phase, seconds])
        nodes = self._cluster.addresses
        newcomers = [(self._holders.add_lock_run, f"{phase}.{number}", node) for number, node in enumerate(nodes)]
        # Starting a JVM takes seconds of CPU time, so the nodes take turns.
        newcomers.append((self._holders.add_redisson, phase, nodes[index % len(nodes)]))
        self._arrivals += [self._pool.submit(self._arrive, phase, seconds / 3, *newcomer) for newcomer in newcomers]
        # A crowd has more callers than the nodes have places, and a busy node takes minutes to admit them.
        is_crowded = sum(attack.connections for attack in PHASES[phase]) >= CROWD_SIZE
        (times_s, refusals), (usage, excesses) = asyncio.run(self._observe(seconds, CONNECTIONS_MAX * is_crowded))
        rows = json.loads(read_line("the generator", self._generator))
        print(f"{phase}, {seconds:.0f} s: {latencies(times_s)}; hostile outcomes: {verdicts(rows)}\n  {usage}")
        for attack, request, verdict, outcome, count in sorted(rows) if self._arguments.verbose else []:
            print(f"  {count:8} {verdict:9} {attack}: {request}: {outcome}")
        self._rows += rows
        for protocol, samples in times_s.items():
            self._times_s.setdefault(protocol, []).extend(samples)
        for refusal, count in refusals.items():
            self._fail(f"{phase}: the victim's {refusal} ({count} times)")
        for excess in excesses:
            self._fail(f"{phase}: {excess}")
        self._check(phase)

    def finish(self):
        self._generator.kill()
        for arrival in self._arrivals:
            arrival.result()
        # Redisson does not report a watchdog that has given up. Its lock expires within one lease.
        time.sleep(LEASE_S)
        self._check("after the attack")
        attacks = BACKGROUND + [attack for phase in self._arguments.phases for attack in PHASES[phase]]
        for problem in load_problems([attack for attack in attacks if attack.name not in self._omitted], self._rows):
            self._fail(problem)
        print(f"all phases: {latencies(self._times_s)}")
        locks = len(self._holders.keys) + self._loss_count
        print(f"{self._loss_count} of {locks} locks were lost, and the term rose by {self._term - self._first_term}")

    def _start_generator(self, stack, licence_of_victim):
        command = [sys.executable, "-m", f"{__package__}.generator", *self._omitted]
        self._generator = start(stack, command, signal.SIGKILL, stdin=subprocess.PIPE, cwd=ROOT)
        cluster, attacker = self._cluster, self._arguments.attacker
        tenant = "hostile" if attacker == "tenant" else "victim"
        licence = licence_of_victim if attacker == "read-only" else cluster.create_licence(tenant)
        permissions = ["read"] if attacker == "read-only" else ALL_PERMISSIONS
        terms = {"prefix": SANDBOX} if attacker == "confined" else {}
        credentials = {
            "licence_key": licence["licenceKey"],
            "full_key": cluster.create_key(licence, *ALL_PERMISSIONS),
            "hostile_keys": [cluster.create_key(licence, *permissions, **terms) for _ in range(self._arguments.keys)],
        }
        self._tell({"nodes": cluster.addresses, "attacker": attacker, **credentials})
        read_line("the generator", self._generator)

    async def _observe(self, seconds, connections):
        return await asyncio.gather(self._probes.measure(seconds), resources.watch(self._cluster, seconds, connections))

    def _tell(self, message):
        self._generator.stdin.write(json.dumps(message).encode() + b"\n")

    def _arrive(self, phase, delay_s, add, name, node):
        time.sleep(delay_s)
        try:
            add(name, node)
        except (AssertionError, OSError) as error:
            self._fail(f"{phase}: a new client got no lock: {error}")

    def _check(self, phase):
        if losses := self._holders.new_losses(self._cluster.victim_keys):
            self._loss_count += len(losses)
            self._fail("\n    ".join([f"{phase}: locks were lost:", *losses]))
        if (term := self._cluster.term()) != self._term:
            self._fail(f"{phase}: there was an election: the term went from {self._term} to {term}")
            self._term = term

    def _fail(self, problem):
        self.problems.append(problem)
        print(f"  PROBLEM: {problem}")


def run(stack, arguments):
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    assert files_max >= 3 * CROWD_SIZE, f"too few open files are allowed\nhint: ulimit -n {3 * CROWD_SIZE}"
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    LIBRARIES[REDISSON].install()
    print(f"attacker: {ATTACKERS[arguments.attacker]}; API keys: {arguments.keys}; worker threads of each node: {arguments.workers}")
    test = Run(stack, arguments)
    for index, phase in enumerate(arguments.phases):
        test.attack(index, phase, arguments.seconds * weight(phase) / sum(map(weight, arguments.phases)))
    test.finish()
    assert not test.problems, f"the run had {len(test.problems)} problems; the first: {test.problems[0]}"


def main():
    parser = start_suite(__doc__)
    parser.add_argument("--seconds", type=int, default=600, help="the length of all phases together (default: 600)")
    parser.add_argument("--workers", type=int, default=1, help="the worker threads of each node (default: 1)")
    parser.add_argument("--attacker", choices=ATTACKERS, default="tenant", help="the attacker's keys (default: tenant)")
    parser.add_argument("--keys", type=int, choices=[2, 1000], default=2, help="their number (default: 2)")
    phases = f"default: {' '.join(PHASES)}"
    parser.add_argument("--phases", nargs="+", choices=PHASES, default=list(PHASES), metavar="PHASE", help=phases)
    parser.add_argument("--without", nargs="+", choices=ATTACKS, default=[], metavar="ATTACK", help="omit these attacks")
    parser.add_argument("--verbose", action="store_true", help="print the outcomes of each attack")
    arguments = parser.parse_args()
    try:
        with ExitStack() as stack:
            run(stack, arguments)
    except Exception:
        traceback.print_exc()
        sys.exit(f"FAILED; {to_repeat(*sys.argv[1:])}")


if __name__ == "__main__":
    main()
