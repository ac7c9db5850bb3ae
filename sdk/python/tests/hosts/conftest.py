"""Real hosts, from their start through their shutdown. `tasks.sh hosts` runs these tests."""

import contextlib
import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

import evermind
from evermind.testing import DevCluster

Start = Callable[..., "subprocess.Popen[bytes]"]


@pytest.fixture(scope="session")
def evermind_cluster() -> Iterator[DevCluster]:
    # gevent and eventlet patch TLS too.
    with DevCluster(tls=True) as cluster:
        yield cluster


@pytest.fixture
def start(
    evermind_cluster: DevCluster, evermind_client: evermind.Client, tmp_path: Path
) -> Iterator[Start]:
    """Return a function that starts a command with the applications of this directory."""
    env = {
        **os.environ,
        **evermind_cluster.env,
        # A name needs the resolver.
        "EVERMIND_BASE_URL": evermind_cluster.endpoints[0].replace("127.0.0.1", "localhost"),
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "PREFIX": evermind_client._prefix,
        "PYTHONPATH": str(Path(__file__).parent),
    }

    def kill(group: int) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(group, signal.SIGKILL)

    def start_command(command: str, **options: Any) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(
            shlex.split(command), cwd=tmp_path, env=env, start_new_session=True, **options
        )
        stack.enter_context(process)
        stack.callback(kill, process.pid)
        return process

    with contextlib.ExitStack() as stack:
        yield start_command
