"""Callbacks, hooks and log handlers, which may block and must therefore not delay renewals."""

import contextlib
import threading
import time
from collections import deque
from collections.abc import Callable
from functools import partial

from evermind._blocking.waiting import EventletRelay
from evermind._runtime.native import green_library, original, start_thread
from evermind._runtime.timers import Timers
from evermind._telemetry import guarded
from evermind._time import now

# The polling interval while the pool drains. It is short, because the caller is blocked.
_JOIN_STEP = 0.002
# The interval at which a backlog is checked, in case no thread could be started.
_CHECK_AFTER = 0.05
# A thread stays for this time, so that a stream of events does not start a thread for each.
_LINGER = 0.02


class Callbacks:
    """A pool of threads that exist only while it has work. Each change is one atomic operation.

    `ThreadPoolExecutor` takes no work once the main thread has ended, and delays the exit.
    """

    def __init__(self, timers: Timers, threads_max: int, backlog_max: int | None = None) -> None:
        self._timers = timers
        self._is_checking = False
        self._queue: deque[Callable[[], object]] = deque(maxlen=backlog_max)
        self._free = list(range(threads_max))
        self._threads: list[threading.Thread | None] = [None] * threads_max
        self._idents: set[int] = set()
        self._relay = EventletRelay.current() if green_library() == "eventlet" else None
        self._sleep = time.sleep if self._relay else original("time", "sleep")

    def submit(self, function: Callable[[], object]) -> None:
        """Run `function` soon. A full backlog drops its oldest call."""
        self._queue.append(function)
        self._start_worker()
        if not self._is_checking:
            self._timers.call_at(now() + _CHECK_AFTER, self._check)
            self._is_checking = True

    def join(self, timeout: float) -> None:
        """Wait until the callbacks have returned, unless the caller is one of them."""
        if threading.get_ident() in self._idents:
            return
        end = now() + timeout
        while len(self._free) < len(self._threads):
            if now() >= end:
                return
            time.sleep(_JOIN_STEP)
        for thread in filter(None, self._threads):
            thread.join(max(0, end - now()))
        self._drain()

    def _check(self) -> None:
        """Try again, in case the process could not start a thread."""
        self._is_checking = bool(self._queue)
        if self._is_checking:
            self._timers.call_at(now() + _CHECK_AFTER, self._check)
            self._start_worker()

    def _start_worker(self) -> None:
        try:
            slot = self._free.pop()
        except IndexError:
            return
        try:
            if self._relay:
                self._relay.spawn(partial(self._work, slot))
            else:
                self._threads[slot] = start_thread("evermind-callback", partial(self._work, slot))
        except RuntimeError:
            # Python starts no threads while it exits. `join` runs the backlog then.
            self._free.append(slot)

    def _work(self, slot: int) -> None:
        self._idents.add(threading.get_ident())
        try:
            while self._queue:
                self._drain()
                self._sleep(_LINGER)
        finally:
            self._idents.discard(threading.get_ident())
            self._free.append(slot)
            if self._queue:
                self._start_worker()

    def _drain(self) -> None:
        with contextlib.suppress(IndexError):
            while True:
                guarded(self._queue.popleft())
