"""The faults of a run. Each returns the number of clients that it has displaced from their node."""

import time

from ..support.process import BINARY, run
from . import usage


def _outlast(lease_s):
    """Waits until each lock has been renewed or lost, even if its lease has only just begun."""
    time.sleep(lease_s + 1)


def _clients_of(node, lease_s):
    # An earlier fault may have left idle connections. Only a client that renews at the node counts.
    return usage.active_clients(node["http"], lease_s / 3 + 1)


def kill(cluster, lease_s):
    displaced = _clients_of(cluster.leader(), lease_s)
    with cluster.without_leader():
        _outlast(lease_s)
    return displaced


def stop(cluster, lease_s):
    displaced = _clients_of(cluster.leader(), lease_s)
    with cluster.with_frozen_leader():
        _outlast(lease_s)
    return displaced


def restart(cluster, lease_s):
    displaced = 0
    for node in cluster.nodes:
        displaced += _clients_of(node, lease_s)
        cluster.restart(node)
        run(BINARY, "cluster", "wait", env=cluster.environment)
    _outlast(lease_s)
    return displaced


FAULTS = {"kill": kill, "stop": stop, "restart": restart}
