"""Stands in for the scheduler and the kubelet, which need a container runtime."""

import re
import shutil
import threading
import time
from pathlib import Path

from ..support.process import run
from .container import ENTRYPOINT
from .control_plane import ADDRESS, PORT
from .pod import Pod


class Kubelet:
    """Runs each pod of one Kubernetes namespace. An image has `binary`, unless `tags` names another."""

    def __init__(self, api, network, directory, namespace, binary, tags):
        self.api, self.network, self.directory = api, network, directory
        self.etc, self.image = network.hosts.parent, build_image(binary, directory / "image")
        self.tagged = {tag: build_image(path, directory / f"image-{tag}") for tag, path in tags.items()}
        self.prefix = f"/api/v1/namespaces/{namespace}"
        self.slices = f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices"
        self.variables = {"KUBERNETES_SERVICE_HOST": ADDRESS, "KUBERNETES_SERVICE_PORT": PORT}
        #: Every pod that has run, by uid, oldest first.
        self.pods = {}
        api.call("POST", "/api/v1/nodes", {"metadata": {"name": "test"}})
        threading.Thread(target=self._synchronize, daemon=True).start()

    def pod(self, name):
        """Returns the newest pod whose name begins with `name`."""
        return [pod for pod in list(self.pods.values()) if pod.name.startswith(name)][-1]

    def _synchronize(self):
        listed = lambda path: self.api.call("GET", path)["items"]
        while True:
            manifests = {pod["metadata"]["uid"]: pod for pod in listed(f"{self.prefix}/pods")}
            for uid, manifest in manifests.items():
                if uid not in self.pods:
                    self.pods[uid] = Pod(self, manifest)
                    threading.Thread(target=self.pods[uid].run, daemon=True).start()
            for uid, pod in self.pods.items():
                metadata = manifests.get(uid, {}).get("metadata")
                pod.grace_s = metadata.get("deletionGracePeriodSeconds") if metadata else 0
            self.network.publish(listed(f"{self.prefix}/services"), listed(self.slices))
            time.sleep(0.5)


def build_image(binary, root):
    """Copies a binary and its libraries into the directory `root`, and returns it."""
    libraries = [Path(path) for path in re.findall(r"/\S+", run("ldd", binary, check=False).stdout)]
    # The image has no ld.so.cache, so the loader would miss a libgcc in /usr/local.
    beside_libc = [(one, libc.with_name(one.name)) for libc in libraries if libc.name == "libc.so.6" for one in libraries]
    for source, target in [(binary, ENTRYPOINT), *zip(libraries, libraries), *beside_libc]:
        path = Path(f"{root}{target}")
        path.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, path)
    return root
