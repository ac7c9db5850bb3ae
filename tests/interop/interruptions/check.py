"""Checks that holders survive an interruption of 10 s, and stop in time if it does not end."""

import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from ..proxies.proxy import Proxy
from ..support.cluster import Cluster
from ..support.holders import LEASE_S, losses, sleep_until, start_holders
from ..support.http_calls import send
from ..support.process import log_directory
from .clients import connect
from .route import DROP, REFUSE, Route

INTERRUPTION_S = 10
# The interruption begins at about 13 s. That is just before a renewal for the first lock of a
# library, and for the second session or `lock run`.
OFFSETS_S = (0, 3.5, 5.5, 7.5)
SYMPTOMS = {"endless": "timed out", "dropped": "timed out", "refused": "refused", "proxy": "502", "restart": "refused"}

# The clients of all faults would overload a debug build if they started at once.
_starting = threading.Lock()


def assert_fails(url, symptom):
    """Checks that a fault has its effect."""
    try:
        send(f"{url}/readyz", "", timeout_s=2).close()
    except OSError as error:
        assert symptom in str(error), f"{url}: expected {symptom}, but got {error}"
    else:
        raise AssertionError(f"{url} responds during its interruption")


def overlaps(holders, rivals):
    """Returns an error for each holder that had not stopped when its rival started."""
    errors = []
    margins_s = []
    for holder, rival in zip(holders, rivals):
        started_at = rival.await_grant()
        margins_s.append(started_at - (holder.stopped_at or time.monotonic()))
        if margins_s[-1] <= 0:
            errors.append(f"{holder.key}: it still ran {-margins_s[-1]:.3f} s after its rival had started")
    print(f"endless: {len(holders)} holders stopped at least {min(margins_s):.2f} s before their rivals started")
    return errors


def prepare(stack, fault):
    """Starts a cluster. Returns it with the URLs for the holders, and a context manager that cuts them off."""
    cluster = Cluster(stack, uses_tls=fault == "dropped")
    route = Route(cluster.urls)
    if fault == "proxy":
        proxy = Proxy(stack, "nginx", log_directory(stack, "proxy") / "nginx", route.urls)
        return cluster, proxy.urls, route.cut(REFUSE)
    return cluster, route.urls, route.cut(REFUSE if fault in ("refused", "restart") else DROP)


def check_fault(stack, fault, drivers):
    """Returns the errors of the holders."""
    with _starting:
        cluster, urls, interruption = prepare(stack, fault)
        clients = {
            f"{fault}.{name}.{count}-endpoints": connect(stack, driver, cluster.environment, urls[:count])
            for name, driver in drivers.items()
            for count in (1, 3)
        }
        holders = start_holders(clients, OFFSETS_S)
    if early := [f"before the fault: {holder.loss()}" for holder in holders if holder.loss()]:
        return early
    with interruption:
        began = time.monotonic()
        assert_fails(urls[0], SYMPTOMS[fault])
        if fault == "endless":
            # A library needs no process for each lock.
            rival = connect(stack, next(filter(None, drivers.values()), None), cluster.environment, cluster.urls)
            return overlaps(holders, [rival.hold(holder.key) for holder in holders])
        if fault == "restart":
            # The start of the nodes is part of the 10 s. The route refuses for the rest of that time.
            with cluster.without_nodes():
                sleep_until(began + INTERRUPTION_S / 2)
        sleep_until(began + INTERRUPTION_S)
    lasted_s = time.monotonic() - began
    # By then, every lease from before the interruption has ended.
    sleep_until(began + LEASE_S)
    lost = losses(holders, cluster)
    print(f"{fault} for {lasted_s:.1f} s: {len(lost)} of {len(holders)} holders lost their lock")
    return lost


def check(drivers, faults):
    """Checks the faults in parallel. Returns the errors."""

    def run(fault):
        with ExitStack() as stack:
            errors = check_fault(stack, fault, drivers)
            # The exception keeps the logs.
            assert not errors, "\n".join(errors)

    with ThreadPoolExecutor(len(faults)) as pool:
        tasks = [pool.submit(run, fault) for fault in faults]
    return ["".join(traceback.format_exception(task.exception())) for task in tasks if task.exception()]
