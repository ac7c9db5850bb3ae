"""The HAProxy of docs/operate/proxies.md."""

import signal

from ..support.process import run, start, until


class Balancer:
    """One address for all nodes. It terminates TLS with a certificate of its own."""

    def __init__(self, stack, deployment, subnet=None):
        """`subnet` replaces that of the deployment, for nodes that are reached through links."""
        directory = deployment.directory
        self.host = f"{subnet or deployment.subnet}10"
        self.ca_file = directory / "proxy.crt"
        request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=proxy -out proxy.crt -keyout proxy.crt.key"
        extensions = ["-addext", f"subjectAltName=IP:{self.host}", "-addext", "basicConstraints=CA:false"]
        run(*request.split(), *extensions, cwd=directory)
        deployment.save_from_manual("docs/operate/proxies.md", "haproxy.cfg", subnet)
        self._log_file = directory / "haproxy.txt"
        log = stack.enter_context(open(self._log_file, "ab"))
        command = ["haproxy", "-W", "-db", "-f", "haproxy.cfg"]
        self._process = start(stack, command, signal.SIGTERM, cwd=directory, stderr=log)
        ready = ["curl", "--fail", "--noproxy", "*", "--cacert", self.ca_file, f"https://{self.host}:7600/readyz"]
        until("the proxy serves", lambda: run(*ready, check=False).returncode == 0, interval_s=0.5)

    def log(self):
        return self._log_file.read_text()

    def reload(self):
        """Does what `systemctl reload haproxy` does."""
        self._process.send_signal(signal.SIGUSR2)
