"""Checks that holders survive a pause or an interruption of 10 s, and stop in time if it does not end."""

import signal
import time
from contextlib import contextmanager
from functools import partial

from ..proxies.proxy import Proxy
from ..support.cluster import Cluster
from ..support.holders import LEASE_S, losses, sleep_until, start_holders
from ..support.http_calls import send
from ..support.process import log_directory
from .clients import connect
from .parallel import STARTING, failures
from .route import DROP, REFUSE, Route

INTERRUPTION_S = 10
# The interruption begins with the last grant. The first two locks are then about to be renewed.
OFFSETS_S = (0, 1, 5, 9)
SYMPTOMS = {"endless": "timed out", "dropped": "timed out", "refused": "refused", "proxy": "502", "restart": "refused"}
FAULTS = (*SYMPTOMS, "paused")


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


@contextmanager
def paused(clients):
    for client in clients:
        client.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for client in clients:
            client.send_signal(signal.SIGCONT)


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
    with STARTING:
        cluster, urls, interruption = prepare(stack, fault)
        clients = {
            f"{fault}.{name}.{count}-endpoints": connect(stack, driver, cluster.environment, urls[:count])
            for name, driver in drivers.items()
            for count in (1, 3)
        }
        holders = start_holders(clients, OFFSETS_S)
    if early := [f"before the fault: {holder.loss()}" for holder in holders if holder.loss()]:
        return early
    with paused(clients.values()) if fault == "paused" else interruption:
        began = time.monotonic()
        if fault in SYMPTOMS:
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
    ages_s = [began - holder.granted_at for holder in holders]
    moment = f"{min(ages_s):.1f} to {max(ages_s):.1f} s after the grants"
    print(f"{fault} for {lasted_s:.1f} s, {moment}: {len(lost)} of {len(holders)} holders lost their lock")
    return lost


def check(drivers, faults):
    """Checks the faults in parallel. Returns the errors."""
    return failures(partial(check_fault, drivers=drivers), faults)
