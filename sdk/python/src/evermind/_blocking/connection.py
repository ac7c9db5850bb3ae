"""A connection on a non-blocking socket."""

import _socket
import contextlib
import os
import ssl
from collections.abc import Callable

from evermind._errors import raise_if_alarm
from evermind._runtime import forks
from evermind._runtime.connection import Connection, Target
from evermind._runtime.tunnel import TunnelResponse

_READ_MAX = 65_536


class SocketConnection(Connection):
    """Makes progress in `advance`, which the thread that waits for its socket calls.

    It uses `_socket` and TLS in memory, because gevent and eventlet patch the usual classes.
    """

    descriptor = -1
    borrower: object = None
    """The task whose caller waits for the socket. The descriptor must stay open meanwhile."""
    _socket: _socket.socket
    _tls: ssl.SSLObject | None = None
    _tunnel: TunnelResponse | None = None
    """The proxy's response, until the tunnel is open."""
    _is_connected = False
    _has_saved_session = False
    _unsent = b""

    def __init__(
        self,
        target: Target,
        registry: set[Connection],
        watch: Callable[[SocketConnection], None],
    ) -> None:
        super().__init__(target, registry)
        self._watch = watch

    @property
    def is_busy(self) -> bool:
        """True while a request or a handshake is in progress."""
        return self._done is not None or self._on_open is not None

    @property
    def is_writing(self) -> bool:
        """True if `advance` needs a writable socket, and not a readable one."""
        return bool(self._unsent) or not self._is_connected

    def is_stale(self) -> bool:
        try:
            # TLS session tickets follow the handshake. Any other data closes the connection.
            self._read()
            self._socket.recv(1)
        except OSError as error:
            raise_if_alarm(error)
            return not isinstance(error, BlockingIOError)
        return True

    def advance(self) -> None:
        """Continue the request, because the socket is ready."""
        try:
            if self._unsent:
                self._flush()
            elif self._is_connected:
                self._read()
            else:
                self._connected()
        except BlockingIOError:
            pass
        except OSError as error:
            raise_if_alarm(error)
            self._fail(error)

    def give_back(self) -> None:
        """Record that the caller no longer waits for the socket."""
        self.borrower = None
        if self.is_closed:
            self._abort()

    def _write(self, data: bytes) -> None:
        self._request = data
        if self.is_established:
            self._flush()
        else:
            self._socket = _socket.socket(self.target.family, _socket.SOCK_STREAM)
            self.descriptor = self._socket.fileno()
            forks.track(self._socket)
            self._socket.setblocking(False)
            self._socket.setsockopt(_socket.IPPROTO_TCP, _socket.TCP_NODELAY, 1)
            with contextlib.suppress(BlockingIOError):
                self._socket.connect(self.target.address)
        self._watch(self)

    def _abort(self) -> None:
        if self.descriptor >= 0:
            # Unlike closing, this wakes the thread that waits for the socket.
            with contextlib.suppress(OSError):
                self._socket.shutdown(_socket.SHUT_RDWR)
            if not self.borrower:
                self._socket.close()

    def _connected(self) -> None:
        if code := self._socket.getsockopt(_socket.SOL_SOCKET, _socket.SO_ERROR):
            raise OSError(code, os.strerror(code))
        self._is_connected = True
        if self.target.tunnel:
            self._tunnel, self._unsent = TunnelResponse(), self.target.tunnel
            self._flush()
        else:
            self._begin_handshake()

    def _begin_handshake(self) -> None:
        if context := self.target.tls:
            self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
            name, session = self.target.hostname, self.target.sessions.get(context)
            self._tls = context.wrap_bio(
                self._incoming, self._outgoing, server_hostname=name, session=session
            )
        self._handshake()

    def _handshake(self) -> None:
        with contextlib.suppress(ssl.SSLWantReadError):
            if self._tls:
                self._tls.do_handshake()
            self._establish()
        self._flush()

    def _flush(self) -> None:
        data = b""
        if self.is_established:
            data, self._request = self._request, b""
        if self._tls:
            while data:
                data = data[self._tls.write(data) :]
            data = self._outgoing.read()
        self._unsent += data
        try:
            sent = self._socket.send(self._unsent)
        except BlockingIOError:
            return
        self._unsent = self._unsent[sent:]

    def _read(self) -> None:
        data = self._socket.recv(_READ_MAX)
        if self._tunnel:
            if self._tunnel.feed(data):
                self._tunnel = None
                self._begin_handshake()
            return
        if not self._tls or not data:
            self._receive(data)
            return
        self._incoming.write(data)
        if not self.is_established:
            self._handshake()
            return
        with contextlib.suppress(ssl.SSLWantReadError):
            while self._incoming.pending and not self.is_closed:
                data = self._tls.read(_READ_MAX)
                if not self._has_saved_session:
                    self._save_session(self._tls)
                self._receive(data)

    def _save_session(self, tls: ssl.SSLObject) -> None:
        """Keep the session for the next connection. Its tickets precede the first response."""
        self._has_saved_session = True
        if self.target.tls and (session := tls.session):
            self.target.sessions.clear()
            self.target.sessions[self.target.tls] = session
