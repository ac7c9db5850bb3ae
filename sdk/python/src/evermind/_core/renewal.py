"""The timing that leases and sessions share."""

import asyncio
import math
from collections.abc import Awaitable, Callable

from evermind._core.core import Core
from evermind._errors import GRANT_ENDED, EvermindError
from evermind._http.request import Request
from evermind._time import now

# The delay after a failed renewal.
_AGAIN = 0.5


class Renewal:
    """Renews when two thirds of `span` are left, and calls `lose` at the deadline.

    `renew` creates its requests with `request`, and returns the new deadline.
    """

    task: "asyncio.Task[None] | None" = None
    _timer: asyncio.TimerHandle | None = None
    _request: Request | None = None
    _not_before = -math.inf
    _is_stopped = False

    def __init__(
        self,
        core: Core,
        span: float,
        deadline: float,
        renew: Callable[[], Awaitable[float]],
        lose: Callable[[EvermindError | None], object],
    ) -> None:
        self.deadline = deadline
        self._core = core
        self._span = span
        self._renew = renew
        self._lose = lose

    def request(self, path: str, body: dict[str, object]) -> Request:
        """Create a request that leaves time for the other nodes if one hangs."""
        self._request = Request(path, body, hedge=min(max(self._span / 10, 0.25), 1))
        return self._request

    def review(self) -> None:
        """Report the loss or start a renewal if it is due, and set the timer."""
        if self._is_stopped:
            return
        if self._timer:
            self._timer.cancel()
        time = now()
        if time >= self.deadline:
            self._lose(self._request.trouble if self._request else None)
            return
        due = max(self.deadline - self._span * 2 / 3, self._not_before)
        if time >= due and not self.task:
            self.task = self._core.spawn(self._run())
            self.task.add_done_callback(self._finished)
        wake = self.deadline if self.task else min(due, self.deadline)
        self._timer = self._core.loop.call_later(wake - time, self.review)

    def stop(self) -> None:
        """Cancel the timer and the renewal in progress."""
        self._is_stopped = True
        # Without the references back, a released lock needs no garbage collection.
        del self._renew, self._lose
        if self._timer:
            self._timer.cancel()
        if self.task:
            self.task.cancel()

    async def _run(self) -> None:
        try:
            deadline = await self._renew()
        except GRANT_ENDED as error:
            self._lose(error)
        except EvermindError as error:
            self._not_before = now() + _AGAIN
            if self._request:
                self._request.trouble = error
        else:
            self._request = None
            # Another thread may have seen the deadline pass, and a loss is final.
            if now() < self.deadline:
                self.deadline = deadline

    def _finished(self, task: "asyncio.Task[None]") -> None:
        self.task = None
        if not task.cancelled() and task.exception():
            self._not_before = now() + _AGAIN
        self.review()
