import asyncio
import os
import shutil
import socket
import threading
from functools import partial
from pathlib import Path
from typing import Any

import pytest

import evermind
import evermind.aio
from evermind._runtime.parser import ResponseParser
from evermind.testing import DevCluster

from .support import TEST_TIMEOUT, call, close, run_code, serving


def test_tls_with_the_ca_from_the_environment(secure: DevCluster) -> None:
    assert secure.endpoints[0].startswith("https://")
    run_code(secure, "import evermind\nwith evermind.Client(timeout=60).lock('k'): pass")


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


def test_a_dead_name_server_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    has_ended = threading.Event()
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_: has_ended.wait(TEST_TIMEOUT))
    client = evermind.Client("http://hangs.example", api_key="k", timeout=0.1)
    with client, pytest.raises(evermind.Unavailable, match=r"hangs\.example .* name server"):
        client.get("k")
    has_ended.set()


def test_a_hanging_lookup_delays_neither_failover_nor_exit(evermind_cluster: DevCluster) -> None:
    code = """
        import os, socket, threading, evermind
        asked = threading.Event()
        socket.getaddrinfo = lambda *_, **__: (asked.set(), threading.Event().wait())
        endpoints = ["http://hangs.example", os.environ["EVERMIND_BASE_URL"]]
        client = evermind.Client(endpoints, timeout=60)
        client._engine.started()[1].transport._router.nodes.sort(key=lambda n: bool(n.address))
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
            evermind.create_api_key(
                "evl_secret", f"http://127.0.0.1:{server.getsockname()[1]}", timeout=TEST_TIMEOUT
            )
        thread.join()
    assert "evl_secret" not in str(caught.value)


def test_every_address_of_a_name_is_used_and_looked_up_again(
    secure: DevCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers = [["127.0.0.2"], ["127.0.0.3", "127.0.0.1"]]

    def resolve(host: str, port: int, *_: object) -> list[Any]:
        addresses = answers.pop(0) if answers[1:] else answers[0]
        return [(socket.AF_INET, 0, 0, "", (address, port)) for address in addresses]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    monkeypatch.setattr("evermind._runtime.resolver._REFRESH_INTERVAL", 0)
    url = secure.endpoints[0].replace("127.0.0.1", "localhost")
    with evermind.Client(
        url, api_key=secure.api_key, ca_file=secure.ca_file, timeout=TEST_TIMEOUT
    ) as client:
        assert client.get("k") is None


def test_a_probe_resolves_the_name_of_the_leader(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("evermind._http.router.jitter", lambda: 0)
    has_probed, has_moved = asyncio.Event(), asyncio.Event()

    async def node(mark: bytes, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while head := await reader.readuntil(b"\r\n\r\n"):
            if mark:
                (has_probed if b"/readyz" in head else has_moved).set()
            writer.write(b"HTTP/1.1 200 OK\r\n%bContent-Length: 2\r\n\r\n{}" % mark)

    async def main() -> None:
        async with (
            serving(partial(node, b"")) as follower,
            serving(partial(node, b"Evermind-Prefer: this-node\r\n")) as leader,
        ):
            urls = f"http://{follower},http://{leader.replace('127.0.0.1', 'localhost')}"
            client = evermind.Client(urls, api_key="k", timeout=TEST_TIMEOUT)
            while not (has_probed.is_set() and has_moved.is_set()):
                with pytest.raises(evermind.EvermindError, match="not from an Evermind node"):
                    await call(client.acquire, "k", uuid="u", wait=0)
            await close(client)

    # Neither a hedge nor a second round may find the leader.
    monkeypatch.setattr("evermind._http.schedule.Schedule._hedge_delay", lambda *_: TEST_TIMEOUT)
    monkeypatch.setattr("evermind._http.probe._PROBE_INTERVAL", TEST_TIMEOUT)
    asyncio.run(asyncio.wait_for(main(), TEST_TIMEOUT))


def test_the_ca_file_is_read_again(secure: DevCluster, tmp_path: Path) -> None:
    ca_file = tmp_path / "ca.pem"
    with DevCluster(tls=True) as other:
        shutil.copy(str(other.ca_file), ca_file)
    with evermind.Client(
        secure.endpoints, api_key=secure.api_key, ca_file=ca_file, timeout=TEST_TIMEOUT
    ) as client:
        ca_file.write_text("-----BEGIN CERT")
        with pytest.raises(evermind.Unavailable, match="EVERMIND_CA_FILE"):
            client.get("k")
        shutil.copy(str(secure.ca_file), ca_file)
        assert client.get("k") is None


def test_a_hanging_handshake_ends_at_the_timeout(secure: DevCluster) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"https://127.0.0.1:{server.getsockname()[1]}"
        options: Any = {"api_key": "k", "ca_file": secure.ca_file, "timeout": 0.05}
        with evermind.Client(url, **options) as client:
            with pytest.raises(evermind.Unavailable, match="in time"):
                client.lock("k").acquire(blocking=False)
            # The uuid was never sent.
            assert not client._engine.started()[1].pending_releases
        with pytest.raises(evermind.Unavailable, match="in time"):
            asyncio.run(evermind.aio.Client(url, **options).get("k"))


@pytest.mark.parametrize(
    ("data", "keeps_alive"),
    [
        (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}", True),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n", True),
        (b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}", False),
        (b"HTTP/1.0 200 OK\r\nServer: a\r\n\r\n{}", False),
    ],
)
def test_a_response_arrives_byte_by_byte(data: bytes, keeps_alive: bool) -> None:
    parser = ResponseParser()
    pieces = (data[start : start + 1] for start in range(len(data) + 1))
    response = next(filter(None, map(parser.feed, pieces)))
    assert (response.status, response.body, parser.keeps_alive) == (200, b"{}", keeps_alive)
    assert len(response.headers) == data.count(b": ")


def test_a_partial_key_and_a_pipe_keep_the_api_key(secure: DevCluster, tmp_path: Path) -> None:
    path = tmp_path / "key"
    path.write_text(secure.api_key)
    config = evermind.Client(api_key_file=path)._engine.config
    path.write_text(secure.api_key[:30])
    assert config.api_key(refresh=True) == secure.api_key
    path.unlink()
    os.mkfifo(path)
    assert config.api_key(refresh=True) == secure.api_key


def test_an_api_key_given_as_its_file_is_redacted(secure: DevCluster) -> None:
    with pytest.raises(ValueError, match="api_key_file") as caught:
        evermind.Client(api_key_file=secure.api_key)
    assert secure.api_key not in str(caught.value)


def test_http_at_a_tls_port_has_a_hint(secure: DevCluster) -> None:
    client = evermind.Client(secure.endpoints[0].replace("https:", "http:"), api_key="k")
    with client, pytest.raises(evermind.EvermindError, match="use https://"):
        client.get("k")
