"""Tests the Helm chart against a real API server, with the pods as processes: see README.md."""

import os
import shutil
import sys
import tempfile
import threading
import time
import traceback
from pathlib import Path

from ..support.entry import start_suite, to_repeat
from .control_plane import ControlPlane
from .kubelet import Kubelet
from .network import Network
from .release import NAMESPACE, Release
from .rollouts import RELEASED
from .steps import STEPS


def main():
    # The first process of a PID namespace would ignore SIGTERM without the handler that this installs.
    parser = start_suite(__doc__)
    names = [step.__name__ for step in STEPS]
    parser.add_argument("binary", metavar="EVERMIND_BINARY")
    parser.add_argument("steps", nargs="*", metavar="STEP", help=f"default: {' '.join(names)}")
    parser.add_argument("--released", metavar="BINARY", help=f"the binary of {RELEASED}; default: EVERMIND_BINARY")
    arguments = parser.parse_args()
    binary, requested = arguments.binary, arguments.steps
    if not set(requested) <= set(names):
        parser.error(f"the steps are {' '.join(names)}")
    if os.getpid() != 1:
        # When the first process of a PID namespace exits, the kernel ends all others.
        isolated = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        os.execvp("unshare", [*isolated, sys.executable, "-B", "-m", __package__, *sys.argv[1:]])
    directory = Path(tempfile.mkdtemp(prefix="evermind-kubernetes-"))

    def fail(kind, error, trace, *_):
        traceback.print_exception(kind, error, trace)
        print(f"FAILED; the logs are in {directory}; {to_repeat(*sys.argv[1:])}", file=sys.stderr, flush=True)
        os._exit(1)

    sys.excepthook = fail
    threading.excepthook = lambda failure: fail(*failure)
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        del os.environ[name]
    os.environ["HOME"] = str(directory)
    (directory / "etc").mkdir()
    network = Network(directory / "etc")
    api = ControlPlane(directory)
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    api.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}})
    release = Release(Kubelet(api, network, directory, NAMESPACE, binary, {RELEASED: arguments.released or binary}))
    for step in STEPS:
        if requested and step is not STEPS[0] and step.__name__ not in requested:
            continue
        start = time.monotonic()
        step(release)
        print(f"{time.monotonic() - start:4.0f} s  passed  {step.__name__}")
    print(f"{release.clients.cycles} cycles, {release.clients.retries} retries, no failed operation")
    # The threads that stand in for Kubernetes fail once their files are gone.
    threading.excepthook = lambda _: None
    shutil.rmtree(directory, ignore_errors=True)
    os._exit(0)


if __name__ == "__main__":
    main()
