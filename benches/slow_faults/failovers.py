"""Makes the leader fail again and again, and measures the time without a grant."""

import itertools
import secrets
import signal
import sys
import threading
import time
from contextlib import contextmanager

from clients import Clients, Queue
from load import GAP_S_MAX, sample, until
from machine import drop, sh

# A measured gap is too long by at most two intervals.
PROBE_INTERVAL_S = 0.02


@contextmanager
def killed(machine):
    machine.process.kill()
    machine.process.wait()
    yield
    machine.start(*machine.command)


@contextmanager
def stopped(machine):
    machine.process.send_signal(signal.SIGSTOP)
    yield
    machine.process.send_signal(signal.SIGCONT)


@contextmanager
def cut_off(machine):
    """Clients still reach the node."""
    drop([machine], "ip protocol tcp")
    yield
    sh("nft flush chain bridge faults forward")


KINDS = {"killed": killed, "stopped": stopped, "cut-off": cut_off}


def await_calm(system):
    """Waits until the cluster has recovered, so that the next fault is the only one."""

    def is_calm(machine):
        return system.is_healthy(machine) and system.acquire(machine, secrets.token_hex(8)) and not machine.is_retransmitting()

    system.close_idle()
    assert until(lambda: all(map(is_calm, system.machines)), 60, 0.1), "the cluster does not recover"


@contextmanager
def failover(system, leader, fault):
    """Applies the fault, and yields the time without a grant in seconds. The fault lasts until the block ends."""
    has_failed = threading.Event()
    is_over = threading.Event()

    def probe(machine):
        # The old leader may still have committed a request that was sent before the fault.
        is_proof = has_failed.is_set()
        is_granted = system.acquire(machine, secrets.token_hex(8))
        if is_granted and is_proof:
            is_over.set()
        return is_granted

    term = system.highest_term(leader.peers)
    grants = sample(leader.peers, PROBE_INTERVAL_S, probe, is_over.is_set)
    assert until(lambda: len(grants) >= 10, 30, PROBE_INTERVAL_S), "the cluster grants nothing before the fault"
    first = len(grants) - 1
    with fault(leader):
        has_failed.set()
        has_resumed = is_over.wait(GAP_S_MAX)
        is_over.set()
        times = sorted([*grants[first:], time.monotonic()])
        assert not has_resumed or system.highest_term(leader.peers) > term, "the fault has not replaced the leader"
        yield round(max(end - start for start, end in itertools.pairwise(times)), 3)


def run_failovers(system, name, kind, count):
    clients = Clients(system) if name == "evermind" else None
    term = system.highest_term(system.machines)
    gaps_s = []
    queue_errors = []
    for number in range(1, count + 1):
        queue = clients and Queue(system, system.leader())
        leader = system.leader()
        with failover(system, leader, KINDS[kind]) as gap_s:
            gaps_s.append(gap_s)
            # The node stays away meanwhile, because its return would rescue the clients that wait for it.
            if clients:
                resumed_at = time.monotonic()
                queue_errors.append(queue.drain(leader.peers[0]))
                clients.await_recovery(leader.peers[0], resumed_at, gap_s)
        print(f"{name} {kind} {number} of {count}: {gap_s:.2f} s\n", end="", file=sys.stderr)
        await_calm(system)
    checks = {**clients.result(), "queue_errors": list(filter(None, queue_errors))} if clients else {}
    return {"gaps_s": gaps_s, "elections": system.highest_term(system.machines) - term, **checks}
