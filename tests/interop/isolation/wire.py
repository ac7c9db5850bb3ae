"""Encoded requests, and connections that pipeline them. They parse little, to leave the CPU to the nodes."""

import asyncio
import json
import random
import re
import socket
import struct
from typing import NamedTuple

from ..redis.resp import encode

# The outcome of a request whose connection has ended.
CLOSED = "closed"
# The outcome of a request whose caller has not waited for it.
ABANDONED = "abandoned"
# A caller disconnects at once, or after a timeout.
PATIENCE_S = [0, 0.002, 0.05, 1]


class Request(NamedTuple):
    # The route as OpenAPI spells it, or the Redis command with its subcommand.
    name: str
    data: bytes
    # A pattern for the start of the outcome that proves that the node did the work.
    intended: str
    # A pattern for the outcomes of a lost race with another attack.
    tolerated: str | None = None
    # True if a read-only key gets the intended outcome too.
    is_read: bool = False
    # A subscription has one reply for each channel.
    replies: int = 1


def http(route, query="", body=None, intended="20[04]", tolerated=None, parameter="", headers=""):
    """Encodes a request. `parameter` replaces the braces in the route. The connection adds the API key."""
    target = re.sub(r"\{.*\}", str(parameter), route) + (query and f"?{query}")
    text = "" if body is None else json.dumps(body, separators=(",", ":"))
    headers += f"Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {len(text)}\r\n"
    is_read = route.startswith("GET") or "/console" in route
    return Request(route, f"{target} HTTP/1.1\r\n{headers}\r\n{text}".encode(), intended, tolerated, is_read)


def redis(name, *arguments, intended="ok", **options):
    return Request(name, encode([*name.split(), *arguments]), intended, **options)


class Connection:
    """Connects on demand, and passes each request and its outcome to `record`."""

    def __init__(self, node, api_keys, record, abandons=False):
        self._address = node[self.PROTOCOL]
        self._api_keys = api_keys
        self.api_key = next(api_keys)
        self._abandons = abandons
        self._record = record
        self._reader = self._writer = None

    async def send(self, *requests):
        """Sends the requests together, and returns the last outcome."""
        request = requests[0]
        try:
            if refusal := await self._connect():
                self.close()
                self._record(request, refusal)
                return refusal
            self.write(requests)
            if self._abandons and random.random() < 0.5:
                return await self._abandon(requests)
            for request in requests:
                outcome = await self._read(request)
                self._record(request, outcome)
            return outcome
        except (OSError, EOFError):
            self.close()
            self._record(request, CLOSED)
            return CLOSED

    def write(self, requests):
        self._writer.write(b"".join(map(self._encode, requests)))

    def close(self):
        if self._writer:
            self._writer.transport.abort()
            self.api_key = next(self._api_keys)
        self._writer = None

    async def _abandon(self, requests):
        await asyncio.sleep(random.choice(PATIENCE_S))
        # Half of the callers reset their connections, and the others close them.
        linger = struct.pack("ii", random.getrandbits(1), 0)
        self._writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
        self.close()
        for request in requests:
            self._record(request, ABANDONED)
        return ABANDONED

    async def _connect(self):
        if self._writer:
            return None
        self._reader, self._writer = await asyncio.open_connection(*self._address)
        return await self._log_in()


class Http(Connection):
    """An outcome is the status, followed by the error, or by the statuses within a batch."""

    PROTOCOL = "http"
    head = body = b""

    async def fetch(self, request):
        """Returns the JSON of a 200, and otherwise an empty dictionary."""
        return json.loads(self.body) if await self.send(request) == "200" else {}

    async def _log_in(self):
        self._authorization = f"\r\nAuthorization: Bearer {self.api_key}\r\n".encode() if self.api_key else b"\r\n"

    def _encode(self, request):
        return request.data.replace(b"\r\n", self._authorization, 1)

    async def _read(self, request):
        self.head = await self._reader.readuntil(b"\r\n\r\n")
        status = self.head[9:12].decode()
        length = re.search(rb"(?i)content-length: (\d+)", self.head)
        self.body = await self._reader.readexactly(int(length[1])) if length else b""
        if b"transfer-encoding: chunked" in self.head:
            # A wait or a stream may outlast the phase, so its head counts.
            is_stream = status == "202" or request.name == "GET /v1/events"
            if is_stream:
                self._record(request, status)
            while size := int(await self._reader.readuntil(b"\r\n"), 16):
                chunk = await self._reader.readexactly(size + 2)
                if not is_stream:
                    self.body += chunk[:-2]
            await self._reader.readexactly(2)
        if status >= "400":
            detail = re.search(rb'"detail":"([^"]{0,120})', self.body)
            return f"{status} {detail[1].decode(errors='replace')}" if detail else status
        if request.name == "POST /v1/batch":
            return b" ".join([b"batch", *sorted(set(re.findall(rb'"status":(\d+)', self.body)))]).decode()
        return status


class Redis(Connection):
    """An outcome is `ok`, `null`, or the first error in the reply."""

    PROTOCOL = "redis"

    async def _log_in(self):
        if not self.api_key:
            return None
        self._writer.write(encode(["AUTH", self.api_key]))
        outcome = await self._value()
        return None if outcome == "ok" else outcome

    def _encode(self, request):
        return request.data

    async def _read(self, request):
        for _ in range(request.replies):
            while (outcome := await self._value()) == "message":
                pass
            if outcome.startswith("-"):
                break
        return outcome

    async def _value(self):
        line = await self._reader.readuntil(b"\r\n")
        kind = line[:1]
        if kind == b"-":
            return line[:-2][:160].decode(errors="replace")
        if kind in b"+:":
            return "ok"
        size = int(line[1:])
        if size < 0:
            return "null"
        if kind == b"$":
            return "message" if await self._reader.readexactly(size + 2) == b"message\r\n" else "ok"
        items = [await self._value() for _ in range(size)]
        return next((item for item in items if item not in ("ok", "null")), "ok")
