"""Runs unmodified Redis lock libraries against Evermind: see README.md."""

import os
import sys
import time
import traceback
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from ..support.entry import start_suite, to_repeat
from ..support.http_calls import call
from ..support.process import until
from .libraries_programs import LIBRARIES, Program, node, python
from .resp import Connection
from .servers import Evermind, Redis

# Only SHORT_MS runs out during a test.
SHORT_MS, LONG_MS, LONGER_MS = 1_000, 600_000, 3_600_000
FIRST, SECOND = 0, 1


class Scenario:
    """The checks of one library. Each uses a key of its own, and two holders in one process."""

    def __init__(self, stack, name, server, **variables):
        self.name = name
        self.library = LIBRARIES[name]
        self.server = server
        self.program = Program(stack, name, {**os.environ, "REDIS_URL": server.url, **variables})

    def remaining_ms(self, key):
        with Connection(self.server.addresses[0], self.server.password) as connection:
            connection.call("SELECT", self.library.database)
            return connection.call("PTTL", self.library.prefix + key).value

    def hold(self):
        key, expect = f"{self.name}:hold", self.program.expect
        expect("true", "acquire", FIRST, key, LONG_MS)
        expect("false", "acquire", SECOND, key, LONGER_MS)
        assert LONG_MS / 2 < self.remaining_ms(key) <= LONG_MS, "the lock lacks its expiry"
        if self.library.can_extend:
            expect("true", "extend", FIRST, key, LONGER_MS)
            assert LONG_MS < self.remaining_ms(key) <= LONGER_MS, "the lock was not extended"
        expect("true done", "release", FIRST, key)
        expect("true", "acquire", SECOND, key, LONG_MS)
        expect("true done", "release", SECOND, key)
        assert self.remaining_ms(key) == -2, "the lock was not released"

    def expire(self, late_action):
        """Lets a lock expire while the second holder polls. The first then extends or releases it."""
        key, expect = f"{self.name}:late-{late_action}", self.program.expect

        def acquire(holder, lease_ms):
            return expect("true false", "acquire", holder, key, lease_ms) == "true"

        started = time.monotonic()
        # On a slow machine, a Redlock client gives up a lock that has too little time left.
        until("the first holder has the lock", lambda: acquire(FIRST, SHORT_MS))
        until("the lock expires", lambda: acquire(SECOND, LONG_MS))
        # Both servers count whole milliseconds.
        assert (time.monotonic() - started) * 1000 >= SHORT_MS - 2, "the lock expired early"
        expect("false done" if self.library.is_safe else "true done", late_action, FIRST, key, LONGER_MS)
        is_untouched = 0 < self.remaining_ms(key) <= LONG_MS
        assert is_untouched == self.library.is_safe, f"after a late {late_action}, {is_untouched=}"

    def exclude_native(self):
        key, expect = f"{self.name}:native", self.program.expect
        database = f"db{self.library.database}:" if self.library.database else ""
        lock = {"key": database + self.library.prefix + key, "uuid": str(uuid.uuid4())}
        acquire = {**lock, "lease": LONG_MS, "wait": 0}
        expect("true", "acquire", FIRST, key, LONG_MS)
        assert post(self.server, "acquire", acquire) == 423, "an HTTP client was not refused"
        expect("true done", "release", FIRST, key)
        assert post(self.server, "acquire", acquire) == 200, "an HTTP client did not get the free lock"
        expect("false", "acquire", FIRST, key, LONG_MS)
        assert post(self.server, "release", lock) == 200, "the HTTP client lost its lock"
        expect("true", "acquire", FIRST, key, LONG_MS)

    def fail_over(self, fault):
        """Takes the master away with `fault`. The program must find the next one, where it still has its lock."""
        key, program = f"{self.name}:{fault.__name__}", self.program

        def answer(*command):
            """Repeats a command after errors, as an application would."""
            return until(f"{command} is answered", lambda: {program.ask(*command)} & {"true", "false", "done"}).pop()

        program.expect("true", "acquire", FIRST, key, LONG_MS)
        with fault():
            assert answer("extend", FIRST, key, LONGER_MS) == "true", "the lock was lost"
            assert answer("acquire", SECOND, key, LONG_MS) == "false", "the lock has two holders"
            assert answer("release", FIRST, key) != "false", "the lock was lost"
            assert answer("acquire", SECOND, key, LONG_MS) == "true", "the lock was not released"


def post(cluster, action, body):
    """Sends a request to the HTTP API, and returns its status."""
    return call(f"{cluster.urls[0]}/lock/{action}", cluster.api_key, body)[0]


def real_redis(stack):
    server = Redis(stack, "requirepass secret")
    server.addresses, server.password = [server.address], "secret"
    server.url = "redis://default:secret@{}:{}".format(*server.address)
    return server


def run(names, arguments, stack):
    for name in names:
        LIBRARIES[name].install()
    server = real_redis(stack) if arguments.control else Evermind(stack)

    def check(name):
        with ExitStack() as programs:
            scenario = Scenario(programs, name, server)
            scenario.hold()
            scenario.expire("release")
            if scenario.library.can_extend:
                scenario.expire("extend")
            if not arguments.control:
                scenario.exclude_native()

    # The checks spend most of their time waiting for expiries.
    with ThreadPoolExecutor(3) as pool:
        for name, task in [(name, pool.submit(check, name)) for name in names]:
            assert not task.exception(), f"{name} failed: {''.join(traceback.format_exception(task.exception()))}"
            print(f"{name}: passed")
    moving = [name for name in names if arguments.failover and LIBRARIES[name].tests_failover]
    for name in moving:
        for state, fault in [("killed", server.without_leader), ("frozen", server.with_frozen_leader)]:
            sentinels = ",".join(f"{host}:{port}" for host, port in server.sentinels())
            with ExitStack() as programs:
                Scenario(programs, name, server, REDIS_SENTINELS=sentinels).fail_over(fault)
            print(f"{name}: kept its lock when the leader was {state}")
    return f"{len(names)} lock clients passed on {type(server).__name__}, {len(moving)} of them also in a failover"


def main():
    parser = start_suite(__doc__)
    parser.add_argument("names", nargs="*", metavar="LIBRARY", help=f"default: {' '.join(LIBRARIES)}")
    parser.add_argument("--quick", action="store_true", help="only the libraries for Python and Node.js")
    modes = parser.add_mutually_exclusive_group()
    modes.add_argument("--failover", action="store_true", help="also use Sentinel, and kill and freeze the leader")
    modes.add_argument("--control", action="store_true", help="use a real Redis instead")
    arguments = parser.parse_args()
    if not set(arguments.names) <= set(LIBRARIES):
        parser.error(f"the libraries are {' '.join(LIBRARIES)}")
    names = arguments.names or list(LIBRARIES)
    if arguments.quick:
        names = [name for name in names if LIBRARIES[name].install in (python, node)]
    try:
        with ExitStack() as stack:
            print(run(names, arguments, stack))
    except Exception:
        traceback.print_exc()
        sys.exit(f"FAILED; {to_repeat(*sys.argv[1:])}")


if __name__ == "__main__":
    main()
