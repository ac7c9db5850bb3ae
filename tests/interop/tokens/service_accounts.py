"""The service-account tokens of a real Kubernetes API server."""

import json
import secrets
import signal
import ssl
import subprocess

from ..support.http_calls import call
from ..support.process import free_port, output, start, temporary_directory, until
from .cluster import LEEWAY_S, Evermind
from .jobs import LIFETIME_S, LOST, Client, LockRun, outlast_three_tokens, project, repeating

# The API server issues no shorter token.
EXPIRATION_S = 600


class ApiServer:
    """etcd and kube-apiserver, on the loopback address. The API server's URL is its issuer."""

    def __init__(self, stack):
        directory = temporary_directory(stack, "tokens")
        port, etcd, peer = free_port(), f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}"
        self.url, self.ca = f"https://127.0.0.1:{port}", directory / "apiserver.crt"
        self._token, self._log = secrets.token_hex(16), directory / "log"
        key, users = directory / "accounts.key", directory / "users.csv"
        users.write_text(f"{self._token},admin,admin,system:masters\n")
        output("openssl", "genrsa", "-out", key, stderr=subprocess.DEVNULL)
        storage = f"""etcd --data-dir={directory}/etcd --listen-client-urls={etcd} --advertise-client-urls={etcd}
            --listen-peer-urls={peer} --initial-advertise-peer-urls={peer} --initial-cluster=default={peer}"""
        server = f"""kube-apiserver --etcd-servers={etcd} --cert-dir={directory} --secure-port={port}
            --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none
            --token-auth-file={users} --authorization-mode=RBAC --service-cluster-ip-range=10.78.0.0/24
            --service-account-issuer={self.url} --service-account-jwks-uri={self.url}/openid/v1/jwks
            --service-account-key-file={key} --service-account-signing-key-file={key}"""
        log = stack.enter_context(self._log.open("a"))
        self._processes = [start(stack, line.split(), signal.SIGKILL, stderr=log) for line in (storage, server)]
        until("the API server is ready", self._is_ready)

    def call(self, path, body=None):
        status, response = call(self.url + path, self._token, body, ssl.create_default_context(cafile=self.ca))
        assert status < 300, response
        return response

    def create_pod(self, namespace):
        """Creates the namespace, with a service account and a pod that are both named `worker`."""
        path, metadata = f"/api/v1/namespaces/{namespace}", {"name": "worker"}
        self.call("/api/v1/namespaces", {"metadata": {"name": namespace}})
        self.call(f"{path}/serviceaccounts", {"metadata": metadata})
        spec = {"serviceAccountName": "worker", "containers": [{"name": "main", "image": "none"}]}
        self.call(f"{path}/pods", {"metadata": metadata, "spec": spec})

    def issue(self, audience, namespace="prod"):
        """Requests a token for the pod, as the kubelet does for a projected volume."""
        pod = {"kind": "Pod", "apiVersion": "v1", "name": "worker"}
        spec = {"audiences": [audience], "expirationSeconds": EXPIRATION_S, "boundObjectRef": pod}
        path = f"/api/v1/namespaces/{namespace}/serviceaccounts/worker/token"
        return self.call(path, {"spec": spec})["status"]["token"]

    def allow_anonymous_discovery(self):
        binding = {
            "metadata": {"name": "discovery"},
            "roleRef": {"kind": "ClusterRole", "name": "system:service-account-issuer-discovery"},
            "subjects": [{"kind": "Group", "name": "system:unauthenticated"}],
        }
        self.call("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding)

    def _is_ready(self):
        assert all(process.poll() is None for process in self._processes), self._log.read_text()[-4000:]
        try:
            return self.call("/apis/rbac.authorization.k8s.io/v1/clusterroles/system:service-account-issuer-discovery")
        except (OSError, AssertionError, ValueError):
            return None


def kubernetes(stack, languages):
    """Each client holds a lock while its projected token is replaced, by a rule of each kind."""
    api = ApiServer(stack)
    for namespace in ("prod", "prod-evil"):
        api.create_pod(namespace)
    evermind = Evermind(stack, ahead_s=EXPIRATION_S + LEEWAY_S - LIFETIME_S)
    rule = {"issuer": api.url, "subject": "system:serviceaccount:prod:*"}
    rule["claims"] = {"/kubernetes.io/pod/name": "worker"}
    # The audience of each rule is the source of its keys.
    rules = {
        "inline": evermind.trust(**rule, audience="inline", jwks=json.dumps(api.call("/openid/v1/jwks"))),
        "discovery": evermind.trust(**rule, audience="discovery", ca=api.ca.read_text()),
    }
    assert evermind.answers(api.issue("inline"), 200)
    # By default, the API server shows its keys only to service accounts.
    assert "403" in rules["discovery"]["warning"], rules
    api.allow_anonymous_discovery()
    until("the nodes have the keys", lambda: evermind.answers(api.issue("discovery"), 200))
    for audience in rules:
        assert evermind.answers(api.issue(audience, "prod-evil"), 401, "`sub`")
    assert evermind.answers(api.issue(api.url), 401, "`aud`"), "a token for the API server itself"

    volumes = temporary_directory(stack, "tokens")

    def variables(name):
        return {"EVERMIND_API_KEY_FILE": str(volumes / name / "token")}

    def replace_tokens():
        for audience in rules:
            project(volumes / audience, api.issue(audience))

    with repeating(replace_tokens, LIFETIME_S / 3):
        jobs = {}
        for audience, created in rules.items():
            for language in languages:
                jobs[Client(stack, evermind, f"{audience}-{language}", language, variables(audience))] = created["id"]
            jobs[LockRun(stack, evermind, f"{audience}-lock-run", variables(audience))] = created["id"]
        project(volumes / "control", api.issue("inline"))
        control = LockRun(stack, evermind, "control", variables("control"))
        outlast_three_tokens(evermind, jobs, lambda: api.issue("discovery"))
    control.finish(LOST)
    print("control: lost its lock, because its token was not replaced")
