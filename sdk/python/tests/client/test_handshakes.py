"""Calls that end before their connection is open."""

import asyncio
import contextlib
from typing import Any
from urllib.parse import urlsplit

import pytest

import evermind
from evermind import aio
from evermind.testing import DevCluster

from .support import TEST_TIMEOUT, call, close, copy, serving


@pytest.mark.parametrize("kind", [evermind.Client, aio.Client], ids=["blocking", "asyncio"])
def test_a_handshake_outlasts_its_call(secure: DevCluster, kind: Any) -> None:
    timeout = 0.1

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await asyncio.sleep(1.5 * timeout)
        node = await asyncio.open_connection("127.0.0.1", urlsplit(secure.endpoints[0]).port)
        await asyncio.gather(copy(reader, node[1]), copy(node[0], writer))

    async def get_until_it_succeeds(client: Any) -> None:
        while True:
            with contextlib.suppress(evermind.Unavailable):
                await call(client.get, "k")
                return
            # The pool checks an older connection, and finds TLS session tickets on it.
            await asyncio.sleep(2 * timeout)

    async def main() -> None:
        async with serving(relay) as address:
            options = {"api_key": secure.api_key, "ca_file": secure.ca_file, "timeout": timeout}
            client = kind(f"https://{address}", **options)
            await asyncio.wait_for(get_until_it_succeeds(client), TEST_TIMEOUT)
            await close(client)

    asyncio.run(main())
