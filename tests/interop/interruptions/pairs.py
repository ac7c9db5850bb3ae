"""Combines a degraded network with a fault, and compares each loss with the formula of the guarantee."""

import itertools
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from http.client import HTTPException
from typing import NamedTuple
from urllib.parse import urlsplit

from ..fleet.etcd import Etcd
from ..support.cluster import Cluster
from ..support.holders import LEASE_S, losses, sleep_until
from ..support.http_calls import send
from .clients import connect
from .name_server import NameServer
from .parallel import failures
from .relay import Relay


class Network(NamedTuple):
    round_trip_s: int = 0
    response_delay_s: int = 0
    has_dns: bool = True

    @property
    def request_s(self):
        """The time for TCP, TLS and one request."""
        return 3 * self.round_trip_s + self.response_delay_s


NETWORKS = {
    "round-trip": Network(round_trip_s=2),
    "late-responses": Network(response_delay_s=6),
    "no-dns": Network(has_dns=False),
}
# The signal that the leader gets. The holders are connected to it.
FAULTS = {"closed": None, "stopped": signal.SIGTERM, "frozen": signal.SIGSTOP}
# The age of each lock at the fault. Our clients and etcd's have a renewal due at about 20 s, so the
# fault hits a renewal in flight, comes just before one, or comes halfway between two of ours.
AGES_S = (20.5, 19, 14.5)
# By then, the leases of etcd from before the fault have ended too.
OBSERVATION_S = 62
# With a longer failover, the formula would excuse even a client that never reconnects.
FAILOVER_MAX_S = 6
ATTEMPT_INTERVAL_S = 2
GRACE_S = 5


def guaranteed_s(client, network, fault):
    """Returns the interruption that a holder must survive: "Keeping a lock" in docs/concepts/guarantees.md."""
    silent_endpoints = fault == "frozen"
    grace_s = GRACE_S * (client == "lock-run")
    return 0.65 * LEASE_S - ATTEMPT_INTERVAL_S * (1 + silent_endpoints) - network.request_s - grace_s


def longest_interruption_s(cluster, url, end):
    """Acquires locks past the relays until `end`, and returns the longest time without a grant."""
    times = [time.monotonic()]
    while time.monotonic() < end:
        request = {"key": f"probe-{time.monotonic()}", "lease": 1000}
        with suppress(OSError, HTTPException):
            send(f"{url}/lock/acquire", cluster.api_key, request, cluster.tls, timeout_s=2).close()
            times.append(time.monotonic())
        time.sleep(0.25)
    return max(later - earlier for earlier, later in itertools.pairwise([*times, time.monotonic()]))


def assert_has_effect(network, url, tls):
    began = time.monotonic()
    try:
        send(f"{url}/readyz", "", tls=tls).close()
    except OSError as error:
        assert not network.has_dns and "name resolution" in str(error), f"{url}: {error}"
    else:
        assert network.has_dns and time.monotonic() - began >= network.request_s, f"{url} is not degraded"


class Site:
    """The servers of one system, with one relay for each network and node."""

    def __init__(self, stack, servers, hosts):
        self.servers = servers
        self.relays = {name: [Relay(stack, *pair) for pair in zip(servers.urls, hosts[name])] for name in NETWORKS}

    def leader(self):
        return self.servers.nodes.index(self.servers.leader())

    def open_only(self, indexes):
        for relays in self.relays.values():
            for index, relay in enumerate(relays):
                relay.is_open = index in indexes

    def degrade(self, name_server):
        for name, network in NETWORKS.items():
            for relay in self.relays[name]:
                relay.round_trip_s, relay.response_delay_s = network.round_trip_s, network.response_delay_s
                if not network.has_dns:
                    name_server.failed.add(urlsplit(relay.url).hostname)

    def inject(self, stack, fault):
        """Returns the URL of a node that the fault spares."""
        leader = self.leader()
        if FAULTS[fault]:
            pid = self.servers.nodes[leader]["pid"]
            os.kill(pid, FAULTS[fault])
            if fault == "frozen":
                stack.callback(os.kill, pid, signal.SIGCONT)
        else:
            for relay in itertools.chain(*self.relays.values()):
                relay.close_connections()
        return self.servers.urls[leader - 1]


