"""The Helm release under test, seen as its operator sees it."""

import base64
import json
import os

from ..support.process import ROOT, run
from .clients import Clients
from .container import ENTRYPOINT
from .control_plane import eventually

CHART = ROOT / "deploy/helm/evermind"
NAME = "evermind"
NAMESPACE = "locks"


class Release:
    """Runs helm and kubectl, and reads the cluster's state."""

    def __init__(self, kubelet):
        self.kubelet, self.clients = kubelet, None

    def helm(self, command, *flags, check=True):
        """Runs a helm command on the release."""
        chart = [CHART] if command in ("install", "upgrade") else []
        return run("helm", command, NAME, *chart, f"--namespace={NAMESPACE}", *flags, check=check)

    def upgrade(self, *flags, check=True):
        """Changes values, and waits until the pods are ready."""
        return self.helm("upgrade", "--reuse-values", "--wait", "--timeout=10m", *flags, check=check)

    def uninstall(self):
        self.helm("uninstall")
        eventually("the nodes are gone", lambda: not self.get("pods?labelSelector=app.kubernetes.io/component=node")["items"])

    def kubectl(self, *arguments, check=True):
        return run("kubectl", f"--namespace={NAMESPACE}", *arguments, check=check)

    def get(self, path):
        """Returns an object of the core API, such as `secrets/evermind`."""
        return self.kubelet.api.call("GET", f"{self.kubelet.prefix}/{path}")

    def secret(self, key, name=NAME):
        return base64.b64decode(self.get(f"secrets/{name}")["data"][key]).decode()

    def cluster_id(self):
        """Returns the id that the bootstrap Job has recorded."""
        record = eventually("the cluster is recorded", lambda: self.get(f"configmaps/{NAME}-cluster"))
        return record["data"]["cluster-id"].split("/")[0]

    def connect(self, ca=None):
        """Prepares the clients with what the chart's notes name."""
        address = self.get(f"services/{NAME}")["spec"]["clusterIP"]
        self.clients = self.clients or Clients(address, f"{NAME}.{NAMESPACE}.svc", self.secret("ca.crt"), self.secret("api-key"))
        self.clients.address = address
        self.clients.tls.load_verify_locations(cadata=ca or self.secret("ca.crt"))

    def command(self, *arguments):
        """Runs an operator's command at a pod's loopback address, as through `kubectl port-forward`."""
        ca = self.kubelet.directory / "operator-ca.crt"
        ca.write_text(self.secret("ca.crt"))
        variables = {
            "EVERMIND_BASE_URL": "https://localhost:7600",
            "EVERMIND_CA_FILE": ca,
            "EVERMIND_ADMIN_TOKEN": self.secret("admin-token"),
        }
        forwarded = ["nsenter", f"--net=/run/netns/{self.pod(0).namespace}"]
        run(*forwarded, f"{self.kubelet.image}{ENTRYPOINT}", *arguments, env={**os.environ, **variables})

    def pod(self, ordinal):
        return self.kubelet.pod(f"{NAME}-{ordinal}")

    def replace_pod(self, ordinal, *flags):
        """Deletes a pod, and waits until its successor is ready."""
        old = self.pod(ordinal)
        self.kubectl("delete", "pod", old.name, *flags)
        eventually("the pod is replaced", lambda: (new := self.pod(ordinal)) is not old and new.container and new.container.is_ready)

    def voters(self, count):
        """Waits until the pods 0 to `count` - 1 are the only members, and all vote. Returns their ids."""
        names = [f"{NAME}-{n}.{NAME}-nodes.{NAMESPACE}.svc" for n in range(count)]

        def ids():
            try:
                connection = self.clients.connect()
                connection.request("GET", "/v1/cluster", headers={"Authorization": f"Bearer {self.clients.api_key}"})
                members = sorted(json.load(connection.getresponse()).get("members", []), key=lambda m: m["name"])
            except OSError:
                return None
            return [m["name"] for m in members if m["voter"]] == names == [m["name"] for m in members] and [m["id"] for m in members]

        return eventually(f"{count} pods vote", ids)
