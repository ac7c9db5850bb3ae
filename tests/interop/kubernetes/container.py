"""Runs one container of a pod as a process, and probes it."""

import http.client
import re
import shlex
import ssl
import subprocess
import threading
import time

from ..support.cluster import worker_threads
from ..support.process import run

ENTRYPOINT = "/usr/local/bin/evermind"
#: The tag of an image whose server exits at once. Its other commands work, so the hooks pass.
BAD_TAG = "bad"


class Container:
    """A process with the container's arguments, variables, user and mounts, in a read-only root.

    The root has only the binary and its libraries: like the real image, it has no shell.
    """

    def __init__(self, pod, spec):
        self.pod, self.spec = pod, spec
        self.is_ready = self.has_served = False
        security = pod.spec["securityContext"]
        variables = dict(pod.kubelet.variables)
        ordinal = pod.name.rpartition("-")[2]
        if ordinal.isdigit():
            variables["EVERMIND_WORKER_THREADS"] = worker_threads(int(ordinal))
        expand = lambda text: re.sub(r"\$\((\w+)\)", lambda m: variables.get(m[1], m[0]), text)
        for variable in spec.get("env", []):
            if "valueFrom" in variable:
                variables[variable["name"]] = {"metadata.name": pod.name}[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            else:
                variables[variable["name"]] = expand(variable["value"])

        tag = spec["image"].rpartition(":")[2]
        if tag == BAD_TAG:
            variables["EVERMIND_PEER_LISTEN"] = "broken"

        root = pod.directory / spec["name"]
        if not root.exists():
            run("cp", "-al", pod.kubelet.tagged.get(tag, pod.kubelet.image), root)
        mounts = [(pod.kubelet.etc, "/etc"), ("/dev", "/dev"), ("/proc", "/proc")]
        mounts += [(pod.volumes[mount["name"]], mount["mountPath"]) for mount in spec["volumeMounts"]]
        # The mounts exist only in the process's own namespace, so no clean-up can follow them.
        script = [f"mkdir -p {root}{target} && mount --bind {source} {root}{target}" for source, target in mounts]
        user = [f"--userspec={security['runAsUser']}:{security['runAsGroup']}", f"--groups={security['fsGroup']}"]
        command = ["env", "-i", *(f"{name}={value}" for name, value in variables.items())]
        command += ["/usr/sbin/chroot", *user, str(root), ENTRYPOINT, *map(expand, spec["args"])]
        script.append(f"exec {shlex.join(command)}")
        with open(pod.log, "a") as log:
            namespaces = ["nsenter", f"--net=/run/netns/{pod.namespace}", "unshare", "--mount"]
            self.process = subprocess.Popen([*namespaces, "sh", "-c", " && ".join(script)], stdout=log, stderr=log)
        threading.Thread(target=self._supervise, daemon=True).start()

    def stop(self, grace_s):
        """Runs the preStop hook, sends SIGTERM, and sends SIGKILL after the grace period."""
        if self.process.poll() is None and grace_s:
            time.sleep(self.spec.get("lifecycle", {}).get("preStop", {}).get("sleep", {}).get("seconds", 0))
        self.process.terminate()
        try:
            self.process.wait(grace_s)
        except subprocess.TimeoutExpired:
            self.process.kill()

    def _supervise(self):
        if "readinessProbe" not in self.spec:
            self.is_ready = True
            return
        if next(self._verdicts("startupProbe"), False):
            threading.Thread(target=self._follow_readiness, daemon=True).start()
            all(self._verdicts("livenessProbe"))
        self.process.kill()

    def _follow_readiness(self):
        for self.is_ready in self._verdicts("readinessProbe"):
            self.has_served |= self.is_ready

    def _verdicts(self, kind):
        """Yields True after a success, and False after `failureThreshold` failures in a row."""
        probe, failures = self.spec[kind], 0
        while self.process.poll() is None:
            failures = 0 if self._succeeds(probe) else failures + 1
            if failures == 0 or failures >= probe["failureThreshold"]:
                yield failures == 0
            time.sleep(probe["periodSeconds"])

    def _succeeds(self, probe):
        target = probe["httpGet"]
        assert target["scheme"] == "HTTPS"
        port = next(port["containerPort"] for port in self.spec["ports"] if port["name"] == target["port"])
        # The kubelet does not verify the certificate either.
        tls = ssl._create_unverified_context()
        connection = http.client.HTTPSConnection(self.pod.address, port, timeout=probe["timeoutSeconds"], context=tls)
        try:
            connection.request("GET", target["path"])
            return 200 <= connection.getresponse().status < 400
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()
