"""One address of the cluster."""

import math
import ssl
from urllib.parse import SplitResult

from evermind._proxy import Proxy, port_of
from evermind._runtime.resolver import Address, Resolver


class Node:
    """An address of an endpoint or of its proxy. It is `None` until the first look-up succeeds."""

    is_slow = False
    is_removed = False
    reconnect_at = -math.inf
    """The earliest time at which a failed attempt closes the idle connections."""
    tunnel = b""
    """The `CONNECT` request, for an endpoint with TLS behind a proxy."""

    def __init__(
        self, url: SplitResult, proxy: Proxy | None, resolver: Resolver, address: Address | None
    ) -> None:
        self.url = url
        self.resolver = resolver
        self.address = address
        self.tls_sessions: dict[ssl.SSLContext, ssl.SSLSession] = {}
        self.name = f"{url.scheme}://{url.netloc}"
        self.base = url.path
        """The start of the target of each request."""
        self.headers = f"Host: {url.netloc}\r\n"
        if not proxy:
            return
        self.name += f" (through the proxy {proxy.host}:{proxy.port})"
        if url.scheme == "https":
            authority = url.netloc if url.port else f"{url.netloc.rstrip(':')}:{port_of(url)}"
            head = f"CONNECT {authority} HTTP/1.1\r\nHost: {authority}\r\n{proxy.authorization}"
            self.tunnel = f"{head}\r\n".encode()
        else:
            self.base = url.geturl()
            self.headers += proxy.authorization

    def label(self) -> str:
        """Return the name, with the address if the name may have several."""
        if self.address and not self.resolver.literal:
            return f"{self.name} at {self.address[1][0]}"
        return self.name
