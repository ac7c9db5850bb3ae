"""Steps in which an operator makes a mistake, and undoes it."""

import json

from .control_plane import eventually
from .release import NAME

WAIT = ("--wait", "--wait-for-jobs", "--timeout=10m")


def rollback_keeps_secret(release):
    changed = release.secret("node.toml") + "\n# rotated\n"
    release.kubectl("patch", "secret", NAME, "--patch", json.dumps({"stringData": {"node.toml": changed}}))
    release.upgrade()
    # Helm 3 applies on the client.
    for is_server_side in ("false", "true"):
        release.helm("rollback", "1", f"--server-side={is_server_side}", *WAIT)
        assert release.secret("node.toml") == changed


def refused_upgrade_changes_nothing(release):
    def state():
        return release.voters(3), release.get(f"services/{NAME}"), release.helm("history").stdout

    before = state()
    for values, reason in [
        ("persistence.size=16Gi,service.annotations.a=b", "persistence cannot change"),
        # Kubernetes rejects a limit below the request.
        ("replicas=1,resources.limits.memory=1Mi", "replicas cannot change together"),
        ("replicas=5,resources.limits.memory=1Mi", "replicas cannot change together"),
    ]:
        refused = release.upgrade(f"--set={values}", check=False)
        assert reason in refused.stderr, refused.stderr
        assert state() == before


def rollback_of_single_node(release):
    """Also https://github.com/bitnami/charts/pull/31539: etcd's hook failed when scaling from 3 to 1."""
    release.upgrade("--set=replicas=1")
    release.voters(1)
    failed = release.upgrade("--set=config.log-format=wrong", "--timeout=45s", check=False)
    assert "post-upgrade hooks failed" in failed.stderr, failed.stderr
    eventually("the new pod crashes", lambda: release.pod(0).restarts)
    # The Job of the failed upgrade still runs, and replaces the pod.
    release.helm("rollback", "--no-hooks")
    release.voters(1)
    release.upgrade("--set=replicas=3")
    release.voters(3)


def reinstall_with_too_few_replicas(release):
    release.upgrade("--set=replicas=5")
    before = release.voters(5)
    release.uninstall()
    refused = release.helm("install", *WAIT, check=False)
    assert refused.returncode and "post-install" in refused.stderr, refused.stderr
    assert "is a voter and is not up" in release.kubelet.pod(f"{NAME}-post-install").log.read_text()
    release.uninstall()
    release.kubectl("delete", "job", f"{NAME}-post-install")
    release.helm("install", "--set=replicas=5", *WAIT)
    release.connect()
    assert release.voters(5) == before
    release.upgrade("--set=replicas=3")
    release.voters(3)
