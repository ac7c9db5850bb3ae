import asyncio
import contextlib
import socket
import threading
from collections.abc import Iterator
from typing import Any

import pytest

import evermind
import evermind.aio
from evermind._http.attempt import Attempt
from evermind._http.connection import Cancel, Response
from evermind._http.endpoint import Endpoint
from evermind._http.request import Request
from evermind.testing import DevCluster

from .support import eventually, run_code


@pytest.fixture(scope="module")
def secure() -> Iterator[DevCluster]:
    with DevCluster(tls=True) as cluster:
        yield cluster


def test_tls_with_the_ca_from_the_environment(secure: DevCluster) -> None:
    assert secure.endpoints[0].startswith("https://")
    run_code(secure, "import evermind\nwith evermind.Client().lock('k'): pass")


def test_an_unknown_ca_is_refused(secure: DevCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("EVERMIND_CA_FILE", raising=False)
    client = evermind.Client(secure.endpoints, api_key=secure.api_key)
    with client, pytest.raises(evermind.Unavailable, match="CERTIFICATE_VERIFY_FAILED"):
        client.get("k")


def test_an_endpoint_without_tls_fails_at_once(
    evermind_cluster: DevCluster, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("DEBUG", "evermind")
    endpoint = evermind_cluster.endpoints[0].replace("http:", "https:")
    client = evermind.Client(endpoint, api_key=evermind_cluster.api_key)
    with client, pytest.raises(evermind.Unavailable, match=r"hint: .* use http://"):
        client.get("k")
    assert "retrying" not in caplog.text


def test_a_wrong_name_is_refused(secure: DevCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda _, *a, **k: resolve("127.0.0.1", *a, **k))
    endpoint = secure.endpoints[0].replace("127.0.0.1", "other.example")
    client = evermind.Client(endpoint, api_key=secure.api_key, ca_file=secure.ca_file)
    with client, pytest.raises(evermind.Unavailable, match="Hostname mismatch"):
        client.get("k")


def test_a_hanging_lookup_delays_neither_failover_nor_exit(evermind_cluster: DevCluster) -> None:
    code = """
        import os, socket, threading, evermind
        asked = threading.Event()
        socket.getaddrinfo = lambda *_, **__: (asked.set(), threading.Event().wait())
        client = evermind.Client(["http://hangs.example", os.environ["EVERMIND_BASE_URL"]])
        client._engine.started()[1].transport._cluster.turn = 0
        print(client.get("free"), asked.is_set())
    """
    assert run_code(evermind_cluster, code) == "None True\n"


@pytest.mark.parametrize(
    ("response", "message"),
    [
        (b"HTTP/1.1 200 OK\r\n\r\n" + b" " * (9 << 20), "larger than 8 MiB"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{}", "incomplete"),
        (b"evl_secret\r\n\r\n", "not HTTP"),
    ],
    ids=["large", "short", "garbage"],
)
def test_a_broken_response_is_an_error(response: bytes, message: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:

        def answer() -> None:
            with server.accept()[0] as connection:
                connection.recv(65536)
                try:
                    connection.sendall(response)
                except OSError:
                    return

        thread = threading.Thread(target=answer, daemon=True)
        thread.start()
        # This call is not retried.
        with pytest.raises(evermind.OutcomeUnknown, match=message) as caught:
            evermind.create_api_key("evl_secret", f"http://127.0.0.1:{server.getsockname()[1]}")
        thread.join()
    assert "evl_secret" not in str(caught.value)


@pytest.mark.parametrize("path", ["/lock/acquire", "/lock/release"])
def test_a_404_of_a_proxy_leaks_no_lock_of_a_session(
    evermind_client: evermind.Client, monkeypatch: pytest.MonkeyPatch, path: str
) -> None:
    send, refusals = Endpoint.send, [path, "/lock/release"]

    def proxy(self: Endpoint, method: str, target: str, *rest: Any) -> Cancel:
        if refusals[:1] != [target]:
            return send(self, method, target, *rest)
        headers, body, done, fresh = rest
        del refusals[0]
        # An acquire takes effect, as if an earlier attempt had arrived. A release does not.
        target = target.replace("release", "missing")
        page = Response(404, {}, b"<html>")
        return send(self, method, target, headers, body, lambda _: done(page), fresh)

    monkeypatch.setattr(Endpoint, "send", proxy)
    with evermind_client.session(600) as session:
        with contextlib.suppress(evermind.EvermindError), session.lock("k"):
            pass
        eventually(lambda: not refusals and evermind_client.get("k") is None)


def test_thousands_of_hedged_renewals_share_connections(monkeypatch: pytest.MonkeyPatch) -> None:
    paths: list[str] = []

    def send(self: Endpoint, method: str, path: str, *rest: Any) -> Cancel:
        paths.append(path)
        return lambda: None

    monkeypatch.setattr(Endpoint, "send", send)

    async def main() -> None:
        async with evermind.aio.Client("http://a", api_key="k") as client:
            transport = client._core().transport
            endpoint = transport._cluster.endpoint(0)
            for _ in range(64 + 4 * 256):
                attempt = Attempt(Request("/lock/extend"), "{}", 0, endpoint, lambda: None)
                attempt.is_single = True
                transport._batcher.send(attempt)
            await asyncio.sleep(0)
            assert paths == ["/lock/extend"] * 64 + ["/v1/batch"] * 4

    asyncio.run(main())
