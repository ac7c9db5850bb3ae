"""A tunnel through an HTTP proxy (RFC 9110, section 9.3.6)."""

import re

_HEAD_BYTES_MAX = 65_536
_STATUS_LINE = re.compile(rb"HTTP/1\.[01] (\d{3})\b")


class TunnelRefused(ConnectionError):
    """The proxy has answered `CONNECT` with an error."""

    def __init__(self, status: int) -> None:
        super().__init__(status)
        self.status = status

    def __str__(self) -> str:
        return f"the proxy has refused the tunnel with HTTP {self.status}"


class TunnelResponse:
    """Reads the response to `CONNECT`. Nothing follows it before the client's TLS handshake."""

    _head = b""

    def feed(self, data: bytes) -> bool:
        """Return `True` once the tunnel is open. Empty data ends the stream."""
        self._head += data
        line = _STATUS_LINE.match(self._head)
        if line and not line[1].startswith(b"2"):
            raise TunnelRefused(int(line[1]))
        if line and b"\r\n\r\n" in self._head:
            return True
        if not data or len(self._head) > _HEAD_BYTES_MAX:
            raise ConnectionError("the proxy's response is incomplete, or not HTTP/1.1")
        return False
