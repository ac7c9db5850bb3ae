"""One HTTP/1.1 connection."""

import asyncio
from collections.abc import Callable
from typing import NamedTuple, TypeAlias, cast

import h11

from evermind._time import now

# The largest responses, a page of locks and a batch, have about 1 MiB.
_BODY_MAX = 8 << 20


class Response(NamedTuple):
    """A complete response. Header names are in lower case."""

    status: int
    headers: dict[bytes, bytes]
    body: bytes


Done: TypeAlias = Callable[[Response | Exception], None]
Cancel: TypeAlias = Callable[[], object]


class Connection(asyncio.Protocol):
    """Sends one request at a time. `on_idle` is called when it can take another."""

    _transport: asyncio.Transport
    _head: h11.Response

    def __init__(
        self, on_idle: Callable[["Connection"], None], on_closed: Callable[["Connection"], None]
    ) -> None:
        self.idle_since = now()
        self._on_idle = on_idle
        self._on_closed = on_closed
        self._parser = h11.Connection(h11.CLIENT)
        self._done: Done | None = None
        self._body = bytearray()

    def send(self, head: h11.Request, body: bytes, done: Done) -> None:
        """Send a request. `done` gets its outcome later, unless the request is cancelled."""
        if self._transport.is_closing() or self._parser.their_state is not h11.IDLE:
            done(ConnectionError("the connection was closed"))
            return
        self._done = done
        data = self._parser.send(head) + self._parser.send(h11.Data(body))
        self._transport.write(data + self._parser.send(h11.EndOfMessage()))

    def cancel(self, done: Done) -> None:
        """Close the connection if the request of `done` is still in progress."""
        if self._done is done:
            self.close()

    def close(self) -> None:
        """Close the connection at once, without reporting to its request."""
        self._done = None
        self._on_closed(self)
        self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        if self._done is None:
            self.close()
            return
        self._parser.receive_data(data)
        try:
            self._parse()
        except h11.ProtocolError:
            # The parser's message quotes the response, which may have a secret.
            self._fail(ConnectionError("the response is incomplete, or not HTTP/1.1"))

    def eof_received(self) -> None:
        # The end of the stream completes a response without a length.
        self.data_received(b"")

    def connection_lost(self, exc: Exception | None) -> None:
        self._fail(exc or ConnectionError("the connection was closed"))

    def _parse(self) -> None:
        while self._done and (event := self._parser.next_event()) is not h11.NEED_DATA:
            if type(event) is h11.Response:
                self._head = event
            elif type(event) is h11.Data:
                self._body += event.data
                if len(self._body) > _BODY_MAX:
                    self._fail(ConnectionError("the response is larger than 8 MiB"))
            elif type(event) is h11.EndOfMessage:
                self._finish(self._done)
                return
            elif type(event) is not h11.InformationalResponse:
                self._fail(ConnectionError("the connection was closed"))

    def _finish(self, done: Done) -> None:
        headers = {name.lower(): value for name, value in self._head.headers.raw_items()}
        response = Response(self._head.status_code, headers, bytes(self._body))
        self._done = None
        self._body.clear()
        parser = self._parser
        if parser.our_state is parser.their_state is h11.DONE and not any(parser.trailing_data):
            parser.start_next_cycle()
            self.idle_since = now()
            self._on_idle(self)
        else:
            self.close()
        done(response)

    def _fail(self, error: Exception) -> None:
        done = self._done
        self.close()
        if done:
            done(error)
