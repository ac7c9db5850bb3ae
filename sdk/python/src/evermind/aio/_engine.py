"""The cores of an asyncio client."""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any, cast
from weakref import WeakValueDictionary

from evermind._config import ClientConfig
from evermind._core.core import Core
from evermind._errors import closed
from evermind._runtime import forks
from evermind._runtime.task import Steps
from evermind.aio._runtime import LoopRuntime


class Engine:
    """Starts one core for each event loop, and replaces it after a fork or a failure.

    The loop owns its core, so that both are collected if the application abandons the loop.
    """

    def __init__(self, config: ClientConfig) -> None:
        self.config = config
        self._is_closed = False
        self._cores: WeakValueDictionary[int, Core] = WeakValueDictionary()
        """By the id of the loop."""

    def __reduce__(self) -> tuple[Any, ...]:
        return Engine, (self.config,)

    def started(self) -> tuple[LoopRuntime, Core]:
        """Return the runtime and the core of the running loop, and start them on first use."""
        if self._is_closed:
            raise closed()
        core = self._cores.get(id(asyncio.get_running_loop()))
        if core and core.is_usable() and not core.runtime.is_stopped:
            return _runtime_of(core), core
        for core in self._all_cores():
            if core.is_inherited:
                forks.disown(self._cores.pop(id(_runtime_of(core).loop), None))
        runtime = LoopRuntime()
        core = Core(runtime, self.config, self)
        runtime.on_loop_end = partial(core.close, blocks_are_ending=True)
        self._cores[id(runtime.loop)] = core
        return runtime, core

    async def call[T](self, function: Callable[..., Steps[T]], *args: object) -> T:
        """Run a coroutine function whose first argument is the core."""
        runtime, core = self.started()
        return await runtime.call(function(core, *args), self.config.telemetry.traceparent())

    async def close(self) -> None:
        """Close all cores, and wait for the core of the running loop."""
        self._is_closed = True
        for each in self._all_cores():
            each.runtime.post(each.close)
        core = self._cores.get(id(asyncio.get_running_loop()))
        if core and not core.is_inherited:
            await _runtime_of(core).join()

    def _all_cores(self) -> list[Core]:
        # Unlike `values`, this is safe while another thread adds a core.
        return [core for reference in self._cores.valuerefs() if (core := reference())]


def _runtime_of(core: Core) -> LoopRuntime:
    return cast("LoopRuntime", core.runtime)
