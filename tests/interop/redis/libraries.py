"""Runs unmodified Redis lock libraries against Evermind: see README.md."""

import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from ..support.entry import start_suite, to_repeat
from ..support.process import until
from .libraries_programs import LIBRARIES, node, python
from .libraries_scenario import FIRST, LONG_MS, SECOND, SHORT_MS, Scenario, post
from .servers import Evermind, Redis


def real_redis(stack):
    server = Redis(stack, "requirepass secret")
    server.addresses, server.password = [server.address], "secret"
    server.url = "redis://default:secret@{}:{}".format(*server.address)
    return server


def check_counter(stack, name, server):
    """Checks a mutex that counts its holders with WATCH and MULTI. One process for each node competes for it."""
    urls = [f"redis://default:{server.password}@{host}:{port}" for host, port in server.addresses]
    scenarios = [Scenario(stack, name, server, REDIS_URL=url) for url in (urls * 3)[:3]]
    key, inside = f"{name}:contend", threading.Lock()

    def compete(scenario):
        expect = scenario.program.expect
        for _ in range(30):
            until("the lock is free", lambda: expect("true false", "acquire", FIRST, key, LONG_MS) == "true", 90, 0)
            assert inside.acquire(blocking=False), "the lock has two holders"
            expect("false", "acquire", SECOND, key, LONG_MS)
            inside.release()
            expect("done", "release", FIRST, key)

    with ThreadPoolExecutor(len(scenarios)) as pool:
        list(pool.map(compete, scenarios))
    scenario = scenarios[0]
    if isinstance(server, Evermind):
        acquire = {**scenario.native_lock(key), "lease": LONG_MS, "wait": 0}
        assert post(server, "acquire", acquire) == 423, "the guide says that a count of 0 keeps HTTP clients out"
    key = f"{name}:expire"
    scenario.program.expect("true", "acquire", FIRST, key, SHORT_MS)
    until("the lock expires", lambda: scenario.program.expect("true false", "acquire", SECOND, key, LONG_MS) == "true")


def run(names, arguments, stack):
    for name in names:
        LIBRARIES[name].install()
    server = real_redis(stack) if arguments.control else Evermind(stack)

    def check(name):
        with ExitStack() as programs:
            scenario = Scenario(programs, name, server)
            scenario.hold()
            if scenario.library.is_counter:
                check_counter(programs, name, server)
                return
            scenario.expire("release")
            if scenario.library.can_extend:
                scenario.expire("extend")
            if not arguments.control:
                scenario.exclude_native()
            if not arguments.quick and (scenario.library.can_extend or scenario.library.renews_itself):
                scenario.outlast()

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
    parser.add_argument("--quick", action="store_true", help="only redis-py and Node.js, without the long job")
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
