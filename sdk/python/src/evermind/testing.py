"""A real cluster for tests. The pytest fixtures `evermind_cluster` and `evermind_client` use it."""

import contextlib
import json
import os
import select
import shutil
import subprocess
import tempfile
from typing import Any

from evermind._blocking.client import Client

__all__ = ["DevCluster"]

# Bounds the server's start, so that a test fails and does not hang.
_START_MAX = 60.0
# The server is killed after this time. A node needs at most 10 s to stop.
_STOP_MAX = 20.0
# The timeout of a test's client. It is long, so that a busy machine fails no test.
_CALL_MAX = 30.0


class DevCluster:
    """Runs `evermind dev` on free loopback ports, as a context manager. Needs a POSIX system.

    The binary is `EVERMIND_BIN`, or else `evermind` in `PATH`. The cluster ignores the user's
    configuration, and also stops if this process is killed.

    Args:
        nodes: 1 or 3.
        tls: `True` serves `https`, with a generated CA.

    Raises:
        RuntimeError: On entry, if the binary is missing, or is not ready within 60 s.
    """

    info: dict[str, Any]
    """The output of `evermind dev --json`, with `licenceKey`, `adminToken` and `nodes`."""
    endpoints: list[str]
    """The URLs of the nodes."""
    api_key: str
    """An API key of the cluster."""
    ca_file: str | None
    """The path of the CA's certificate, with `tls`."""

    def __init__(self, nodes: int = 1, tls: bool = False) -> None:
        if nodes not in (1, 3):
            raise ValueError(f"nodes must be 1 or 3, not {nodes!r}")
        self._arguments = ["dev", "--port", "0", "--nodes", str(nodes), "--json", *["--tls"] * tls]

    @property
    def env(self) -> dict[str, str]:
        """The environment variables that make a client use this cluster."""
        env = {"EVERMIND_BASE_URL": ",".join(self.endpoints), "EVERMIND_API_KEY": self.api_key}
        return {**env, "EVERMIND_CA_FILE": self.ca_file} if self.ca_file else env

    def client(self, *, prefix: str = "", owner: str | None = None) -> Client:
        """Create a blocking client of this cluster. Its `timeout` is 30 s, for busy machines."""
        return Client(
            self.endpoints,
            api_key=self.api_key,
            ca_file=self.ca_file,
            prefix=prefix,
            owner=owner,
            timeout=_CALL_MAX,
        )

    def __enter__(self) -> DevCluster:
        binary = shutil.which(os.environ.get("EVERMIND_BIN") or "evermind")
        if not binary:
            raise RuntimeError("the evermind binary is missing: add it to PATH or set EVERMIND_BIN")
        with contextlib.ExitStack() as stack:
            home = stack.enter_context(tempfile.TemporaryDirectory(prefix="evermind-"))
            log = stack.enter_context(tempfile.TemporaryFile())
            env = {
                name: text
                for name, text in os.environ.items()
                if not name.startswith("EVERMIND_") or name == "EVERMIND_WORKER_THREADS"
            }
            server = subprocess.Popen(
                [binary, *self._arguments],
                env={**env, "XDG_CONFIG_HOME": home, "XDG_RUNTIME_DIR": home},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
            )
            stack.enter_context(server)
            stack.callback(_stop, server)
            # Its input ends when this process dies.
            command = ["sh", "-c", f"read _; kill {server.pid}"]
            guard = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE))
            stack.callback(guard.kill)

            assert server.stdout
            is_ready = select.select([server.stdout], [], [], _START_MAX)[0]
            line = server.stdout.readline() if is_ready else b""
            if not line:
                log.seek(0)
                raise RuntimeError(f"evermind dev did not start:\n{log.read().decode()}")
            self.info = json.loads(line)
            self.endpoints = self.info["endpoints"]
            self.api_key = self.info["apiKey"]
            self.ca_file = self.info.get("caFile")
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()


def _stop(server: subprocess.Popen[bytes]) -> None:
    server.terminate()
    try:
        server.wait(_STOP_MAX)
    except subprocess.TimeoutExpired:
        server.kill()
