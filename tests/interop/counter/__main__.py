"""Increments one fenced counter from five languages while faults happen: see README.md."""

import itertools
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from ..support.clients import LANGUAGES, build
from ..support.cluster import Cluster
from ..support.database import Database
from ..support.entry import start_suite, to_repeat
from ..support.holders import Library, LockRun, losses, start_holders
from ..support.process import until
from .checks import problems
from .worker import LEASE_S, Worker


def contend(workers, cluster, paused):
    """Lets all workers increment, while the leader is killed and one worker is paused."""
    done = threading.Event()

    def work(worker):
        while not done.is_set():
            if worker.read():
                worker.write()

    def await_progress():
        before = [(worker, len(worker.acknowledged)) for worker in workers]
        for worker, count in before:
            until(f"{worker.name} increments", lambda: done.is_set() or len(worker.acknowledged) > count)

    with ThreadPoolExecutor(len(workers)) as pool:
        tasks = [pool.submit(work, worker) for worker in workers]
        for task in tasks:
            task.add_done_callback(lambda _: done.set())
        try:
            await_progress()
            # Most increments happen here, because the faults stall the lock.
            done.wait(1)
            with cluster.without_leader():
                await_progress()
            # This pause begins at any point: in the queue, in a statement, or in the release.
            with paused.pause():
                done.wait(1.2 * LEASE_S)
            await_progress()
        finally:
            done.set()
    for task in tasks:
        task.result()


def write_late(holder, successor):
    """Pauses `holder` after its read until `successor` has read. Returns whether its write was accepted.

    The successor has not written yet, so only a fence that was raised by its read can reject the write.
    """
    until(f"{holder.name} reads", holder.read)
    with holder.pause():
        until(f"{successor.name} reads", successor.read)
    is_accepted = holder.write()
    assert successor.write(), f"the write of {successor.name}, the newest holder, was rejected"
    return is_accepted


def control(workers, database):
    """Checks that the same late write loses an update without the fence, and that this is reported."""
    database.restart_without_fence()
    for worker in workers:
        worker.acknowledged.clear()
    write_late(*workers[:2])
    found = problems(workers, database)
    assert found and found[0].startswith("lost update"), f"the control lost no update: {found}"
    print(f"control without the fence, as expected: {found[0]}")


def run(languages, seconds, stack):
    commands = {language: build(language, "counter") for language in languages}
    drivers = {language: build(language, "driver") for language in languages}
    database = Database(stack)
    cluster = Cluster(stack)
    environment = {**cluster.environment, **database.environment}
    # A late write needs a second process.
    names = languages if len(languages) > 1 else languages * 2
    workers = [Worker(stack, name, commands[name], environment) for name in names]
    libraries = {name: Library(stack, driver, environment) for name, driver in drivers.items()}
    holders = start_holders({"lock-run": LockRun(stack, environment), **libraries}, offsets_s=(0, 2, 4))

    started = time.monotonic()
    for turn in itertools.count():
        # However slow the machine is, each worker is the paused holder at least once.
        if turn >= len(workers) and time.monotonic() - started >= seconds:
            break
        holder, successor = workers[turn % len(workers)], workers[(turn + 1) % len(workers)]
        contend(workers, cluster, holder)
        assert not write_late(holder, successor), (
            f"the late write of {holder.name} was accepted after {successor.name} had read: "
            + "; ".join(problems(workers, database))
        )
        holder.late_writes += 1
    elapsed = time.monotonic() - started

    for worker in workers:
        print(worker.report())
    found = problems(workers, database) + losses(holders, cluster)
    assert not found, "; ".join(found)
    value = database.value()
    control(workers, database)
    return (
        f"{value} increments by {', '.join(languages)} in {elapsed:.0f} s, none lost; "
        f"{cluster.kills} leaders killed, {turn} late writes rejected, {len(holders)} holders kept their locks"
    )


def main():
    parser = start_suite(__doc__)
    parser.add_argument("--seconds", type=float, default=25, help="minimum duration (default: 25)")
    parser.add_argument("--languages", default=",".join(LANGUAGES), help="default: %(default)s")
    arguments = parser.parse_args()
    languages = arguments.languages.split(",")
    if not set(languages) <= set(LANGUAGES):
        parser.error(f"the languages are {','.join(LANGUAGES)}")
    if left_out := [language for language in LANGUAGES if language not in languages]:
        print(f"not run: the fenced counter in {', '.join(left_out)}")
    try:
        with ExitStack() as stack:
            print(run(languages, arguments.seconds, stack))
    except Exception:
        traceback.print_exc()
        sys.exit(f"FAILED; {to_repeat(*sys.argv[1:])}")


if __name__ == "__main__":
    main()
