"""Shows a Redis failover giving one lock to two clients, and the same program on Evermind: see README.md."""

import signal
import subprocess
import sys
import time
from contextlib import ExitStack
from typing import NamedTuple

from ..support.entry import start_suite, to_repeat
from ..support.process import TIMEOUT_S, log_directory, read_line, start
from .failover_systems import PASSWORD, EvermindCluster, RedisWithSentinel
from .servers import HERE, python_with_redis

INCREMENTS = 4


class Outcome(NamedTuple):
    holders: int
    counter: int
    # True if both clients have completed their work at another server than the failed one.
    have_moved: bool


SYSTEMS = {
    "redis": (RedisWithSentinel, Outcome(holders=2, counter=INCREMENTS - 1, have_moved=True)),
    "evermind": (EvermindCluster, Outcome(holders=1, counter=INCREMENTS, have_moved=True)),
}

# The steps that failover_client.py reports.
STEPS = {
    "holds": "gets the lock from {server}, and reads {detail}",
    "refused": "is refused by {server}: the lock is held",
    "failed": "gets a {detail}, and tries again",
    "released": "writes {detail}, and releases the lock",
    "lost": "writes {detail}, and learns only from its release that the lock was gone",
}


class Narrator:
    def __init__(self):
        self._began = time.monotonic()

    def say(self, actor, text):
        print(f"  {time.monotonic() - self._began:4.1f} s  {actor:<5}  {text}")


class Client:
    """A process of failover_client.py."""

    def __init__(self, stack, name, command, system, narrator):
        self._name = name
        self._names = system.names
        self._narrator = narrator
        self._process = start(stack, command, signal.SIGKILL, stdin=subprocess.PIPE)
        self._said = set()
        self.port = None

    def proceed(self):
        self._said.clear()
        self._process.stdin.write(b"\n")
        return self

    def until(self, *steps):
        """Narrates the client's steps, without repetitions, until it reports one of `steps`. Returns that step."""
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline:
            step, port, *detail = read_line(self._name, self._process).split()
            self.port = int(port)
            text = STEPS[step].format(server=self._names.get(self.port), detail="".join(detail))
            if text not in self._said:
                self._said.add(text)
                self._narrator.say(self._name, text)
            if step in steps:
                return step
        raise TimeoutError(f"{self._name} reported none of {steps} in {TIMEOUT_S} s")

    def finish(self):
        self.proceed().until("released", "lost")


def demonstrate(stack, directory, system, python):
    """Plays one sequence of events, which is the same for both systems."""
    counter = directory / "counter"
    counter.write_text("0")
    command = [python, str(HERE / "failover_client.py"), str(counter), system.master_name, PASSWORD]
    command += [f"{host}:{port}" for host, port in system.sentinels]
    narrator = Narrator()
    alice, bob = (Client(stack, name, command, system, narrator) for name in ("Alice", "Bob"))

    for client in alice, bob:
        client.proceed().until("holds")
        client.finish()

    system.cut_replication()
    primary = system.names[system.primary]
    narrator.say("FAULT", f"the replication of {primary} is cut; clients still reach it")
    alice.proceed().until("holds")

    system.kill_primary()
    narrator.say("FAULT", f"{primary} is killed, while Alice is still working under the lock")
    if bob.proceed().until("holds", "refused") == "holds":
        holders = 2
        narrator.say("!!!", "Alice and Bob both hold the lock")
        bob.finish()
        alice.finish()
    else:
        holders = 1
        alice.finish()
        bob.until("holds")
        bob.finish()
    return Outcome(holders, int(counter.read_text()), system.primary not in (alice.port, bob.port))


def main():
    parser = start_suite(__doc__)
    parser.add_argument("--only", choices=SYSTEMS, help="run one system")
    only = parser.parse_args().only
    python = python_with_redis()
    print("Alice and Bob run the same redis-py program, which increments a counter in a file under a lock.")
    print("Each increments it twice. After the first round, the primary fails.")
    for name in [only] if only else SYSTEMS:
        kind, expected = SYSTEMS[name]
        print(f"\n{kind.title}\n")
        try:
            with ExitStack() as stack:
                directory = log_directory(stack, "failover")
                outcome = demonstrate(stack, directory, kind(stack, directory), python)
                assert outcome == expected, f"expected {expected}, but got {outcome}"
        except Exception:
            print(to_repeat("--only", name), file=sys.stderr)
            raise
        verdict = "No increment is lost" if outcome.counter == INCREMENTS else "An increment is lost"
        print(f"\n  Holders at once: {outcome.holders}. The counter is {outcome.counter} of {INCREMENTS}. {verdict}.")


if __name__ == "__main__":
    main()
