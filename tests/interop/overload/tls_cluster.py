"""A production cluster with TLS on loopback addresses, whose nodes can be paused."""

import random
import re
import signal
import ssl
import time

from ..support.cluster import clean_environment, worker_threads
from ..support.http_calls import held_keys, send
from ..support.process import output, start, until

HTTP_PORT = 7600
PEER_PORT = 7610
RENEWALS = 'evermind_http_requests_total{operation="extend",outcome="ok"}'
SAMPLE_S = 0.5


class TlsCluster:
    """Nodes are named by their index in the client's list of endpoints."""

    def __init__(self, stack, binary, directory, size):
        self._binary = binary
        log = stack.enter_context(open(directory / "nodes.log", "ab"))
        clean = clean_environment(directory)
        self._options = {"env": clean, "cwd": directory, "stderr": log}
        # Another run on this machine gets other addresses.
        subnet = f"127.{random.randrange(64, 255)}.{random.randrange(256)}"
        self._hosts = [f"{subnet}.{node + 1}" for node in range(size)]
        self._command("init", *(f"{host}:{PEER_PORT}" for host in self._hosts))
        self._processes = [self._serve(stack, host) for host in self._hosts]
        self._command("cluster", "bootstrap", "--timeout", "60s")
        self._command("cluster", "wait")

        ca_file = directory / "ca.crt"
        ca_file.write_text(self._command("context", "ca"))
        self._key = re.search(r"EVERMIND_API_KEY=(\S+)", self._command("context", "env"))[1]
        self._urls = [f"https://{host}:{HTTP_PORT}" for host in self._hosts]
        self._http = {"tls": ssl.create_default_context(cafile=ca_file), "timeout_s": 30}
        self.environment = {
            **clean,
            "EVERMIND_API_KEY": self._key,
            "EVERMIND_BASE_URL": ",".join(self._urls),
            "EVERMIND_CA_FILE": str(ca_file),
        }

    def send_signal(self, number, nodes):
        for node in nodes:
            self._processes[node].send_signal(number)

    def leader_in_use(self):
        """Waits until only the leader gets renewals, and returns it. A client at a follower is about to move."""
        nodes = range(len(self._hosts))

        def sample():
            before = [self._metric(node, RENEWALS) for node in nodes]
            time.sleep(SAMPLE_S)
            used = [node for node in nodes if self._metric(node, RENEWALS) > before[node]]
            return used if len(used) == 1 and self._metric(used[0], "evermind_is_leader") else None

        return until("the client renews its locks at the leader", sample)[0]

    def count_locks(self, node, prefix):
        """Returns the number of held locks whose keys start with `prefix`."""
        return len(held_keys(self._urls[node], self._key, prefix, **self._http))

    def _command(self, *arguments):
        return output(self._binary, *arguments, **self._options)

    def _serve(self, stack, host):
        command = [self._binary, "serve", "--config", "node.toml", "--name", host, "--data-dir", host]
        command += ["--listen", f"{host}:{HTTP_PORT}", "--peer-listen", f"{host}:{PEER_PORT}"]
        command += ["--worker-threads", worker_threads(self._hosts.index(host))]
        return start(stack, command, signal.SIGKILL, **self._options)

    def _metric(self, node, series):
        with send(f"{self._urls[node]}/metrics", self._key, **self._http) as response:
            found = re.search(rf"^{re.escape(series)} (\S+)", response.read().decode(), re.MULTILINE)
        return float(found[1]) if found else 0
