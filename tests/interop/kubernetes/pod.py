"""Runs one pod, and reports its status to the API server."""

import base64
import os
import time

from .container import Container
from .control_plane import eventually


class Pod:
    """The volumes, network namespace and containers of a pod."""

    def __init__(self, kubelet, manifest):
        self.kubelet, self.api, self.spec = kubelet, kubelet.api, manifest["spec"]
        self.name, self.uid = manifest["metadata"]["name"], manifest["metadata"]["uid"]
        self.path = f"{kubelet.prefix}/pods/{self.name}"
        self.directory = kubelet.directory / "pods" / self.uid
        self.log = kubelet.directory / f"{self.name}.log"
        self.namespace, self.address = kubelet.network.attach()
        self.container, self.status, self.restarts = None, None, 0
        #: The grace period in seconds, once the pod has been deleted.
        self.grace_s = None

    def run(self):
        """Runs the pod until it has been deleted and its containers have exited."""
        target = {"kind": "Node", "name": "test"}
        self.api.call("POST", f"{self.path}/binding", {"metadata": {"name": self.name}, "target": target})
        self.volumes = {volume["name"]: self._prepare(volume) for volume in self.spec["volumes"]}
        code = 0
        for spec in self.spec.get("initContainers", []) + self.spec["containers"]:
            code = code or self._run_container(spec)
        while self.spec["restartPolicy"] == "Always" and self.grace_s is None:
            self._report("Running")
            time.sleep(1)
            self.restarts += 1
            code = self._run_container(spec)
        self.kubelet.network.detach(self.namespace)
        ended = {"name": spec["name"], "image": spec["image"], "state": {"terminated": {"exitCode": code}}}
        self._report("Failed" if code else "Succeeded", containerStatuses=[ended])
        eventually(f"{self.name} is deleted", lambda: self.grace_s is not None, timeout_s=86_400)
        self.api.call("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def _run_container(self, spec):
        self.container = Container(self, spec)
        while self.container.process.poll() is None:
            self._report("Running", self.container.is_ready)
            if self.grace_s is not None:
                self.container.stop(self.grace_s)
            time.sleep(0.2)
        code = self.container.process.returncode
        return code if code >= 0 else 128 - code

    def _report(self, phase, is_ready=False, **more):
        conditions = [{"type": "Ready", "status": str(is_ready)}]
        status = {"phase": phase, "podIP": self.address, "conditions": conditions, **more}
        if status != self.status:
            self.status = status
            self.api.call("PATCH", f"{self.path}/status", {"metadata": {"uid": self.uid}, "status": status})

    def _prepare(self, volume):
        """Returns the directory of a volume, with the ownership and modes that fsGroup gives."""
        group = self.spec["securityContext"]["fsGroup"]
        if "persistentVolumeClaim" in volume:
            claim = volume["persistentVolumeClaim"]["claimName"]
            directory = self.kubelet.directory / "volumes" / self._get("persistentvolumeclaims", claim)["metadata"]["uid"]
            (directory / "lost+found").mkdir(mode=0o700, parents=True, exist_ok=True)
            os.chown(directory, 0, group)
            directory.chmod(0o2775)
            return directory
        directory = self.directory / "volumes" / volume["name"]
        directory.mkdir(parents=True)
        for source in volume["projected"]["sources"]:
            for name, content in self._project(source).items():
                (directory / name).write_bytes(content)
                os.chown(directory / name, 0, group)
                (directory / name).chmod(volume["projected"]["defaultMode"])
        return directory

    def _project(self, source):
        ((kind, source),) = source.items()
        if kind == "serviceAccountToken":
            path = f"{self.kubelet.prefix}/serviceaccounts/{self.spec['serviceAccountName']}/token"
            return {source["path"]: self.api.call("POST", path, {"spec": {}})["status"]["token"].encode()}
        if kind == "downwardAPI":
            return {"namespace": self.kubelet.prefix.rsplit("/", 1)[1].encode()}
        decode = {"secret": base64.b64decode, "configMap": str.encode}[kind]
        found = self._get(f"{kind.lower()}s", source["name"])
        data = {key: decode(text) for key, text in found.get("data", {}).items()}
        data |= {key: base64.b64decode(text) for key, text in found.get("binaryData", {}).items()}
        items = source.get("items") or [{"key": key, "path": key} for key in data]
        return {item["path"]: data[item["key"]] for item in items}

    def _get(self, kind, name):
        return eventually(f"{kind}/{name} exists", lambda: self.api.call("GET", f"{self.kubelet.prefix}/{kind}/{name}"))
