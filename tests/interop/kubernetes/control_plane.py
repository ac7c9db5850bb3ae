"""A real Kubernetes control plane: etcd, kube-apiserver and kube-controller-manager."""

import json
import os
import secrets
import ssl
import subprocess
import urllib.error
import urllib.request

from ..support.http_calls import opener
from ..support.process import run, until

ADDRESS = "10.77.0.1"
PORT = 6443
# The node lifecycle controller is left out: it would evict the pods of a node without heartbeats.
CONTROLLERS = (
    "statefulset,job,disruption,endpointslice,garbagecollector,"
    "pvc-protection,root-ca-cert-publisher,serviceaccount"
)


def eventually(what, condition, timeout_s=300):
    """Waits as `until` does, but for Kubernetes: a rollout takes minutes, and a poll loads the API server."""
    return until(what, condition, timeout_s, interval_s=0.3)


class ControlPlane:
    """Starts the three servers, with their files in `directory`, and sets KUBECONFIG."""

    def __init__(self, directory):
        self.directory = directory
        self.ca = directory / "certificates/apiserver.crt"
        self.token = secrets.token_hex(16)
        key, tokens, kubeconfig = directory / "accounts.key", directory / "tokens.csv", directory / "kubeconfig"
        tokens.write_text(f"{self.token},admin,admin,system:masters\n")
        run("openssl", "genrsa", "-out", key)
        self._start("etcd", f"--data-dir={directory}/etcd")
        self._start(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            f"--advertise-address={ADDRESS}",
            f"--cert-dir={self.ca.parent}",
            f"--token-auth-file={tokens}",
            "--authorization-mode=RBAC",
            "--service-cluster-ip-range=10.78.0.0/24",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
        )
        eventually("the API server is ready", self._is_ready)
        os.environ["KUBECONFIG"] = str(kubeconfig)
        server = f"--server=https://{ADDRESS}:{PORT}"
        run("kubectl", "config", "set-cluster", "test", server, f"--certificate-authority={self.ca}")
        run("kubectl", "config", "set-credentials", "admin", f"--token={self.token}")
        run("kubectl", "config", "set-context", "test", "--cluster=test", "--user=admin")
        run("kubectl", "config", "use-context", "test")
        self.controllers = None
        self.restart_controllers()

    def restart_controllers(self, *flags):
        """Runs the controller manager with these extra flags, such as feature gates."""
        if self.controllers:
            self.controllers.kill()
            self.controllers.wait()
        self.controllers = self._start(
            "kube-controller-manager",
            f"--kubeconfig={os.environ['KUBECONFIG']}",
            f"--controllers={CONTROLLERS}",
            f"--root-ca-file={self.ca}",
            "--leader-elect=false",
            "--secure-port=0",
            *flags,
        )

    def call(self, method, path, body=None):
        """Calls the API as an administrator. Returns the response, or None if the object is gone."""
        kind = "merge-patch+json" if method == "PATCH" else "json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": f"application/{kind}"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"https://{ADDRESS}:{PORT}{path}", data, headers, method=method)
        try:
            with self.opener.open(request, timeout=60) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            why = error.read().decode()
            if error.code in (404, 409) or '"field":"metadata.uid"' in why:
                return None
            raise OSError(f"{method} {path}: {why}") from None

    def _start(self, *command):
        with open(self.directory / f"{command[0]}.log", "a") as log:
            return subprocess.Popen(command, stdout=log, stderr=log)

    def _is_ready(self):
        try:
            self.opener = opener(ssl.create_default_context(cafile=self.ca))
            return self.call("GET", "/apis/rbac.authorization.k8s.io/v1/clusterroles/admin")
        except OSError:
            return None
