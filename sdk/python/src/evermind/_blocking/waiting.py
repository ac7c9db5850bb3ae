"""Waits that block a thread, but only a greenlet under gevent and eventlet."""

import contextlib
import math
import os
import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from evermind._runtime.native import Poller, WakeupSocket, green_library
from evermind._time import now

# A wait for an event checks its condition this often, in case no thread is left to set it.
_CHECK_INTERVAL = 5.0


class Latch(NamedTuple):
    """Blocks its creator until any thread calls `open`, once. `wait` takes a timeout."""

    open: Callable[[], object]
    wait: Callable[[float], object]


def new_latch() -> Latch:
    """Create a latch for the calling thread or greenlet."""
    match green_library():
        case "gevent":
            import gevent.event

            event, loop = gevent.event.Event(), gevent.get_hub().loop
            return Latch(partial(loop.run_callback_threadsafe, event.set), event.wait)
        case "eventlet":
            import eventlet

            result = eventlet.Event()
            return Latch(partial(EventletRelay.current().spawn, result.send), result.wait)
    lock = threading.Lock()
    lock.acquire()
    return Latch(lock.release, partial(lock.acquire, True))


class _NotReady(Exception):
    """Ends a greenlet's wait. A `TimeoutError` could also come from the application."""


def wait_for_socket(poller: Poller, descriptor: int, is_writing: bool, timeout: float) -> bool:
    """Wait for at most `timeout`. Return `True` if the socket is ready."""
    library = green_library()
    if not library:
        return poller.wait_for_one(descriptor, is_writing, timeout)
    with contextlib.suppress(_NotReady):
        if library == "gevent":
            from gevent.socket import wait_read, wait_write

            (wait_write if is_writing else wait_read)(descriptor, timeout, _NotReady())
        else:
            from eventlet.hubs import trampoline

            trampoline(descriptor, not is_writing, is_writing, timeout, _NotReady)
        return True
    return False


class EventletRelay:
    """Starts greenlets for other threads, which must not use eventlet's locks or its hub."""

    def __init__(self) -> None:
        import eventlet

        self._pid = os.getpid()
        self._wakeup = WakeupSocket()
        self._queue: deque[Callable[[], object]] = deque()
        eventlet.spawn_n(self._run)

    @classmethod
    def current(cls) -> EventletRelay:
        """Return the relay of the calling thread."""
        from eventlet.hubs import get_hub

        relay = getattr(get_hub(), "_evermind_relay", None)
        if not relay or relay._pid != os.getpid():
            relay = get_hub()._evermind_relay = cls()
        return relay

    def spawn(self, function: Callable[[], object]) -> None:
        """Run `function` in a new greenlet. Any thread may call this."""
        self._queue.append(function)
        self._wakeup.set()

    def _run(self) -> None:
        import eventlet.hubs

        while self._pid == os.getpid():
            self._wakeup.clear()
            while self._queue:
                eventlet.spawn_n(self._queue.popleft())
            eventlet.hubs.trampoline(self._wakeup.descriptor, read=True)


class PolledEvent(threading.Event):
    """An event that is also set while `condition` holds, even if no thread is left to set it.

    It uses no mutex, which a fork could leave locked, and which eventlet cannot share with threads.
    """

    def __init__(self, condition: Callable[[], object] = bool) -> None:
        super().__init__()
        self._condition = condition
        self._is_set = False
        self._latches: set[Latch] = set()

    def is_set(self) -> bool:
        return self._is_set or bool(self._condition())

    def set(self) -> None:
        self._is_set = True
        with contextlib.suppress(KeyError):
            while True:
                self._latches.pop().open()

    def clear(self) -> None:
        self._is_set = False

    def wait(self, timeout: float | None = None) -> bool:
        end = math.inf if timeout is None else now() + timeout
        latch = new_latch()
        self._latches.add(latch)
        try:
            while not self.is_set() and (left := end - now()) > 0:
                latch.wait(min(left, _CHECK_INTERVAL))
        finally:
            self._latches.discard(latch)
        return self.is_set()
