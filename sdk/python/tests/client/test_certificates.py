"""Client certificates from files that are replaced."""

import asyncio
import pickle
import shutil
import ssl
import subprocess
from pathlib import Path
from typing import Any

import pytest

import evermind

from .support import TEST_TIMEOUT, both_clients, call, close, context_for, issue, serving

RESPONSE = b'HTTP/1.1 404 \r\nConnection: close\r\n\r\n{"code":"lock_not_found"}'


@both_clients
@pytest.mark.parametrize("algorithm", ["ec", "rsa"], ids=["sec1", "pkcs1"])
def test_a_pair_is_replaced_once_it_matches(
    kind: Any, algorithm: str, pem: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    certificate, key = issue(tmp_path, "old")
    new_certificate, new_key = issue(tmp_path, "new", algorithm)
    monkeypatch.setattr("evermind._setting._CHECK_INTERVAL", 0)
    monkeypatch.setattr("evermind._http.schedule.Schedule._hedge_delay", lambda *_: TEST_TIMEOUT)
    monkeypatch.setenv("EVERMIND_CERT_FILE", str(certificate))
    monkeypatch.setenv("EVERMIND_KEY_FILE", str(key))
    tls = context_for(ssl.Purpose.CLIENT_AUTH, pem)
    tls.load_verify_locations(cadata=certificate.read_text() + new_certificate.read_text())
    names = []

    async def gateway(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        names.append(writer.get_extra_info("peercert")["subject"][0][0][1])
        writer.write(RESPONSE)

    async def main() -> None:
        async with serving(gateway, tls) as address:
            client = kind(f"https://{address}", api_key="k", ca_file=pem, timeout=TEST_TIMEOUT)
            await call(client.get, "k")
            shutil.copy(new_certificate, certificate)
            await call(client.get, "k")
            command = ["openssl", "pkey", "-traditional", "-in", new_key, "-out", key]
            await call(subprocess.run, command, check=True)
            await call(client.get, "k")
            await close(client)

    asyncio.run(main())
    assert names == ["old", "old", "new"]


def test_a_client_with_a_certificate_can_be_pickled(pem: Path) -> None:
    client = evermind.Client("https://a", api_key="k", ca_file=pem, cert_file=pem, key_file=pem)
    assert isinstance(pickle.loads(pickle.dumps(client)), evermind.Client)
