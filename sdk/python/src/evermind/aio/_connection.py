"""A connection on an event loop."""

import asyncio
import contextlib
import socket
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, cast

from evermind._runtime import forks
from evermind._runtime.connection import Connection, Target
from evermind._runtime.tunnel import TunnelResponse

# A plain `asyncio.Protocol` allocates 256 KiB for each read.
_READ_MAX = 16_384


def start_task(coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
    """Start a task of the client. A program that abandons its loop gets no message about it."""
    task = asyncio.create_task(coroutine, name="evermind")
    task._log_destroy_pending = False  # type: ignore[attr-defined]
    return task


class LoopConnection(Connection, asyncio.BufferedProtocol):
    """Passes the events of an asyncio transport to the core, through `run`."""

    _transport: asyncio.Transport | None = None
    _opening: asyncio.Task[None] | None = None

    def __init__(
        self,
        target: Target,
        registry: set[Connection],
        run: Callable[[Callable[[], object]], None],
        openings: set[asyncio.Task[None]],
    ) -> None:
        super().__init__(target, registry)
        self._buffer = memoryview(bytearray(_READ_MAX))
        self._run = run
        self._openings = openings

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        if self.is_closed:
            self._abort()
        else:
            self._transport.write(self._request)
            self._establish()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self._run(partial(self._receive, bytes(self._buffer[:nbytes])))

    def eof_received(self) -> None:
        self.buffer_updated(0)

    def connection_lost(self, exc: Exception | None) -> None:
        self._run(partial(self._fail, exc or ConnectionError("the connection was closed")))

    def _write(self, data: bytes) -> None:
        if not self._transport and not self.is_closed:
            self._request = data
            self._opening = start_task(self._open())
            self._opening.add_done_callback(self._opened)
            self._openings.add(self._opening)
        elif not self._transport or self._transport.is_closing():
            raise ConnectionError("the connection was closed")
        else:
            self._transport.write(data)

    def _abort(self) -> None:
        # The garbage collector ends the requests of a loop that is already closed.
        with contextlib.suppress(RuntimeError):
            if self._transport:
                self._transport.abort()
            elif self._opening:
                self._opening.cancel()
        # A closed TLS transport still refers to this object. That cycle would keep its buffers of
        # about 400 KiB until a full garbage collection, which is rare in a quiet program.
        self._transport = None

    async def _open(self) -> None:
        loop, target = asyncio.get_running_loop(), self.target
        sock = socket.socket(target.family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
        try:
            forks.track(sock)
            sock.setblocking(False)
            await loop.sock_connect(sock, target.address)
            if target.tunnel:
                await loop.sock_sendall(sock, target.tunnel)
                response = TunnelResponse()
                while not response.feed(await loop.sock_recv(sock, _READ_MAX)):
                    pass
        except BaseException:
            sock.close()
            raise
        name = target.hostname if target.tls else None
        await loop.create_connection(lambda: self, sock=sock, ssl=target.tls, server_hostname=name)

    def _opened(self, task: asyncio.Task[None]) -> None:
        self._openings.discard(task)
        if task.cancelled():
            self.connection_lost(None)
        elif isinstance(error := task.exception(), Exception):
            self.connection_lost(error)
