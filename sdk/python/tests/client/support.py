import asyncio
import contextlib
import inspect
import os
import ssl
import subprocess
import sys
import textwrap
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

import evermind
import evermind.aio
from evermind._http.spec import CallSpec
from evermind.testing import DevCluster

TEST_TIMEOUT = 60
both_clients = pytest.mark.parametrize(
    "kind", [evermind.Client, evermind.aio.Client], ids=["blocking", "asyncio"]
)


def eventually(condition: Callable[[], object]) -> None:
    end = time.monotonic() + TEST_TIMEOUT
    while not condition():
        assert time.monotonic() < end, "the condition never became true"
        time.sleep(0.01)


def waiting(client: evermind.Client, key: str) -> int:
    info = client.get(key)
    return info.waiting if info else 0


def outcomes(client: evermind.Client, key: str) -> list[str]:
    """Return the outcomes in a lock's history with their messages, in alphabetical order."""
    runtime, core = client._engine.started()
    spec = CallSpec(f"/v1/history?key={client._prefix}{key}", method="GET")
    return sorted(
        ": ".join(record[name] for name in ("outcome", "outcomeMessage") if name in record)
        for record in runtime.call(core.transport.call(spec)).result["records"]
        if "outcome" in record
    )


def aio_twin(cluster: DevCluster, client: evermind.Client) -> evermind.aio.Client:
    """Create an asyncio client that shares the locks of `client`."""
    return evermind.aio.Client(
        cluster.endpoints, api_key=cluster.api_key, prefix=client._prefix, timeout=TEST_TIMEOUT
    )


async def call(method: Any, *args: object, **options: object) -> Any:
    """Call a method of either API."""
    if inspect.iscoroutinefunction(method):
        return await method(*args, **options)
    return await asyncio.to_thread(method, *args, **options)


async def close(client: evermind.Client | evermind.aio.Client) -> None:
    await call(client.close if isinstance(client, evermind.Client) else client.aclose)


@contextlib.asynccontextmanager
async def serving(
    handle: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]],
    tls: ssl.SSLContext | None = None,
) -> AsyncIterator[str]:
    """Yield the address of a TCP server."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        ends = asyncio.CancelledError, asyncio.IncompleteReadError, ConnectionError
        with contextlib.closing(writer), contextlib.suppress(*ends):
            await handle(reader, writer)

    with contextlib.closing(await asyncio.start_server(serve, "127.0.0.1", 0, ssl=tls)) as server:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}"


async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        while data := await reader.read(65536):
            writer.write(data)


def issue(directory: Path, name: str, algorithm: str = "ec") -> tuple[Path, Path]:
    """Create the files of a self-signed certificate for `locks.test`, and of its PKCS#8 key."""
    options = "-pkeyopt ec_paramgen_curve:P-256" if algorithm == "ec" else ""
    command = (
        f"openssl req -x509 -newkey {algorithm} {options} -nodes -days 2 -subj /CN={name} "
        f"-addext subjectAltName=DNS:locks.test,IP:127.0.0.1 -keyout {name}.key -out {name}.crt"
    )
    subprocess.run(command.split(), cwd=directory, check=True, capture_output=True)
    return directory / f"{name}.crt", directory / f"{name}.key"


def context_for(purpose: ssl.Purpose, pem: Path) -> ssl.SSLContext:
    context = ssl.create_default_context(purpose, cafile=pem)
    context.load_cert_chain(pem)
    context.verify_mode = ssl.CERT_REQUIRED
    return context


def run_python(cluster: DevCluster, *arguments: str) -> str:
    """Run a program that must succeed and print no warning. Return its output."""
    # Python warns about every fork of a process that has threads.
    warnings = ["-Walways", "-Wignore:This process:DeprecationWarning"]
    process = subprocess.run(
        [sys.executable, *warnings, *arguments],
        env={**os.environ, **cluster.env},
        capture_output=True,
        text=True,
        timeout=2 * TEST_TIMEOUT,
    )
    assert (process.returncode, process.stderr) == (0, ""), process.stderr
    return process.stdout


def run_code(cluster: DevCluster, code: str, *flags: str) -> str:
    return run_python(cluster, *flags, "-c", textwrap.dedent(code))
