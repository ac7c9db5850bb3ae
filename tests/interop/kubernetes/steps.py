"""The life of one release. Each step begins and ends with three healthy nodes."""

import json
import re
import socket
import uuid

from ..support.process import run
from . import manifests, mistakes, rollouts
from .control_plane import eventually
from .release import NAME, NAMESPACE


def install(release):
    # Until then, the API server refuses every pod for another reason.
    eventually("the namespace has its service account", lambda: release.get("serviceaccounts/default"))
    refused = release.kubectl("run", "root", "--image=none", check=False)
    assert "violates PodSecurity" in refused.stderr, "the namespace does not enforce the restricted profile"
    release.helm("install", "--wait", "--wait-for-jobs", "--timeout=10m")
    release.helm("test")
    release.connect()
    assert release.voters(3) == [1, 2, 3]
    hosts = re.findall(r"https://(\S+?):7600", run("helm", "get", "notes", NAME, f"--namespace={NAMESPACE}").stdout)
    assert hosts == [f"{NAME}-{n}.{NAME}-nodes.{NAMESPACE}.svc.cluster.local" for n in range(3)], hosts
    for n, host in enumerate(hosts):
        plain = socket.create_connection((release.pod(n).address, 7600), timeout=30)
        release.clients.tls.wrap_socket(plain, server_hostname=host).close()
    for log in release.kubelet.directory.glob(f"{NAME}-*.log"):
        assert not any(release.secret(key) in log.read_text() for key in ("api-key", "admin-token")), log


def deleted_pod(release):
    before = release.voters(3)
    with release.clients:
        release.replace_pod(0)
        release.replace_pod(1, "--force", "--grace-period=0")
    assert release.voters(3) == before


def deleted_volume(release):
    before = release.voters(3)
    with release.clients:
        release.kubectl("delete", "pvc", f"data-{NAME}-1", "--wait=false")
        release.replace_pod(1)
        after = release.voters(3)
    assert after[1] > max(before) and after[::2] == before[::2]


def scaling(release):
    pods = [release.pod(n) for n in range(3)]
    release.kubectl("delete", "configmap", f"{NAME}-cluster")
    assert "cannot be lowered" in release.upgrade("--set=replicas=1", check=False).stderr
    release.upgrade("--wait-for-jobs")
    release.cluster_id()
    with release.clients:
        for replicas in (5, 3, 5):
            release.upgrade(f"--set=replicas={replicas}")
            release.voters(replicas)
        release.helm("rollback", "--wait", "--timeout=10m")
        release.voters(3)
    assert pods == [release.pod(n) for n in range(3)], "scaling restarted a pod"


def rolling_upgrade(release):
    before, secret, pods = release.voters(3), release.secret("node.toml"), [release.pod(n) for n in range(3)]
    with release.clients:
        release.upgrade("--set=image.tag=next")
    assert not any(pod is release.pod(n) for n, pod in enumerate(pods))
    assert (release.voters(3), release.secret("node.toml")) == (before, secret)


def redis_clients(release):
    """Turns the Redis listener on, and takes a lock at the pod that a Sentinel names."""
    release.upgrade("--set=redis.enabled=true")
    addresses = {f"{NAME}-{n}.{NAME}-nodes.{NAMESPACE}.svc.cluster.local": release.pod(n).address for n in range(3)}

    def call(host, port, command):
        commands = [["AUTH", release.clients.api_key], command.split(), ["QUIT"]]
        request = "".join(f"*{len(words)}\r\n" + "".join(f"${len(w)}\r\n{w}\r\n" for w in words) for words in commands)
        plain = socket.create_connection((addresses[host], port), timeout=30)
        with release.clients.tls.wrap_socket(plain, server_hostname=host) as connection:
            connection.sendall(request.encode())
            return connection.makefile().read().splitlines()[1:-1]

    _, _, host, _, port = call(next(iter(addresses)), 7800, "SENTINEL get-master-addr-by-name evermind")
    assert call(host, int(port), "SET from-redis mine NX PX 1000") == ["+OK"]


