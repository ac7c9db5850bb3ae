"""The outbound proxy that the environment names."""

import base64
import contextlib
import ipaddress
import os
from typing import NamedTuple
from urllib.parse import SplitResult, unquote_to_bytes, urlsplit


class Proxy(NamedTuple):
    """An HTTP proxy. `authorization` is a whole header line, or empty."""

    host: str
    port: int
    authorization: str


def port_of(url: SplitResult) -> int:
    """Return the port of a URL, or the default of its scheme."""
    return url.port or (443 if url.scheme == "https" else 80)


def proxy_for(url: SplitResult) -> Proxy | None:
    """Return the proxy of an endpoint, if any.

    `urllib.request` is slow to import, and knows neither loopback nor networks in `NO_PROXY`.
    """
    name = f"{url.scheme}_proxy"
    if not (text := _variable(name)):
        return None
    exemptions = ["localhost", "127.0.0.0/8", "::1", *_variable("no_proxy").lower().split(",")]
    if any(_matches(url, each.strip()) for each in exemptions):
        return None
    # Neither the URL nor the parser's error may reach a message, because of the password.
    with contextlib.suppress(ValueError):
        proxy = urlsplit(text if "://" in text else f"http://{text}")
        if proxy.scheme == "http" and proxy.hostname and "@" not in "".join(proxy[2:]):
            return Proxy(proxy.hostname, port_of(proxy), _authorization(proxy))
    raise ValueError(
        f"{name.upper()} must be http://[user:password@]host[:port]: "
        f"correct it, or add {url.hostname} to NO_PROXY"
    )


def _variable(name: str) -> str:
    # Under CGI, the header `Proxy` of a request sets `HTTP_PROXY`.
    is_forged = name == "http_proxy" and "REQUEST_METHOD" in os.environ
    return os.environ.get(name, "" if is_forged else os.environ.get(name.upper(), "")).strip()


def _matches(url: SplitResult, pattern: str) -> bool:
    """Return `True` if an entry of `NO_PROXY` names the endpoint, its domain or its network."""
    host = (url.hostname or "").rstrip(".")
    pattern = pattern.removesuffix(f":{port_of(url)}").strip("[]")
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return pattern == "*" or f".{host}".endswith("." + pattern.lstrip("*").strip("."))
    with contextlib.suppress(ValueError):
        return address in ipaddress.ip_network(pattern, strict=False)
    return pattern == "*"


def _authorization(proxy: SplitResult) -> str:
    if proxy.username is None:
        return ""
    credentials = unquote_to_bytes(f"{proxy.username}:{proxy.password or ''}")
    return f"Proxy-Authorization: Basic {base64.b64encode(credentials).decode()}\r\n"
