"""Outbound proxies, and gateways with their own TLS."""

import asyncio
import contextlib
import os
import socket
import socketserver
import ssl
import threading
import time
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

import evermind
from evermind import aio
from evermind._proxy import proxy_for
from evermind.testing import DevCluster

from .support import TEST_TIMEOUT, both_clients, call, close, context_for, copy, serving

NO_LOCK = b'HTTP/1.1 404 Not Found\r\nContent-Length: 25\r\n\r\n{"code":"lock_not_found"}'
# The password is "s@cret".
USER, AUTHORIZATION = "me:s%40cret", b"Proxy-Authorization: Basic bWU6c0BjcmV0\r\n"


@pytest.fixture(autouse=True)
def without_proxies(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)


@both_clients
def test_a_gateway_gets_the_client_certificate_under_an_absolute_name(
    kind: Any, pem: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    resolve, resumed = socket.getaddrinfo, []
    monkeypatch.setattr(socket, "getaddrinfo", lambda _, *a, **k: resolve("127.0.0.1", *a, **k))
    monkeypatch.setattr("evermind._http.schedule.Schedule._hedge_delay", lambda *_: TEST_TIMEOUT)

    async def gateway(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if (await reader.readuntil(b"\r\n\r\n")).startswith(b"GET /base/v1/locks?"):
            resumed.append(writer.get_extra_info("ssl_object").session_reused)
            writer.write(NO_LOCK.replace(b"\r\n", b"\r\nConnection: close\r\n", 1))

    async def main() -> None:
        async with serving(gateway, context_for(ssl.Purpose.CLIENT_AUTH, pem)) as address:
            url = f"https://{address.replace('127.0.0.1', 'locks.test.')}/base/"
            context = context_for(ssl.Purpose.SERVER_AUTH, pem)
            client = kind(url, api_key="k", ssl_context=context, timeout=TEST_TIMEOUT)
            for _ in range(2):
                assert await call(client.get, "k") is None
            await close(client)

    asyncio.run(main())
    assert resumed == [False, kind is evermind.Client]


@both_clients
@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize("has_certificate", [False, True], ids=["missing", "untrusted"])
def test_a_refused_client_certificate_ends_a_wait(
    kind: Any, version: ssl.TLSVersion, has_certificate: bool, pem: Path
) -> None:
    # The gateway trusts no authority. Unlike `serving`, it sends an alert before it closes.
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pem)
    tls.verify_mode, tls.maximum_version = ssl.CERT_REQUIRED, version
    context = ssl.create_default_context(cafile=pem)
    context.check_hostname = False
    if has_certificate:
        context.load_cert_chain(pem)

    def refuse(connection: socket.socket, *_: object) -> Any:
        with contextlib.suppress(OSError):
            tls.wrap_socket(connection.dup(), server_side=True).close()
        # A reset could overtake the alert.
        with contextlib.suppress(OSError):
            while connection.recv(4096):
                pass

    async def main(port: int) -> None:
        urls = [f"https://127.0.0.1:{port}/{path}" for path in "ab"]
        client = kind(urls, api_key="k", ssl_context=context, timeout=TEST_TIMEOUT)
        acquire = client.lock("k").acquire
        waiting = acquire() if kind is aio.Client else asyncio.to_thread(acquire)
        try:
            with pytest.raises(evermind.Unavailable, match="client certificate"):
                await asyncio.wait_for(waiting, TEST_TIMEOUT / 4)
        finally:
            await close(client)

    with socketserver.TCPServer(("127.0.0.1", 0), refuse) as gateway:
        threading.Thread(target=gateway.serve_forever, args=(0.01,), daemon=True).start()
        began = time.monotonic()
        try:
            asyncio.run(main(gateway.server_address[1]))
        finally:
            gateway.shutdown()
    # No clean-up delays the closing, because no request has reached the cluster.
    assert time.monotonic() - began < TEST_TIMEOUT / 2


@both_clients
def test_tls_passes_through_a_tunnel(
    kind: Any, secure: DevCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def proxy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        if not head.startswith(b"CONNECT locks.test:443 ") or AUTHORIZATION not in head:
            writer.write(b"HTTP/1.1 407 No\r\n\r\n" + head)
            return
        node = await asyncio.open_connection("127.0.0.1", urlsplit(secure.endpoints[0]).port)
        writer.write(b"HTTP/1.0 200 Connection established\r\n\r\n")
        await asyncio.gather(copy(reader, node[1]), copy(node[0], writer))

    async def get(proxy_url: str, checks_name: bool = False) -> None:
        monkeypatch.setenv("HTTPS_PROXY", proxy_url)
        context = ssl.create_default_context(cafile=secure.ca_file)
        context.check_hostname = checks_name
        options = {"api_key": secure.api_key, "ssl_context": context, "timeout": TEST_TIMEOUT}
        client = kind("https://locks.test", **options)
        try:
            assert await call(client.get, "k") is None
        finally:
            await close(client)

    async def main() -> None:
        async with serving(proxy) as address:
            await get(f"http://{USER}@{address}")
            with pytest.raises(evermind.Unavailable, match=r"not valid for 'locks\.test'"):
                await get(f"http://{USER}@{address}", checks_name=True)
            with pytest.raises(evermind.Unavailable, match="tunnel with HTTP 407") as caught:
                await get(f"me:wrong@{address}")
            assert "wrong" not in str(caught.value)

    asyncio.run(asyncio.wait_for(main(), TEST_TIMEOUT / 2))


def test_plain_http_is_forwarded(monkeypatch: pytest.MonkeyPatch) -> None:
    heads = []

    async def proxy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heads.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(NO_LOCK)

    async def main() -> None:
        async with serving(proxy) as address:
            monkeypatch.setenv("http_proxy", f"http://{USER}@{address}")
            async with aio.Client(
                "http://locks.test/base", api_key="k", timeout=TEST_TIMEOUT
            ) as client:
                assert await client.get("k") is None

    asyncio.run(main())
    assert heads[0].startswith(b"GET http://locks.test/base/v1/locks?key=k ")
    assert AUTHORIZATION in heads[0]
    assert b"Accept-Encoding: identity\r\n" in heads[0]


@pytest.mark.parametrize(
    ("host", "no_proxy", "is_proxied"),
    [
        ("a.example", "", True),
        ("localhost", "", False),
        ("127.0.0.2", "", False),
        ("[::1]", "", False),
        ("a.example", "*", False),
        ("a.example.", "other, .EXAMPLE", False),
        ("a.example", "ample,", True),
        ("a.example", "a.example:443", False),
        ("a.example", "a.example:80", True),
        ("10.1.2.3", "10.0.0.0/8", False),
        ("11.1.2.3", "10.0.0.0/8", True),
        ("10.1.2.3:7601", "fd00::/8, 10.1.2.9/24", False),
        ("10.1.2.3", "10.0.0.0/33", True),
        ("[fd00::1]", "10.0.0.0/8,FD00::/8", False),
        ("[fe00::1]", "fd00::/8", True),
        ("10.1.2.3", "2.3", True),
        ("[fd00::1]:7601", "[fd00::1]:7601", False),
    ],
)
def test_no_proxy(
    host: str, no_proxy: str, is_proxied: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HTTPS_PROXY", "proxy:3128")
    monkeypatch.setenv("NO_PROXY", no_proxy)
    assert bool(proxy_for(urlsplit(f"https://{host}"))) == is_proxied


@pytest.mark.parametrize("url", ["socks5://me:secret@p", "http://me:secret/@p", "http://me:secret"])
def test_a_malformed_proxy_is_refused_without_its_password(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HTTP_PROXY", url)
    with pytest.raises(ValueError, match="HTTP_PROXY must be") as caught:
        evermind.Client("http://locks.test", api_key="k")
    assert "secret" not in f"{caught.value} {caught.value.__context__}"
