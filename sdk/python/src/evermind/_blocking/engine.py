"""The life of a blocking client's thread: its lazy start, forks, and the interpreter's exit."""

import atexit
import os
import threading
import weakref

from evermind._blocking.runner import Runner
from evermind._config import ClientConfig
from evermind._core.core import Core
from evermind._errors import closed

_engines: "weakref.WeakSet[Engine]" = weakref.WeakSet()


class Engine:
    """Owns the thread and the core of this process. It stops when nothing refers to it."""

    _running: tuple[Runner, Core] | None

    def __init__(self, config: ClientConfig) -> None:
        self.config = config
        self._is_closed = False
        self._reset()
        _engines.add(self)

    def started(self) -> tuple[Runner, Core]:
        """Return the runner and the core, and start them on first use."""
        if not self._running and not self._is_closed:
            with self._starting:
                if not self._running and not self._is_closed:
                    runner = Runner()
                    core = runner.call(_create_core, self.config)
                    self._finalizer = weakref.finalize(self, runner.stop, core.close)
                    # `_close_all` also waits for the thread.
                    self._finalizer.atexit = False
                    self._running = runner, core
        if self._is_closed or not self._running:
            raise closed()
        return self._running

    def stop(self) -> None:
        """Begin to close."""
        self._is_closed = True
        with self._starting:
            # Calling the finalizer would do nothing once the interpreter has begun to exit.
            if self._running and self._finalizer.detach():
                runner, core = self._running
                runner.stop(core.close)

    def join(self) -> None:
        """Wait until it is closed."""
        if self._running:
            self._running[0].join()

    def _reset(self) -> None:
        # Re-entrant, because a signal handler may close the client.
        self._starting = threading.RLock()
        self._running = None

    def _after_fork(self) -> None:
        if self._running:
            self._running[0].is_stopped = True
            self._finalizer.detach()
        self._reset()


async def _create_core(config: ClientConfig) -> Core:
    return Core(config)


def _after_fork() -> None:
    for engine in _engines:
        engine._after_fork()


@atexit.register
def _close_all() -> None:
    engines = list(_engines)
    for engine in engines:
        engine.stop()
    for engine in engines:
        engine.join()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
