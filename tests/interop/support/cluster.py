"""A development cluster, whose leader can be killed or frozen."""

import json
import os
import re
import signal
import ssl
from contextlib import contextmanager
from http.client import HTTPException
from pathlib import Path

from .http_calls import send
from .process import BINARY, has_exited, log_directory, read_line, start, until

# The nodes take these numbers in turn, as in tests/harness/src/worker_threads.rs.
WORKER_THREADS = os.environ.get("EVERMIND_WORKER_THREADS") or "4,1,2"


def worker_threads(index, workers=WORKER_THREADS):
    """Returns the value of `--worker-threads` for a node. The first node has the index 0."""
    counts = workers.split(",")
    return counts[index % len(counts)]


def clean_environment(directory):
    """Returns this process's variables without the user's settings, contexts and proxies."""
    clean = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("EVERMIND_", "PG", "TF_")) and not name.lower().endswith("_proxy")
    }
    return {**clean, "XDG_CONFIG_HOME": str(directory), "XDG_RUNTIME_DIR": str(directory)}


class Cluster:
    """The nodes of `evermind dev`, which end with `stack`. `variables` are added to their environment."""

    def __init__(self, stack, nodes=3, variables=(), uses_tls=False, workers=WORKER_THREADS, binary=BINARY):
        self.kills = 0
        self._stack = stack
        directory = log_directory(stack, "cluster")
        clean = clean_environment(directory)
        log = stack.enter_context(open(f"{directory}/stderr.log", "ab"))
        self._options = {"env": {**clean, **dict(variables)}, "stderr": log}
        command = [binary, "dev", "--port", "0", "--nodes", str(nodes), "--json", "--data-dir", f"{directory}/data"]
        command += ["--worker-threads", workers]
        command += ["--tls"] * uses_tls
        dev = json.loads(read_line("evermind dev", start(stack, command, signal.SIGTERM, **self._options)))
        self.nodes, self.api_key, self.admin_token = dev["nodes"], dev["apiKey"], dev["adminToken"]
        for index, node in enumerate(self.nodes):
            started = re.search(r"worker_threads\W+(\d+)", Path(f"{node['dataDir']}.log").read_text())
            assert started and started[1] == worker_threads(index, workers), f"node {node['id']} logged {started}"
        self.urls = [node["http"] for node in self.nodes]
        self.environment = {**clean, "EVERMIND_API_KEY": self.api_key, "EVERMIND_BASE_URL": ",".join(dev["endpoints"])}
        self.environment["EVERMIND_REDIS_URL"] = dev["redisUrl"]
        self.tls = ssl.create_default_context(cafile=dev["caFile"]) if uses_tls else None
        if uses_tls:
            self.environment["EVERMIND_CA_FILE"] = dev["caFile"]

    def leader(self):
        """Waits until there is a leader, and returns its element of `nodes`."""
        return until("there is a leader", self._find_leader)

    @contextmanager
    def without_leader(self):
        """Kills the leader, runs the block once there is a new leader, and restarts the node."""
        node = self.leader()
        os.kill(node["pid"], signal.SIGKILL)
        self.kills += 1
        until("there is a new leader", lambda: self._find_leader() not in (None, node))
        yield
        self._start_again(node)

    @contextmanager
    def without_nodes(self):
        """Kills all nodes, runs the block, and restarts them."""
        for node in self.nodes:
            os.kill(node["pid"], signal.SIGKILL)
        until("the nodes are down", lambda: not any(map(self._is_ready, self.nodes)))
        yield
        self._start_again(*self.nodes)

    def restart(self, node):
        """Stops a node as a service manager does, and returns once it is back."""
        os.kill(node["pid"], signal.SIGTERM)
        until("the node has stopped", lambda: has_exited(node["pid"]))
        self._start_again(node)

    @contextmanager
    def with_frozen_leader(self):
        """Stops the leader, whose connections stay open, runs the block once there is a new leader, and resumes it."""
        node = self.leader()
        os.kill(node["pid"], signal.SIGSTOP)
        try:
            until("there is a new leader", lambda: self._find_leader() not in (None, node))
            yield
        finally:
            os.kill(node["pid"], signal.SIGCONT)
        until("the frozen node follows", lambda: self._status(node).get("role") == "follower")

    def _start_again(self, *nodes):
        for node in nodes:
            node["pid"] = start(self._stack, node["command"], signal.SIGKILL, **self._options).pid
        until("the nodes are back", lambda: all(map(self._is_ready, nodes)))

    def _is_ready(self, node):
        try:
            with send(f"{node['http']}/readyz", self.api_key, tls=self.tls, timeout_s=2) as response:
                return response.status == 200
        except (OSError, HTTPException):
            return False

    def _find_leader(self):
        return next((node for node in self.nodes if self._status(node).get("role") == "leader"), None)

    def _status(self, node):
        try:
            with send(f"{node['http']}/v1/cluster", self.api_key, tls=self.tls, timeout_s=2) as response:
                return json.load(response)
        except (OSError, HTTPException):
            return {}
