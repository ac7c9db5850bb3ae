"""Name resolution."""

import contextlib
import math
import socket
from collections.abc import Callable
from functools import partial
from typing import Any

from evermind._runtime.native import original, start_thread
from evermind._runtime.runtime import Runtime
from evermind._time import now

type Address = tuple[int, Any]
"""An address family and a socket address."""

_ADDRESSES_MAX = 16
# The pause after a successful look-up, so that many failed requests cause only one look-up.
_REFRESH_INTERVAL = 1.0


class Resolver:
    """Looks up one host, with at most one thread at a time, and passes the result to `done`.

    `getaddrinfo` has no timeout, so it can run neither on a caller's thread nor in an executor,
    which would delay the interpreter's exit.
    """

    literal: Address | None = None
    """The address, if the host is not a name."""
    _is_running = False
    _succeeded = -math.inf

    def __init__(
        self,
        runtime: Runtime,
        host: str,
        port: int,
        done: Callable[[list[Address] | Exception], None],
    ) -> None:
        self.host = host
        self._runtime = runtime
        self._query = partial(original("socket", "getaddrinfo"), host, port, 0, socket.SOCK_STREAM)
        self._done = done
        for family in (socket.AF_INET, socket.AF_INET6):
            with contextlib.suppress(OSError):
                socket.inet_pton(family, host)
                self.literal = family, (host, port)

    def refresh(self) -> None:
        """Start a look-up, unless one is running or has just succeeded."""
        if self.literal or self._is_running or now() - self._succeeded < _REFRESH_INTERVAL:
            return
        self._is_running = True
        try:
            start_thread("evermind-resolver", self._look_up)
        except RuntimeError as error:
            self._runtime.post(partial(self._finish, error))

    def _look_up(self) -> None:
        result: list[Address] | Exception
        try:
            addresses = dict.fromkeys((entry[0], entry[4]) for entry in self._query())
            result = list(addresses)[:_ADDRESSES_MAX] or OSError("it has no address")
        except Exception as error:
            result = error
        self._runtime.post(partial(self._finish, result))

    def _finish(self, result: list[Address] | Exception) -> None:
        self._is_running = False
        if isinstance(result, list):
            self._succeeded = now()
        self._done(result)
