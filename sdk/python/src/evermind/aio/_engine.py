"""The cores of an asyncio client."""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any, TypeVar

from evermind._config import ClientConfig
from evermind._core.core import Core
from evermind._errors import closed
from evermind._runtime import forks
from evermind._runtime.task import Steps
from evermind.aio._runtime import LoopRuntime

T = TypeVar("T")


class Engine:
    """Owns one core for each event loop, and replaces it after a fork or a failure."""

    def __init__(self, config: ClientConfig) -> None:
        self.config = config
        self._is_closed = False
        self._running: dict[asyncio.AbstractEventLoop, tuple[LoopRuntime, Core]] = {}

    def __reduce__(self) -> tuple[Any, ...]:
        return Engine, (self.config,)

    def started(self) -> tuple[LoopRuntime, Core]:
        """Return the runtime and the core of the running loop, and start them on first use."""
        if self._is_closed:
            raise closed()
        running = self._running.get(asyncio.get_running_loop())
        if running and running[1].is_usable() and not running[0].is_stopped:
            return running
        for loop, (_, core) in self._running.copy().items():
            if core.is_inherited:
                forks.disown(self._running.pop(loop, None))
            elif loop.is_closed():
                core.finalizer.detach()
                self._running.pop(loop, None)
        runtime = LoopRuntime()
        core = Core(runtime, self.config, self)
        runtime.on_loop_end = partial(core.close, blocks_are_ending=True)
        self._running[runtime.loop] = runtime, core
        return runtime, core

    async def call(self, function: Callable[..., Steps[T]], *args: object) -> T:
        """Run a coroutine function whose first argument is the core."""
        runtime, core = self.started()
        return await runtime.call(function(core, *args), self.config.telemetry.traceparent())

    async def close(self) -> None:
        """Close all cores, and wait for the core of the running loop."""
        self._is_closed = True
        for runtime, core in self._running.copy().values():
            runtime.post(core.close)
        running = self._running.get(asyncio.get_running_loop())
        if running and not running[1].is_inherited:
            await running[0].join()
