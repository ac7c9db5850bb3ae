"""HTTP/1.1 responses, parsed by llhttp."""

from typing import NamedTuple

import httptools

# The largest responses, a page of locks and a batch, have about 1 MiB.
_BYTES_MAX = 8 << 20
# The parser's own messages may quote the response, which may have a secret.
_MALFORMED = "the response is incomplete, or not HTTP/1.1"


class Response(NamedTuple):
    """A response. Header names are in lower case."""

    status: int
    headers: dict[bytes, bytes]
    body: bytes


class ResponseParser:
    """Parses the responses of one connection. httptools calls the `on_` methods."""

    keeps_alive = False
    """True if the connection can take another request after the last response."""
    _response: Response | None = None
    _size = 0

    def __init__(self) -> None:
        self.on_message_begin()
        self._parser = httptools.HttpResponseParser(self)

    def feed(self, data: bytes) -> Response | None:
        """Return the response that `data` completes, if any. Empty data ends the stream."""
        if not data:
            return self._end()
        self._size += len(data)
        if self._size > _BYTES_MAX:
            raise ConnectionError("the response is larger than 8 MiB")
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserCallbackError as error:
            # A signal handler has raised, for example `KeyboardInterrupt`.
            raise error.__context__ or error from None
        except httptools.HttpParserError, httptools.HttpParserUpgrade:
            raise ConnectionError(_MALFORMED) from None
        response, self._response = self._response, None
        if response:
            self._size = 0
        return response

    def head(self) -> Response | None:
        """Return the incomplete response, without a body, once it has all its headers."""
        return Response(self._status, self._headers, b"") if self._status >= 200 else None

    def on_message_begin(self) -> None:
        self.keeps_alive = False
        self._status = 0
        self._headers: dict[bytes, bytes] = {}
        self._body: list[bytes] = []

    def on_header(self, name: bytes, value: bytes) -> None:
        self._headers[name.lower()] = value

    def on_headers_complete(self) -> None:
        self._status = self._parser.get_status_code()

    def on_body(self, data: bytes) -> None:
        self._body.append(data)

    def on_message_complete(self) -> None:
        if self._status >= 200 and not self._response:
            self._response = Response(self._status, self._headers, b"".join(self._body))
            self.keeps_alive = self._parser.should_keep_alive()
        self._status = 0
        self._body.clear()

    def _end(self) -> Response:
        if not self._size:
            raise ConnectionError("the connection was closed")
        # RFC 9112, section 6.3: the end of the stream completes a response without a length.
        if self._status < 200 or self._headers.keys() & {b"content-length", b"transfer-encoding"}:
            raise ConnectionError(_MALFORMED)
        return Response(self._status, self._headers, b"".join(self._body))
