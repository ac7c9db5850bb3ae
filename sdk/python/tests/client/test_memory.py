"""The memory of a client that runs for long."""

import asyncio
import gc
import ssl
from pathlib import Path

import evermind.aio

from .support import TEST_TIMEOUT, context_for, serving

# The traceback of an error would form a cycle of its own.
RESPONSE = b'HTTP/1.1 200 \r\nConnection: close\r\n\r\n{"released":true}'
CONNECTIONS = 20


def count_tls_clients() -> int:
    return sum(type(one) is ssl.SSLObject and not one.server_side for one in gc.get_objects())


def test_closed_connections_are_freed_without_the_garbage_collector(pem: Path) -> None:
    tls = context_for(ssl.Purpose.CLIENT_AUTH, pem)
    tls.verify_mode = ssl.CERT_NONE

    async def gateway(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(RESPONSE)

    async def main() -> None:
        async with serving(gateway, tls) as address:
            url = f"https://{address}"
            client = evermind.aio.Client(url, api_key="k", ca_file=pem, timeout=TEST_TIMEOUT)
            async with client:
                before = count_tls_clients()
                for _ in range(CONNECTIONS):
                    await client.release("k", "u")
                assert count_tls_clients() - before < CONNECTIONS / 2

    gc.disable()
    try:
        asyncio.run(main())
    finally:
        gc.enable()
