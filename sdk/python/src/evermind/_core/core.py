"""The state that all calls of a client share."""

import asyncio
import os
import weakref
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Protocol, TypeVar

from evermind._config import ClientConfig, default_owner
from evermind._core.slots import WaitSlots
from evermind._errors import ClientClosed, EvermindError, closed
from evermind._http.backoff import jitter
from evermind._http.call import log
from evermind._http.transport import Transport
from evermind._time import now

T = TypeVar("T")

# The time for which closing waits for `with` blocks and releases, and its polling interval.
_DRAIN_MAX = 2.0
_DRAIN_STEP = 0.005
# The event loop's timers stop while the machine sleeps. This interval bounds their delay.
_SLEEP_CHECK = 0.2

_cores: "weakref.WeakSet[Core]" = weakref.WeakSet()
# Finalizers in a child must not run the clean-up of the parent's calls.
_inherited: "list[Core]" = []


class Kept(Protocol):
    """A lock or a session that the client keeps alive."""

    def review(self) -> None:
        """Compare the deadline with the clock, and set the timer again."""

    def abort(self, cause: EvermindError) -> None:
        """End it, because the client is closing."""


class Core:
    """A client's state in one process and on one event loop.

    It closes when it keeps nothing alive and `client`, a weak reference, is dead.
    """

    def __init__(self, config: ClientConfig, client: Callable[[], object] = lambda: True) -> None:
        self._client = client
        self.loop = asyncio.get_running_loop()
        self.transport = Transport(config, config.api_key)
        self.prefix = config.prefix
        self.owner = config.owner or default_owner()
        self.slots = WaitSlots()
        self.kept: set[Kept] = set()
        self.blocks = 0
        """The number of `with` blocks that have not released their lock."""
        self.finally_run: list[Callable[[], Awaitable[object]]] = []
        """Run at the end of closing, unless a block may still use its lock."""
        self.is_inherited = False
        """True in the child of a fork."""
        self._tasks: set[asyncio.Task[Any]] = set()
        self._close_requested = self.loop.create_future()
        # An eager task starts at once, and needs the fields above.
        self._supervisor = self.loop.create_task(self._supervise(), name="evermind")
        # A program that abandons its loop gets no message about a task that it did not start.
        self._supervisor._log_destroy_pending = False  # type: ignore[attr-defined]
        _cores.add(self)

    def new_uuid(self) -> str:
        """Return 128 random bits. Clones of a memory snapshot would share a stock of them."""
        return os.urandom(16).hex()

    def spawn(self, coroutine: Coroutine[Any, Any, T]) -> "asyncio.Task[T]":
        """Run a task that ends at the latest when the client is closed."""
        task = self.loop.create_task(coroutine, name="evermind")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def persist(self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Repeat `attempt` after temporary errors, without a time limit."""
        while True:
            try:
                return await attempt()
            except (ClientClosed, ValueError):
                raise
            except EvermindError as error:
                status = error.status or 500
                is_temporary = status >= 429 or status in (408, 421)
                if not is_temporary and error.code not in ("lock_held", "grant_ended"):
                    raise
                log.info("trying again: %s", error)
            await self.transport.pause(0.5 + jitter())

    def check_loop(self) -> None:
        """Raise if the caller runs on another event loop, while this one is still open."""
        if self.loop is not asyncio.get_running_loop() and not self.loop.is_closed():
            raise RuntimeError("the client is in use on another event loop: create one for each")

    def request_close(self) -> None:
        """Begin to close."""
        if not self._close_requested.done():
            self._close_requested.set_result(None)

    async def close(self) -> None:
        """End all calls, locks and sessions, within 4 s."""
        self.request_close()
        await asyncio.wait([self._supervisor])

    async def _supervise(self) -> None:
        try:
            offset = now() - self.loop.time()
            while not self._close_requested.done() and (self.kept or self._client()):
                await asyncio.wait([self._close_requested], timeout=_SLEEP_CHECK)
                if abs(now() - self.loop.time() - offset) > 0.01:
                    offset = now() - self.loop.time()
                    for each in list(self.kept):
                        each.review()
        except asyncio.CancelledError:
            # `asyncio.run` is ending, and has cancelled the blocks too. They release their locks.
            await self._drain()
        self.transport.begin_close()
        for each in list(self.kept):
            each.abort(closed())
        try:
            await self._drain()
            if not self.blocks:
                await asyncio.gather(*(run() for run in self.finally_run))
        finally:
            await self.transport.close()
            await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _drain(self) -> None:
        end = now() + _DRAIN_MAX
        while (self.blocks or self.transport.calls or self._tasks) and now() < end:  # noqa: ASYNC110
            await asyncio.sleep(_DRAIN_STEP)


def _after_fork() -> None:
    for core in _cores:
        core.is_inherited = True
        _inherited.append(core)
    _cores.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
