"""Steps in which a rollout meets a failure, and must keep the majority."""

import signal
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from ..support.process import ROOT, run
from .container import BAD_TAG
from .control_plane import eventually
from .release import NAME, NAMESPACE, Release

RELEASED = "0.4.0"
RELEASED_COMMIT = "9524607ef"
STATEFUL_SET = f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/{NAME}"

type Step = Callable[[Release], None]


def live_pods(release: Release) -> dict[int, str]:
    """Returns the uids of the node pods that are not being deleted, by ordinal."""
    pods = release.get("pods?labelSelector=app.kubernetes.io/component=node")["items"]
    return {
        int(metadata["name"].rpartition("-")[2]): metadata["uid"]
        for metadata in (pod["metadata"] for pod in pods)
        if "deletionTimestamp" not in metadata
    }


def await_controller(release: Release, ready: int) -> None:
    """Waits until the controller has acted on the current spec, with `ready` pods.

    It deletes pods before it writes the status.
    """

    def has_acted() -> bool:
        found = release.kubelet.api.call("GET", STATEFUL_SET)
        status = found["status"]
        seen = status["observedGeneration"], status.get("readyReplicas", 0)
        return seen == (found["metadata"]["generation"], ready)

    eventually(f"the controller counts {ready} ready pods", has_acted)


def watched_upgrade(release: Release, *flags: str) -> list[int]:
    """Upgrades while two nodes run at all times. Returns the order of replacement."""
    known = set(release.kubelet.pods)
    with ThreadPoolExecutor() as pool:
        upgrade = pool.submit(release.upgrade, *flags)
        while not upgrade.done():
            pods = [release.pod(n) for n in range(3)]
            running = [
                pod.name
                for pod in pods
                if pod.grace_s is None and pod.container and pod.container.has_served
            ]
            assert len(running) >= 2, f"only {running} run"
            time.sleep(0.1)
        upgrade.result()
    new = [pod for uid, pod in release.kubelet.pods.copy().items() if uid not in known]
    suffixes = [pod.name.removeprefix(f"{NAME}-") for pod in new]
    return [int(suffix) for suffix in suffixes if suffix.isdigit()]


def bad_image_and_stall(release: Release) -> None:
    """A bad image breaks one pod. A second pod stalls, so that no pod is ready."""
    voters, before = release.voters(3), live_pods(release)

    def assert_good_pods_stay() -> None:
        pods = live_pods(release)
        deleted = [n for n in (0, 1) if pods.get(n) != before[n]]
        assert not deleted, f"the bad revision has spread to the pods {deleted}"

    with release.clients:
        bad = f"--set=image.tag={BAD_TAG}"
        assert release.upgrade(bad, "--timeout=1m", check=False).returncode
        eventually("the new pod crashes", lambda: release.pod(2).restarts)
    stalled = release.pod(1).container.process
    stalled.send_signal(signal.SIGSTOP)
    await_controller(release, ready=0)
    assert_good_pods_stay()
    stalled.send_signal(signal.SIGCONT)
    await_controller(release, ready=2)
    job = release.kubelet.pod(f"{NAME}-rollout")
    assert job.container.process.poll() is None, "the Job has not seen the stall"
    assert f"{NAME}-2 has the new revision, but is not ready" in job.log.read_text()
    with release.clients:
        release.helm("rollback", "--timeout=10m")
    assert_good_pods_stay()
    assert release.pod(2).container.is_ready
    assert release.voters(3) == voters


def restart_with_pod_down(release: Release) -> None:
    """A restart begins with the pod that is down, and `kubectl` replaces no pod."""
    voters, before = release.voters(3), live_pods(release)
    run("ip", "link", "set", release.pod(0).namespace, "down")
    await_controller(release, ready=2)
    release.kubectl("rollout", "restart", f"statefulset/{NAME}")
    await_controller(release, ready=2)
    pods = live_pods(release)
    deleted = [n for n in (1, 2) if pods.get(n) != before[n]]
    assert not deleted, f"pod 0 is down, and the restart has deleted {deleted}"
    with release.clients:
        order = watched_upgrade(
            release,
            f"--set-string=podAnnotations.restarted={time.time_ns()}",
            "--set=upgradeHook.requireFailureTolerance=false",
        )
    assert order == [0, 2, 1], order
    release.upgrade("--set=upgradeHook.requireFailureTolerance=true")
    assert release.voters(3) == voters


def with_gate(step: Step, state: str) -> Step:
    """Returns `step`, to be run with MaxUnavailableStatefulSet `on` or `off`."""

    def gated(release: Release) -> None:
        gate = f"--feature-gates=MaxUnavailableStatefulSet={state == 'on'}"
        release.kubelet.api.restart_controllers(gate)
        step(release)
        release.kubelet.api.restart_controllers()

    gated.__name__ = f"{step.__name__}_gate_{state}"
    return gated


def upgrade_from_released_chart(release: Release) -> None:
    """A lock survives the upgrade of a release that has Kubernetes' rolling update."""
    directory = release.kubelet.directory / "released"
    directory.mkdir()
    archive = f"--output={directory}/chart.tar"
    run("git", "archive", archive, f"{RELEASED_COMMIT}:deploy/helm/evermind", cwd=ROOT)
    run("tar", "--extract", "--file=chart.tar", cwd=directory)
    (directory / "chart.tar").unlink()
    release.uninstall()
    release.kubectl("delete", "pvc", "--all")
    release.kubectl("delete", "configmap", f"{NAME}-cluster")
    flags = f"--namespace={NAMESPACE}", "--wait", "--wait-for-jobs", "--timeout=10m"
    run("helm", "install", NAME, directory, *flags)
    release.connect()
    clients, voters = release.clients, release.voters(3)
    lock = {"key": "upgrade", "uuid": uuid.uuid4().hex, "lease": 3_600_000}
    status, grant = clients.post(clients.connect(), "/lock/acquire", lock)
    assert status == 200, grant
    with clients:
        order = watched_upgrade(release, "--reuse-values=false")
    assert order == [2, 1, 0], order
    assert release.voters(3) == voters
    status, held = clients.post(clients.connect(), "/lock/extend", lock)
    assert (status, held.get("fencingToken")) == (200, grant["fencingToken"]), held


STEPS = [
    *(
        with_gate(step, state)
        for step in (bad_image_and_stall, restart_with_pod_down)
        for state in ("on", "off")
    ),
    upgrade_from_released_chart,
]