def keys_in_git(release):
    """The value `keys` is applied by an install and an upgrade, but not by a rollback."""
    file = release.kubelet.directory / "keys.toml"
    issuer = json.loads(release.kubectl("get", "--raw=/.well-known/openid-configuration").stdout)["issuer"]
    jwks = json.dumps(release.kubectl("get", "--raw=/openid/v1/jwks").stdout)
    token = release.kubectl("create", "token", "default", "--audience=chart").stdout.strip()

    def keys(licence, namespace):
        rule = f'issuer = "{issuer}"\naudience = "chart"\nsubject = "system:serviceaccount:{namespace}:*"\njwks = {jwks}'
        file.write_text(f'[[licences]]\nname = "{licence}"\ntenant = "pods"\n[[licences.rules]]\n{rule}\n')
        return f"--set-file=keys={file}"

    def status():
        connection = release.clients.connect()
        connection.request("GET", "/v1/locks", headers={"Authorization": f"Bearer {token}"})
        return connection.getresponse().status

    release.uninstall()
    # The hook must not start before the nodes are up, even without --wait.
    release.helm("install", keys("pods", NAMESPACE))
    release.connect()
    assert status() == 200
    log = release.kubelet.pod(f"{NAME}-keys").log.read_text()
    assert '+ licence "pods"' in log and "evl_" not in log, log
    assert "post-upgrade hooks failed" in release.upgrade(keys("renamed", "other"), check=False).stderr
    assert status() == 200
    release.upgrade(keys("pods", "other"))
    eventually("the token is refused", lambda: status() == 401)
    release.helm("rollback", "1", "--wait", "--timeout=10m")
    assert status() == 401
    release.upgrade("--set=keys=")
    release.kubectl("delete", "job", f"{NAME}-keys")


def upgrade_without_failure_tolerance(release):
    pods = [release.pod(n) for n in (1, 2)]
    run("ip", "link", "set", release.pod(0).namespace, "down")
    eventually("the pod is not ready", lambda: not release.pod(0).container.is_ready)
    refused = release.upgrade("--set=image.tag=too-early", check=False)
    assert "pre-upgrade hooks failed" in refused.stderr, refused.stderr
    assert pods == [release.pod(n) for n in (1, 2)]
    run("ip", "link", "set", release.pod(0).namespace, "up")
    eventually("the pod is ready", lambda: release.pod(0).container.is_ready)


def reinstall(release):
    before = release.voters(3), release.cluster_id()
    release.uninstall()
    release.helm("install", "--wait", "--wait-for-jobs", "--timeout=10m")
    release.connect()
    assert (release.voters(3), release.cluster_id()) == before


def all_volumes_lost(release):
    with release.clients:
        eventually("a lock was granted", lambda: release.clients.holders)
    lost = release.cluster_id()
    release.uninstall()
    release.kubectl("delete", "pvc", "--all")
    assert "post-install" in release.helm("install", "--timeout=10s", check=False).stderr
    bootstrap = "--selector=app.kubernetes.io/component=bootstrap"
    release.kubectl("wait", "job", bootstrap, "--for=condition=Failed", "--timeout=5m")
    assert f"--new-cluster={lost}" in release.kubelet.pod(f"{NAME}-bootstrap").log.read_text()
    assert not any(release.pod(n).container.is_ready for n in range(3))

    release.upgrade("--wait-for-jobs", f"--set-string=bootstrap.lostCluster={lost}")
    release.connect()
    release.voters(3)
    assert release.cluster_id() != lost
    clients = release.clients
    status, problem = clients.post(clients.connect(), "/lock/acquire", {"key": "lock-0", "uuid": uuid.uuid4().hex})
    assert (status, problem["code"]) == (503, "restoring")
    release.command("cluster", "end-hold-off")
    with clients:
        eventually("a lock was granted", lambda: clients.holders)


def own_certificate(release):
    """One wildcard certificate for all pods, as cert-manager issues it."""
    directory = release.kubelet.directory
    new_key = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    run(*new_key, "-subj=/CN=CA", "-addext=keyUsage=keyCertSign", "-keyout=ca.key", "-out=ca.crt", cwd=directory)
    extensions = [
        f"subjectAltName=DNS:*.{NAME}-nodes.{NAMESPACE}.svc,DNS:{NAME}.{NAMESPACE}.svc",
        "extendedKeyUsage=serverAuth,clientAuth",
        "basicConstraints=CA:false",
    ]
    signed = ["-CA=ca.crt", "-CAkey=ca.key", *(f"-addext={extension}" for extension in extensions)]
    run(*new_key, "-subj=/CN=node", "-keyout=tls.key", "-out=tls.crt", *signed, cwd=directory)
    release.uninstall()
    files = [f"--from-file={directory / name}" for name in ("ca.crt", "tls.crt", "tls.key")]
    release.kubectl("create", "secret", "generic", "wildcard", *files)
    release.helm("install", "--wait", "--wait-for-jobs", "--timeout=10m", "--set=tls.existingSecret=wildcard")
    release.helm("test")
    release.connect(release.secret("ca.crt", "wildcard"))
    release.voters(3)


STEPS = [
    install,
    *manifests.STEPS,
    mistakes.rollback_keeps_secret,
    mistakes.refused_upgrade_changes_nothing,
    mistakes.rollback_of_single_node,
    deleted_pod,
    deleted_volume,
    scaling,
    rolling_upgrade,
    *rollouts.STEPS,
    redis_clients,
    keys_in_git,
    upgrade_without_failure_tolerance,
    mistakes.reinstall_with_too_few_replicas,
    reinstall,
    all_volumes_lost,
    own_certificate,
]
