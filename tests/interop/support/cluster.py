"""A development cluster, whose leader can be killed."""

import json
import os
import shutil
import signal
import tempfile
import urllib.request
from contextlib import contextmanager
from http.client import HTTPException

from .process import read_line, start, until


def clean_environment(directory):
    """Returns this process's variables without the user's settings, contexts and proxies."""
    clean = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("EVERMIND_", "PG")) and not name.lower().endswith("_proxy")
    }
    return {**clean, "XDG_CONFIG_HOME": str(directory), "XDG_RUNTIME_DIR": str(directory)}


class Cluster:
    def __init__(self, stack, nodes=3, variables=()):
        self.kills = 0
        self._stack = stack
        directory = tempfile.mkdtemp(prefix="evermind-cluster-")

        @stack.push
        def clean_up(error, *_):
            if error:
                print(f"the logs of the nodes are in {directory}")
            else:
                shutil.rmtree(directory)

        clean = clean_environment(directory)
        log = stack.enter_context(open(f"{directory}/stderr.log", "ab"))
        self._options = {"env": {**clean, **dict(variables)}, "stderr": log}
        binary = os.environ.get("EVERMIND_BIN", "evermind")
        command = [binary, "dev", "--port", "0", "--nodes", str(nodes), "--json", "--data-dir", f"{directory}/data"]
        dev = json.loads(read_line("evermind dev", start(stack, command, signal.SIGTERM, **self._options)))
        self._nodes, self._key, self._admin_token = dev["nodes"], dev["apiKey"], dev["adminToken"]
        self._http = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        self.environment = {**clean, "EVERMIND_API_KEY": self._key, "EVERMIND_BASE_URL": ",".join(dev["endpoints"])}
        self.environment["EVERMIND_REDIS_URL"] = dev["redisUrl"]

    @contextmanager
    def without_leader(self):
        """Kills the leader, runs the block once there is a new leader, and restarts the node."""
        node = until("there is a leader", self._leader)
        os.kill(node["pid"], signal.SIGKILL)
        self.kills += 1
        until("there is a new leader", lambda: self._leader() not in (None, node))
        yield
        node["pid"] = start(self._stack, node["command"], signal.SIGKILL, **self._options).pid
        until("the killed node is back", lambda: self._status(node).get("leader"))

    def _leader(self):
        return next((node for node in self._nodes if self._status(node).get("role") == "leader"), None)

    def _status(self, node):
        headers = {"Authorization": f"Bearer {self._key}"}
        request = urllib.request.Request(f"{node['http']}/v1/cluster", headers=headers)
        try:
            with self._http.open(request, timeout=2) as response:
                return json.load(response)
        except (OSError, HTTPException):
            return {}
