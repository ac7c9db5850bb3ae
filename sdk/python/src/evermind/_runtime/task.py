"""The core's coroutines. They await only a `Waiter`, so any thread or event loop can run them."""

import types
from collections.abc import Callable, Coroutine, Generator
from typing import Any

from evermind._runtime.timers import Timer

type Steps[T] = Coroutine[Any, Any, T]


class Cancelled(BaseException):
    """Raised in a coroutine whose caller has stopped waiting."""


class Task[T]:
    """A coroutine, and later its outcome."""

    result: T
    error: BaseException | None = None
    is_done = False
    """True once the caller has an outcome. A detached task continues after that."""
    on_done: Callable[[], object] | None = None
    timer: Timer | None = None

    def __init__(self, steps: Steps[T], traceparent: str | None = None) -> None:
        self.steps = steps
        self.traceparent = traceparent

    def finish(self) -> None:
        """Let the caller continue."""
        self.is_done = True
        on_done, self.on_done = self.on_done, None
        if on_done:
            on_done()

    def outcome(self) -> T:
        """Return the result, or raise the error."""
        if not self.error:
            return self.result
        try:
            raise self.error
        finally:
            # The traceback refers to this object.
            self.error = None


class Waiter:
    """Suspends one coroutine. It may resume early, so the coroutine checks its condition again."""

    resume: Callable[[], object] | None = None

    @types.coroutine
    def until(self, time: float) -> Generator[tuple[Waiter, float]]:
        """Sleep until `time` or `wake`."""
        try:
            yield self, time
        finally:
            self.resume = None

    def wake(self) -> None:
        """Resume the coroutine soon, if it is suspended."""
        if self.resume:
            self.resume()
