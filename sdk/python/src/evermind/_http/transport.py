"""The entry point for calls."""

import asyncio
import math

from evermind._config import Config
from evermind._errors import closed
from evermind._http.attempt import Attempt
from evermind._http.batcher import Batcher
from evermind._http.call import Call
from evermind._http.cluster import Cluster
from evermind._http.operations import ClientId, Operation
from evermind._http.request import Request
from evermind._time import now

_NUMBERED = ("/lock/acquire", "/lock/extend", "/lock/release", "/v1/sessions")
# The least time between two moves away from a busy node. The other nodes may be unreachable.
_MOVE_EVERY = 60.0


class Transport:
    """Sends calls to the nodes of one cluster until one of them answers."""

    def __init__(self, config: Config, api_key: str | None) -> None:
        self.closing: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.calls: set[Call] = set()
        self._cluster = Cluster(config, api_key)
        self._batcher = Batcher(self._cluster)
        self._clients: list[ClientId] = []
        self._moved = -math.inf
        self.is_closed = False

    async def call(self, request: Request) -> Attempt:
        """Return the attempt that has succeeded. Temporary failures are retried for 30 s."""
        if self.is_closed or (self.closing.done() and not request.timeout):
            raise closed()
        operation = None
        if request.path in _NUMBERED:
            width = 2 if request.window > request.window_max else 1
            operation = Operation(self._clients, width, request.client)
        call = Call(self._cluster, self._batcher, request, operation)
        self.calls.add(call)
        try:
            return await call.run()
        finally:
            self.calls.discard(call)
            if operation:
                operation.settle()
                request.client = operation.client

    async def pause(self, delay: float, *wakers: "asyncio.Future[None]") -> None:
        """Sleep for `delay` seconds, or until a waker is done. Raise if the client is closing."""
        futures = (self.closing, *wakers)
        await asyncio.wait(futures, timeout=delay, return_when=asyncio.FIRST_COMPLETED)
        if self.closing.done():
            raise closed()

    def move_on(self) -> None:
        """Move later calls to the next endpoint, because the current node is busy."""
        if now() - self._moved >= _MOVE_EVERY:
            self._moved = now()
            self._cluster.leave(self._cluster.turn)

    def begin_close(self) -> None:
        """Fail all current and later calls, except the releases, which have a timeout."""
        self.closing.set_result(None)
        for call in self.calls:
            if not call.request.timeout:
                call.abort(closed())

    async def close(self) -> None:
        """Fail all calls, and close the connections."""
        self.is_closed = True
        for call in self.calls:
            call.abort(closed())
        await asyncio.sleep(0)
        for endpoint in self._cluster.endpoints:
            await endpoint.close()
