"""Clusters of three nodes with their default timing. In both, a grant is one write of 1.5 kB."""

import base64
import collections
import http.client
import itertools
import json
import os
import secrets
import ssl
import subprocess

from load import until

TIMEOUT_S = 10
METADATA = "m" * 1000
# The nodes take these numbers in turn, as in tests/harness/src/worker_threads.rs.
WORKER_THREADS = (os.environ.get("EVERMIND_WORKER_THREADS") or "4,1,2").split(",")
METRICS_TOKEN = secrets.token_hex(24)


class System:
    headers = {}

    def __init__(self, machines, server_flags):
        self.machines = machines
        self.server_flags = server_flags
        self.idle = collections.defaultdict(list)

    def request(self, machine, path, body=None):
        """Returns the JSON of a response with status 200, or else an empty dictionary."""
        try:
            connection = self.idle[machine].pop()
        except IndexError:
            connection = self.connect(machine)
        try:
            text = None if body is None else json.dumps(body)
            connection.request("POST" if text else "GET", path, text, self.headers)
            response = connection.getresponse()
            content = response.read()
        except (OSError, http.client.HTTPException):
            connection.close()
            return {}
        self.idle[machine].append(connection)
        return json.loads(content) if response.status == 200 else {}

    def close_idle(self):
        """A node may have closed these connections, and each would then cost a probe."""
        idle, self.idle = self.idle, collections.defaultdict(list)
        for connection in itertools.chain(*idle.values()):
            connection.close()

    def leader(self):
        return until(lambda: next(filter(self.is_leader, self.machines), None), 30)

    def highest_term(self, machines):
        term = until(lambda: max(map(self.term, machines)), 30)
        assert term, "no node reports its term"
        return term


class Evermind(System):
    def start(self):
        self.binary = os.environ["EVERMIND_BIN"]
        for name in [name for name in os.environ if name.startswith("EVERMIND_")]:
            del os.environ[name]
        os.environ["EVERMIND_CONTEXTS_FILE"] = os.path.abspath("contexts.toml")
        # The certificates name only the addresses in the network of the peers.
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.check_hostname = False
        self.tls.verify_mode = ssl.CERT_NONE
        self.command("init", *(machine.peer_ip for machine in self.machines), "--out", "node.toml")
        for machine, workers in zip(self.machines, itertools.cycle(WORKER_THREADS)):
            flags = ["--config", "node.toml", "--data-dir", machine.name, "--metrics-token", METRICS_TOKEN]
            machine.start(self.binary, "serve", "--worker-threads", workers, *flags, *self.server_flags)
        self.command("cluster", "bootstrap")
        script = self.command("context", "env") + '\nprintf %s "$EVERMIND_API_KEY"'
        key = subprocess.check_output(["sh", "-c", script], text=True)
        self.headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}

    def command(self, *args, check=True):
        return subprocess.run([self.binary, *args], capture_output=True, text=True, check=check).stdout

    def connect(self, machine):
        return http.client.HTTPSConnection(machine.client_ip, 7600, timeout=TIMEOUT_S, context=self.tls)

    def is_leader(self, machine):
        return self.request(machine, "/v1/cluster").get("role") == "leader"

    def term(self, machine):
        return self.request(machine, "/v1/cluster").get("term", 0)

    def is_healthy(self, machine):
        return bool(self.request(machine, "/readyz"))

    def acquire(self, machine, key):
        body = {"key": key, "lease": 3_600_000, "retryAttempts": 0, "metadata": {"note": METADATA}}
        return bool(self.request(machine, "/lock/acquire", body))


class Etcd(System):
    def start(self):
        cluster = ",".join(f"{machine.name}=http://{machine.peer_ip}:2380" for machine in self.machines)
        for machine in self.machines:
            peer_url = f"http://{machine.peer_ip}:2380"
            client_url = f"http://{machine.client_ip}:2379"
            machine.start(
                "etcd",
                f"--name={machine.name}",
                f"--initial-cluster={cluster}",
                f"--listen-peer-urls={peer_url}",
                f"--initial-advertise-peer-urls={peer_url}",
                f"--listen-client-urls={client_url}",
                f"--advertise-client-urls={client_url}",
                # The default since etcd 3.5.
                "--pre-vote",
            )

    def connect(self, machine):
        return http.client.HTTPConnection(machine.client_ip, 2379, timeout=TIMEOUT_S)

    def is_leader(self, machine):
        status = self.request(machine, "/v3/maintenance/status", {})
        return bool(status) and status.get("leader") == status["header"]["member_id"]

    def term(self, machine):
        return int(self.request(machine, "/v3/maintenance/status", {}).get("raftTerm", 0))

    def is_healthy(self, machine):
        return self.request(machine, "/health").get("health") == "true"

    def acquire(self, machine, key):
        """Sends the transaction of etcd's mutex. It names the key twice, so the value is shorter."""
        value = base64.b64encode(METADATA[len(key) :].encode()).decode()
        key = base64.b64encode(key.encode()).decode()
        body = {
            "compare": [{"key": key, "target": "CREATE", "create_revision": 0}],
            "success": [{"request_put": {"key": key, "value": value}}],
        }
        return self.request(machine, "/v3/kv/txn", body).get("succeeded", False)


SYSTEMS = {"evermind": Evermind, "etcd": Etcd}
