"""Three Evermind nodes in three regions: latency, throughput, and the loss of each region."""

import itertools
import os
import secrets
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from clients import Clients
from failovers import await_calm, failover
from load import until
from machine import links_of, sh
from relay import Relay

# Between the nodes 1 and 2, 1 and 3, and 2 and 3.
ROUND_TRIPS_MS = (30, 80, 150)
LATENCY_SAMPLES = 200
THROUGHPUT_S = 10
# 4,096 keys in flight exceed a tenant's limit on writes, so that limit or the CPU sets the throughput.
BATCHES_IN_FLIGHT = 16
BATCH_SIZE = 256


def connect_regions(machines):
    relay = Relay(machines)
    set_round_trips(relay, machines)
    return relay


def set_round_trips(relay, machines):
    for link, round_trip_ms in zip(itertools.combinations(machines, 2), ROUND_TRIPS_MS):
        relay.delay([link], round_trip_ms)


@contextmanager
def lost(relay, machines, machine):
    """Neither peers nor clients reach the region. A port outside its bridge drops packets silently."""
    relay.cut(links_of([machine]))
    sh(f"ip link set {machine.name}c nomaster")
    yield
    sh(f"ip link set {machine.name}c master clients")
    set_round_trips(relay, machines)


def make_leader(system, machine):
    def has_moved():
        if system.is_leader(machine):
            return True
        system.command("cluster", "transfer-leader", machine.peer_ip, check=False)
        return system.is_leader(machine)

    assert until(has_moved, 60), f"{machine.name} does not become the leader"
    await_calm(system)


def acquire_body():
    """The short lease keeps the table small."""
    return {"key": secrets.token_hex(8), "lease": 1000, "retryAttempts": 0}


def latency(system, machine):
    """Sends one acquire at a time, from a client in the node's region."""
    times_ms = []
    for _ in range(LATENCY_SAMPLES):
        began = time.monotonic()
        assert system.request(machine, "/lock/acquire", acquire_body()), f"an acquire at {machine.name} failed"
        times_ms.append(1000 * (time.monotonic() - began))
    return {"median_ms": statistics.median(times_ms), "p99_ms": statistics.quantiles(times_ms, n=100)[-1]}


def idle_cpu_s():
    """Returns the idle time of an average core since the boot."""
    return float(Path("/proc/uptime").read_text().split()[1]) / os.cpu_count()


def throughput(system, relay, machine):
    def send_batches(_):
        granted = sent = 0
        while time.monotonic() < began + THROUGHPUT_S:
            batch = [{"op": "acquire", "body": acquire_body()} for _ in range(BATCH_SIZE)]
            granted += sum(result["status"] == 200 for result in system.request(machine, "/v1/batch", batch))
            sent += BATCH_SIZE
        return granted, sent

    relay.late_share()
    idle_before_s = idle_cpu_s()
    began = time.monotonic()
    with ThreadPoolExecutor(BATCHES_IN_FLIGHT) as pool:
        granted, sent = map(sum, zip(*pool.map(send_batches, range(BATCHES_IN_FLIGHT))))
    assert granted, f"{machine.name} grants nothing in a batch"
    elapsed_s = time.monotonic() - began
    return {
        "grants_per_s": granted / elapsed_s,
        "refused_share": 1 - granted / sent,
        "idle_share": (idle_cpu_s() - idle_before_s) / elapsed_s,
        "late_share": relay.late_share(),
    }


def run_regions(system, relay):
    machines = system.machines
    clients = Clients(system)
    gaps_s = []
    for machine in machines:
        make_leader(system, machine)
        with failover(system, machine, partial(lost, relay, machines)) as gap_s:
            gaps_s.append(gap_s)
            clients.await_recovery(machine.peers[0], time.monotonic(), gap_s)
        print(f"{machine.name} lost: {gap_s:.2f} s", file=sys.stderr)
        await_calm(system)
    # The batches overload the tenant on purpose, so the calls are judged before them.
    checks = clients.result()
    make_leader(system, machines[0])
    term = system.highest_term(machines)
    with ThreadPoolExecutor(len(machines)) as pool:
        nodes = list(pool.map(partial(latency, system), machines))
    for machine, node in zip(machines, nodes):
        node.update(throughput(system, relay, machine))
        print(f"{machine.name}: {node['median_ms']:.0f} ms, {node['grants_per_s']:.0f} grants a second", file=sys.stderr)
    return {"nodes": nodes, "elections": system.highest_term(machines) - term, "gaps_s": gaps_s, **checks}
