"""Three nodes of etcd with TLS and default settings, for comparison."""

import os
import signal
import ssl

from ..support.cluster import clean_environment
from ..support.http_calls import send
from ..support.process import free_port, log_directory, run, start, until

# The same kind of key as in `evermind dev --tls`.
NEW_CERTIFICATE = """openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=etcd
    -keyout node.key -out node.crt"""


class Etcd:
    """Has the attributes of `Cluster` that the comparisons need. `ETCD_BIN` names the server."""

    def __init__(self, stack, tls_names=()):
        directory = log_directory(stack, "etcd")
        names = ",".join(["IP:127.0.0.1", *(f"DNS:{name}" for name in tls_names)])
        run(*NEW_CERTIFICATE.split(), "-addext", f"subjectAltName={names}", cwd=directory)
        log = stack.enter_context(open(directory / "nodes.log", "ab"))
        self.urls = urls = [f"https://127.0.0.1:{free_port()}" for _ in range(3)]
        peers = {f"n{number}": f"https://127.0.0.1:{free_port()}" for number in range(3)}
        self.nodes = []
        for url, (name, peer) in zip(urls, peers.items()):
            command = [os.environ.get("ETCD_BIN", "etcd"), f"--name={name}", "--logger=zap", "--log-level=error"]
            command += ["--initial-cluster=" + ",".join(map("=".join, peers.items())), "--peer-auto-tls"]
            command += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
            command += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
            command += ["--cert-file=node.crt", "--key-file=node.key"]
            self.nodes.append({"pid": start(stack, command, signal.SIGKILL, cwd=directory, stderr=log).pid})
        self._tls = ssl.create_default_context(cafile=directory / "node.crt")
        until("etcd is healthy", lambda: all(map(self._is_healthy, urls)))
        self.environment = clean_environment(directory)
        self.environment.update(ETCD_ENDPOINTS=",".join(urls), SSL_CERT_FILE=str(directory / "node.crt"))

    def leader(self):
        """Waits until there is a leader, and returns its element of `nodes`."""
        url = until("etcd has a leader", lambda: next(filter(self._leads, self.urls), None))
        return self.nodes[self.urls.index(url)]

    def _leads(self, url):
        with send(f"{url}/metrics", "", tls=self._tls) as response:
            return b"\netcd_server_is_leader 1\n" in response.read()

    def _is_healthy(self, url):
        try:
            with send(f"{url}/health", "", tls=self._tls, timeout_s=2):
                return True
        except OSError:
            return False
