"""Name resolution."""

import asyncio
import contextlib
import socket
from collections.abc import Sequence
from typing import Any

from evermind._threads import start_thread


class Resolver:
    """Looks up one host, with at most one thread at a time.

    The event loop's own resolver uses an executor. That would delay the interpreter's exit while a
    lookup hangs, and refuse to work once the main thread has ended.
    """

    def __init__(self, host: str, port: int) -> None:
        self._host = host
        self._port = port
        self._lookup: asyncio.Future[Sequence[Any] | Exception] | None = None

    async def resolve(self) -> Sequence[Any]:
        """Return the result of `getaddrinfo`."""
        for family in (socket.AF_INET, socket.AF_INET6):
            with contextlib.suppress(OSError):
                socket.inet_pton(family, self._host)
                address = (self._host, self._port)
                return [(family, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", address)]
        if self._lookup is None or self._lookup.done():
            lookup = self._lookup = asyncio.get_running_loop().create_future()
            try:
                start_thread("evermind-resolver", lambda: self._look_up(lookup))
            except RuntimeError as error:
                lookup.set_result(error)
        result = await asyncio.shield(self._lookup)
        if isinstance(result, Exception):
            raise OSError(f"cannot resolve {self._host}: {result}")
        return result

    def _look_up(self, lookup: "asyncio.Future[Sequence[Any] | Exception]") -> None:
        result: Sequence[Any] | Exception
        try:
            result = socket.getaddrinfo(self._host, self._port, type=socket.SOCK_STREAM)
        except Exception as error:
            result = error
        # The loop may have been closed meanwhile.
        with contextlib.suppress(RuntimeError):
            lookup.get_loop().call_soon_threadsafe(lookup.set_result, result)
