"""One address of the cluster, with its connections."""

import asyncio
import os
import socket
import ssl
import weakref
from urllib.parse import SplitResult

import h11

from evermind._http.connection import Cancel, Connection, Done
from evermind._http.resolver import Resolver
from evermind._time import now

_IDLE_COUNT_MAX = 128
# Less than the idle timeouts of the server (75 s) and of common load balancers (60 s).
_IDLE_MAX = 30.0

_sockets: "weakref.WeakSet[socket.socket]" = weakref.WeakSet()


class NotSent(ConnectionError):
    """No connection could be opened, so the request had no effect."""


class Endpoint:
    """Sends each request on an idle connection, or on a new one. No request waits for another."""

    def __init__(self, url: SplitResult, tls: ssl.SSLContext | None) -> None:
        self.name = f"{url.scheme}://{url.netloc}"
        self.singles_until = 0.0
        """The time until which this endpoint gets no batches."""
        self._url = url
        self._tls = tls if url.scheme == "https" else None
        self._resolver = Resolver(url.hostname or "", url.port or (443 if self._tls else 80))
        self._connects = 0
        self._connecting: set[asyncio.Task[None]] = set()
        self._open: set[Connection] = set()
        self._idle: dict[Connection, None] = {}

    def send(
        self,
        method: str,
        path: str,
        headers: list[tuple[str, str]],
        body: bytes,
        done: Done,
        fresh: bool,
    ) -> Cancel:
        """Send a request once. `fresh` avoids the idle connections, which may be dead."""
        headers += (("Host", self._url.netloc), ("Content-Length", str(len(body))))
        head = h11.Request(method=method, target=self._url.path + path, headers=headers)
        while self._idle and not fresh:
            connection, _ = self._idle.popitem()
            if now() - connection.idle_since < _IDLE_MAX:
                connection.send(head, body, done)
                return lambda: connection.cancel(done)
            connection.close()
        return self._send_fresh(head, body, done)

    async def close(self) -> None:
        """Close all connections."""
        for task in self._connecting:
            task.cancel()
        for connection in list(self._open):
            connection.close()
        await asyncio.gather(*self._connecting, return_exceptions=True)
        # Transports close their sockets in the next iteration of the loop.
        await asyncio.sleep(0)

    def _send_fresh(self, head: h11.Request, body: bytes, done: Done) -> Cancel:
        connection = None

        async def connect_and_send() -> None:
            nonlocal connection
            try:
                connection = await self._connect()
            except OSError as error:
                failure = NotSent(str(error) or type(error).__name__)
                failure.__cause__ = error
                done(failure)
            else:
                self._open.add(connection)
                connection.send(head, body, done)

        task = asyncio.create_task(connect_and_send())
        self._connecting.add(task)
        task.add_done_callback(self._connecting.discard)
        return lambda: connection.cancel(done) if connection else task.cancel()

    async def _connect(self) -> Connection:
        loop = asyncio.get_running_loop()
        addresses = await self._resolver.resolve()
        # Each connection starts at another address, so that a hedged request avoids a silent one.
        first = self._connects % len(addresses)
        self._connects += 1
        failure = OSError()
        for family, kind, protocol, _, address in (*addresses[first:], *addresses[:first]):
            sock = None
            try:
                sock = socket.socket(family, kind, protocol)
                _sockets.add(sock)
                sock.setblocking(False)
                await loop.sock_connect(sock, address)
            except BaseException as error:
                if sock:
                    sock.close()
                if not isinstance(error, OSError):
                    raise
                failure = error
                continue
            _, connection = await loop.create_connection(
                lambda: Connection(self._keep, self._forget),
                sock=sock,
                ssl=self._tls,
                server_hostname=self._url.hostname if self._tls else None,
            )
            return connection
        raise failure

    def _keep(self, connection: Connection) -> None:
        self._idle[connection] = None
        if len(self._idle) > _IDLE_COUNT_MAX:
            next(iter(self._idle)).close()

    def _forget(self, connection: Connection) -> None:
        self._open.discard(connection)
        self._idle.pop(connection, None)


def _disown_sockets() -> None:
    """Drop a child's copies of the connections, or a node would not notice the parent's exit.

    The descriptors stay valid, because the socket objects will close them later.
    """
    descriptors = [sock.fileno() for sock in _sockets if sock.fileno() >= 0]
    _sockets.clear()
    if descriptors:
        null = os.open(os.devnull, os.O_RDWR)
        for descriptor in descriptors:
            os.dup2(null, descriptor, inheritable=False)
        os.close(null)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_disown_sockets)
