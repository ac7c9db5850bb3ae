"""The settings of a client, from its arguments and the environment."""

import contextlib
import getpass
import math
import os
import re
import socket
import ssl
from collections.abc import Callable, Iterable
from urllib.parse import SplitResult, urlsplit

from evermind import _jwt
from evermind._proxy import proxy_for
from evermind._setting import FilePath, FileSetting, read_text, unusable, variable
from evermind._telemetry import Telemetry
from evermind._time import DAY, Duration, seconds
from evermind._tls import TlsOptions

type Endpoints = str | Iterable[str] | None

CONTROL = re.compile("[\0-\x1f\x7f-\x9f]")
"""The characters that the server refuses in keys, labels and messages."""
API_KEY = re.compile("[!-~]+")
"""The texts that fit into the header of a request."""

_DEV = "http://127.0.0.1:7601,http://127.0.0.1:7602,http://127.0.0.1:7603"
_OWNER_MAX = 128
# The form of the API keys that the cluster generates.
_GENERATED_PREFIX = "evk_"
_GENERATED_LENGTH = 62


class Config:
    """The addresses of a cluster, and the trust in its certificates."""

    prefix = ""
    telemetry = Telemetry()
    provider: Callable[[], object] | None = None
    """The source of the API key, if it is a function."""

    def __init__(self, endpoints: Endpoints, tls: TlsOptions, timeout: Duration) -> None:
        self.timeout = seconds("timeout", timeout, 0.001, DAY)
        if endpoints is None:
            endpoints = variable("EVERMIND_BASE_URL") or _DEV
        if isinstance(endpoints, str):
            endpoints = endpoints.replace(",", " ").split()
        self.urls = [_parse(url) for url in endpoints]
        if not self.urls:
            raise ValueError("endpoints is empty: pass a URL such as http://host:7601")
        self.proxies = {url: proxy_for(url) for url in self.urls}
        self._tls = tls.load(is_needed=any(url.scheme == "https" for url in self.urls))

    def tls(self, refresh: bool = False) -> ssl.SSLContext | None:
        """Return the context for `https`. `refresh` checks its files now."""
        return self._tls.get(refresh) if isinstance(self._tls, FileSetting) else self._tls

    def api_key(self, refresh: bool = False) -> str:
        """Return the API key, if any. `refresh` checks its file now."""
        return ""


class ClientConfig(Config):
    """The settings of a client that has an API key."""

    def __init__(
        self,
        endpoints: Endpoints,
        tls: TlsOptions,
        timeout: Duration,
        *,
        api_key: str | Callable[[], object] | None,
        api_key_file: FilePath,
        prefix: str,
        owner: str | None,
        check_reentry: bool,
        async_release: bool,
        telemetry: Telemetry,
    ) -> None:
        super().__init__(endpoints, tls, timeout)
        if api_key is None and not api_key_file:
            api_key = variable("EVERMIND_API_KEY")
            api_key_file = variable("EVERMIND_API_KEY_FILE")
        self._api_key: str | FileSetting[str]
        if callable(api_key):
            self.provider, self._api_key = api_key, ""
        elif api_key is None and api_key_file:
            self._api_key = FileSetting(_load_api_key, api_key_file)
        else:
            self._api_key = _check_api_key(api_key)
        if not isinstance(prefix, str):
            raise TypeError(f"prefix must be a str, not {type(prefix).__name__}")
        self.prefix = prefix
        self.owner = owner if owner is None else label("owner", owner)
        self.check_reentry = check_reentry
        self.async_release = async_release
        self.telemetry = telemetry

    def api_key(self, refresh: bool = False) -> str:
        return self._api_key if isinstance(self._api_key, str) else self._api_key.get(refresh)

    def default_owner(self) -> str | None:
        """Return `user@host:pid`, or `None` for a token's subject or if it would be rejected."""
        if self.provider or math.isfinite(_jwt.lifetime(self.api_key())):
            return None
        user = variable("USER") or variable("USERNAME") or _account_name()
        owner = f"{user + '@' if user else ''}{socket.gethostname()}:{os.getpid()}"
        is_valid = len(owner) <= _OWNER_MAX and owner.isascii() and owner.isprintable()
        return owner if is_valid else None


def label(name: str, value: str, bytes_max: int = _OWNER_MAX, prefix: str = "") -> str:
    """Validate a key or an owner, and return it with its prefix."""
    if not isinstance(value, str):
        raise TypeError(f"{name} must be a str, not {type(value).__name__}")
    whole = prefix + value
    has_control = not whole.isprintable() and CONTROL.search(whole)
    if not value or has_control or len(whole.encode()) > bytes_max:
        raise ValueError(f"{name} must be 1 to {bytes_max} bytes without control characters")
    return whole


def _load_api_key(path: str, previous: str = "") -> str:
    api_key = read_text("api_key_file", path)
    if not API_KEY.fullmatch(api_key):
        raise unusable("api_key_file", "it must contain one API key and nothing else")
    is_short = len(api_key) < _GENERATED_LENGTH == len(previous)
    is_partial = is_short and _GENERATED_PREFIX.startswith(api_key[: len(_GENERATED_PREFIX)])
    if is_partial or _jwt.is_truncated(api_key, previous):
        raise ValueError("the file is only partly written")
    return api_key


def _check_api_key(api_key: object) -> str:
    if not isinstance(api_key, str) or not API_KEY.fullmatch(api_key):
        problem = "malformed" if api_key else "missing or empty"
        hint = "pass api_key or set EVERMIND_API_KEY, which `evermind dev` prints"
        if not api_key and variable("EVERMIND_LOCK_KEY"):
            hint = "`evermind lock run` and `elect` pass it to a command only with --pass-api-key"
        raise ValueError(f"the API key is {problem}: {hint}")
    return api_key


def _parse(text: str) -> SplitResult:
    if not isinstance(text, str):
        raise TypeError(f"an endpoint must be a str, not {type(text).__name__}")
    # The message omits the URL, which may have a password.
    error = ValueError("an endpoint must be http[s]://host[:port][/path], without a password")
    if not re.fullmatch("(?ai)https?://[!-~]+", text) or re.search("[@?#]", text):
        raise error
    with contextlib.suppress(ValueError):
        url = urlsplit(text.rstrip("/"))
        if url.hostname and url.port != 0:
            return url
    raise error


def _account_name() -> str | None:
    """Return the name of the process's account. Cron and containers often set no `USER`."""
    try:
        return getpass.getuser()
    except OSError:
        return None
