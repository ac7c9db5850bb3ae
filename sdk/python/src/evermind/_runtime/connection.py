"""One HTTP/1.1 connection, apart from its socket."""

import ssl
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any, NamedTuple

from evermind._errors import raise_if_alarm
from evermind._runtime.causes import NotSent, refuses_certificate
from evermind._runtime.parser import Response, ResponseParser

type Done = Callable[[Response | Exception], None]
type OnHead = Callable[[Response], None]


class Target(NamedTuple):
    """The address of a connection, and the name that its certificate must have."""

    family: int
    address: Any
    tls: ssl.SSLContext | None
    hostname: str
    sessions: dict[ssl.SSLContext, ssl.SSLSession]
    """The newest TLS session with this address. Only its own context can resume it."""
    tunnel: bytes
    """The `CONNECT` request if the address is a proxy's, or else empty."""


class Connection(ABC):
    """Sends one request at a time. It is a member of `registry` until it is closed."""

    is_established = False
    is_closed = False
    _request = b""
    """The request, until the connection is open."""
    _done: Done | None = None
    _on_head: OnHead | None = None
    _on_open: Callable[[Connection], None] | None = None

    def __init__(self, target: Target, registry: set[Connection]) -> None:
        self.target = target
        self._parser = ResponseParser()
        self._registry = registry
        registry.add(self)

    @abstractmethod
    def _write(self, data: bytes) -> None:
        """Send data, after connecting if necessary."""

    @abstractmethod
    def _abort(self) -> None:
        """Close the socket at once."""

    def is_stale(self) -> bool:
        """Return `True` if the peer has closed the idle connection."""
        return self.is_closed

    def send(self, request: bytes, done: Done, on_head: OnHead | None = None) -> None:
        """Send a request. `done` gets its outcome, unless the connection is closed first.

        Before that, `on_head` gets the status and the headers, again with each part of the body.
        """
        self._done, self._on_head = done, on_head
        try:
            self._write(request)
        except OSError as error:
            raise_if_alarm(error)
            self._fail(error)

    def withdraw(self, on_open: Callable[[Connection], None]) -> None:
        """Drop the request of a connection that is not open yet, but continue its handshake."""
        self._request, self._done, self._on_open = b"", None, on_open

    def close(self) -> None:
        """Close the connection, without reporting to its request."""
        self._done = self._on_head = self._on_open = None
        if not self.is_closed:
            self.is_closed = True
            self._registry.discard(self)
            self._abort()

    def _establish(self) -> None:
        self.is_established = True
        on_open, self._on_open = self._on_open, None
        if on_open:
            on_open(self)

    def _receive(self, data: bytes) -> None:
        done = self._done
        if not done:
            self.close()
            return
        try:
            response = self._parser.feed(data)
        except ConnectionError as error:
            self._fail(error)
            return
        if self._on_head and (head := response or self._parser.head()):
            self._on_head(head)
        if response:
            self._done = self._on_head = None
            if not self._parser.keeps_alive:
                self.close()
            done(response)

    def _fail(self, error: Exception) -> None:
        done = self._done
        self.close()
        # In TLS 1.3, the client's handshake ends before the server has checked its certificate.
        if not self.is_established or refuses_certificate(error):
            cause, error = error, NotSent(str(error) or type(error).__name__)
            error.__cause__ = cause
        if done:
            done(error)
