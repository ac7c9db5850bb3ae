"""The private thread, and the calls into it."""

import asyncio
import contextlib
import contextvars
import threading
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar

from evermind._errors import closed
from evermind._http.call import log
from evermind._threads import start_thread

T = TypeVar("T")

# A waiting thread wakes up this often. On Windows, only then does it notice Ctrl-C.
_WAKE_EVERY = 0.5
# Closing takes at most 4 s. A callback of the application may take longer, and is left running.
_JOIN_MAX = 10.0


class _Job(Generic[T]):
    """A call from another thread."""

    task: "asyncio.Task[None] | None" = None
    result: T
    error: BaseException | None = None

    def __init__(self, function: Callable[..., Coroutine[Any, Any, T]], args: tuple[Any, ...]):
        self.done = threading.Lock()
        self.done.acquire()
        self._function = function
        self._args = args

    async def run(self) -> None:
        try:
            self.result = await self._function(*self._args)
        except BaseException as error:
            self.error = error
        self.done.release()


class Runner:
    """Runs an event loop on a daemon thread, until `stop`."""

    _loop: asyncio.AbstractEventLoop
    _ident: int

    def __init__(self) -> None:
        self.is_stopped = False
        """True once no further job will finish."""
        self._inbox: deque[_Job[Any]] = deque()
        self._is_woken = False
        self._context = contextvars.Context()
        self._tasks: set[asyncio.Task[Any]] = set()
        self._joins: dict[object, Callable[[float], object]] = {}
        self._failure: BaseException | None = None
        ready = threading.Lock()
        ready.acquire()
        self._join = start_thread("evermind", lambda: self._run(ready))
        while not ready.acquire(timeout=_WAKE_EVERY):
            pass
        if self._failure:
            raise self._failure

    def call(
        self,
        function: Callable[..., Coroutine[Any, Any, T]],
        *args: Any,
        undo: Callable[[T], object] | None = None,
        shield: bool = False,
    ) -> T:
        """Run a coroutine function, and return its result.

        An exception in the waiting thread, such as `KeyboardInterrupt`, cancels it, unless it has
        a `shield`. If it has already succeeded, `undo` gets its result.
        """
        if threading.get_ident() == self._ident and not self.is_stopped:
            # The garbage collector runs finalizers on any thread. Waiting would stop all renewals.
            raise RuntimeError("a finalizer or log handler cannot wait on the client's own thread")
        job = _Job(function, args)
        try:
            self._inbox.append(job)
            # Jobs that arrive together share a wake-up, and then a batch.
            if not self._is_woken:
                self._is_woken = True
                self._post(self._start_jobs)
            while self.is_stopped or not job.done.acquire(timeout=_WAKE_EVERY):
                if self.is_stopped:
                    if job.done.acquire(blocking=False):
                        break
                    raise closed()
        except BaseException:
            self._post(self._start_jobs)
            if not shield:
                self._post(self._cancel, job, undo)
            raise
        if job.error:
            raise job.error
        return job.result

    def complete(self, function: Callable[..., Coroutine[Any, Any, None]], *args: Any) -> None:
        """Like `call`, but never cancel it. On the private thread, do not wait for it."""
        if threading.get_ident() == self._ident and not self.is_stopped:
            self._inbox.append(_Job(function, args))
            self._post(self._start_jobs)
        else:
            self.call(function, *args, shield=True)

    def call_back(self, function: Callable[[], object]) -> None:
        """Run a callback of the application on a thread of its own. It may use the client."""
        name = object()

        def run() -> None:
            try:
                function()
            except Exception:
                # The private thread is about to join this one, and must not wait for an excepthook.
                log.exception("on_lost has failed")
            finally:
                self._post(lambda: self._joins.pop(name)(_JOIN_MAX))

        try:
            self._joins[name] = start_thread("evermind-callback", run)
        except RuntimeError as error:
            # Python 3.12 starts no threads while it exits.
            log.info("on_lost was not called: %s", error)

    def stop(self, last: Callable[[], Coroutine[Any, Any, None]] | None = None) -> None:
        """Run `last`, then end the thread. Does not wait."""

        async def finish() -> None:
            try:
                if last:
                    await last()
                while self._tasks or self._inbox:  # noqa: ASYNC110
                    await asyncio.sleep(0.001)
            finally:
                self._loop.stop()

        def begin() -> None:
            self._finishing = self._loop.create_task(finish())

        self._post(begin)

    def join(self) -> None:
        """Wait until the thread and the callbacks have ended."""
        self._join(_JOIN_MAX)
        for join in list(self._joins.values()):
            join(_JOIN_MAX)

    def _run(self, ready: threading.Lock) -> None:
        self._ident = threading.get_ident()
        try:
            # Not the application's kind of loop, which may not tolerate a fork.
            self._loop = asyncio.SelectorEventLoop()
        except BaseException as error:
            self._failure = error
            return
        finally:
            ready.release()
        try:
            self._loop.run_forever()
        finally:
            self.is_stopped = True
            self._loop.close()

    def _post(self, function: Callable[..., object], *args: Any) -> None:
        if not self.is_stopped:
            # The loop may be closed at any moment.
            with contextlib.suppress(RuntimeError):
                self._loop.call_soon_threadsafe(function, *args, context=self._context)

    def _start_jobs(self) -> None:
        self._is_woken = False
        while self._inbox:
            job = self._inbox.popleft()
            job.task = task = self._loop.create_task(job.run())
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    def _cancel(self, job: _Job[T], undo: Callable[[T], object] | None) -> None:
        if job.task and not job.task.cancel() and undo and hasattr(job, "result"):
            undo(job.result)