def start_holders(stack, fault, drivers, site_of):
    """Returns the holders by client and network, and the time for the fault. Each lock has its own client."""
    clients = {}
    for age_s, network, name in itertools.product(AGES_S, NETWORKS, drivers):
        site = site_of(name)
        urls = [relay.url for relay in site.relays[network]]
        clients[age_s, network, name] = connect(stack, drivers[name], site.servers.environment, urls)
    fault_at = time.monotonic() + AGES_S[0]
    holders = {pair: [] for pair in itertools.product(drivers, NETWORKS)}
    for (age_s, network, name), client in clients.items():
        sleep_until(fault_at - age_s)
        holders[name, network] += client.hold_each_kind(f"{fault}.{network}.{name}.{age_s}")
    for holder in itertools.chain(*holders.values()):
        holder.await_grant()
    return holders, fault_at


def check_fault(stack, fault, drivers, name_server):
    """Returns a row of the table for each network, and the losses that the formula does not explain."""
    hosts = {
        name: ["127.0.0.1" if network.has_dns else f"node{index}.{fault}.test" for index in range(3)]
        for name, network in NETWORKS.items()
    }
    cluster = Cluster(stack, uses_tls=True)
    for node, host in zip(cluster.nodes, hosts["no-dns"]):
        node["command"].append(f"--tls-names={host}")
        cluster.restart(node)
    ours = Site(stack, cluster, hosts)
    etcd = Site(stack, Etcd(stack, hosts["no-dns"]), hosts) if "etcd" in drivers else None
    sites = list(filter(None, [ours, etcd]))
    # A client starts at a random node, but the fault must hit them all.
    for site in sites:
        site.open_only([site.leader()])
    holders, fault_at = start_holders(stack, fault, drivers, lambda name: etcd if name == "etcd" else ours)
    for site in sites:
        site.open_only(range(3))
        site.degrade(name_server)
    pool = stack.enter_context(ThreadPoolExecutor())
    spared = ours.leader() - 1
    effects = [
        pool.submit(assert_has_effect, network, ours.relays[name][spared].url, cluster.tls)
        for name, network in NETWORKS.items()
    ]
    sleep_until(fault_at)
    url, *_ = [site.inject(stack, fault) for site in sites]
    interruption_s = longest_interruption_s(cluster, url, fault_at + OBSERVATION_S)
    for effect in effects:
        effect.result()

    rows, errors = [], []
    if interruption_s > FAILOVER_MAX_S:
        errors.append(f"{fault}: no lock was granted for {interruption_s:.1f} s; hint: is the machine overloaded?")
    for name, network in NETWORKS.items():
        rows.append([name, fault, f"{interruption_s:.1f} s"])
        for client in drivers:
            group = holders[client, name]
            if client == "etcd":
                lost = [holder.key for holder in group if holder.loss()]
            else:
                lost = losses(group, cluster, url)
                limit_s = guaranteed_s(client, network, fault)
                for loss in lost:
                    report = f"interruption {interruption_s:.1f} s, guaranteed {limit_s:.1f} s: " + " ".join(loss.split())
                    if interruption_s > limit_s:
                        print(f"explained: {report}")
                    else:
                        errors.append(report)
            rows[-1].append(f"{len(lost)} of {len(group)}")
    return rows, errors


def check_pairs(drivers, faults):
    """Checks the faults, and prints the numbers of lost locks. Returns the errors."""
    rows = [["network", "fault", "interruption", *drivers], ["---"] * 2 + ["---:"] * (1 + len(drivers))]

    def run(stack, fault):
        more, errors = check_fault(stack, fault, drivers, name_server)
        rows.extend(more)
        return errors

    with ExitStack() as stack:
        name_server = NameServer(stack)
        # The start of so many clients would slow down the nodes of another fault.
        errors = [error for fault in faults for error in failures(run, [fault])]
    for row in rows:
        print("|", " | ".join(row), "|")
    return errors
