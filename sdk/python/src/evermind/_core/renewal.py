"""The timing that leases and sessions share."""

import math
from typing import Protocol

from evermind._core.core import Core
from evermind._errors import GRANT_ENDED, EvermindError, closed
from evermind._http.spec import CallSpec
from evermind._runtime.task import Waiter
from evermind._runtime.timers import Timer
from evermind._time import DAY, now

# The delay after a failed renewal.
_AGAIN = 0.5
# The interval at which a lease above 24 h is renewed, so that its holder learns of its end.
_CONFIRM_INTERVAL = 60.0
# Renewals start at multiples of 1 % of the lease, or of this time, so that they share batches.
_TICK_MAX = 0.1


class Renewed(Protocol):
    """A lease or a session."""

    async def renew(self) -> float:
        """Send a request from `Renewal.spec`, and return the new deadline."""

    def lose(self, cause: EvermindError | None) -> object:
        """Report the loss, and stop the renewal."""


class Renewal:
    """Renews when two thirds of `span` are left, and reports the loss at the deadline.

    A `span` above 24 h is renewed every minute.
    """

    is_running = False
    _timer: Timer | None = None
    _spec: CallSpec | None = None
    _waiter: Waiter | None = None
    _not_before = -math.inf

    def __init__(self, core: Core, span: float, deadline: float, owner: Renewed) -> None:
        self.deadline = deadline
        self._core = core
        self._span = span
        self._confirmed = now()
        self._owner: Renewed | None = owner

    def spec(self, path: str, body: dict[str, object]) -> CallSpec:
        """Create a request that continues until the deadline."""
        self._spec = CallSpec(path, body, deadline=self.deadline, timeout=self.deadline - now())
        return self._spec

    def review(self) -> None:
        """Report the loss or start a renewal if it is due, and set the timer."""
        if not self._owner:
            return
        time = now()
        if time >= self.deadline:
            self._owner.lose(self._spec.trouble if self._spec else None)
            return
        is_long = self._span > DAY
        due = self._confirmed + _CONFIRM_INTERVAL if is_long else self.deadline - self._span * 2 / 3
        due = max(due, self._not_before)
        if time >= due and not self.is_running:
            self.is_running = True
            self._core.runtime.spawn(self._run())
        tick = min(max(self._span / 100, 0.001), _TICK_MAX)
        wake = math.inf if self.is_running else math.ceil(due / tick) * tick
        if self._timer:
            self._timer.cancel()
        self._timer = self._core.runtime.timers.call_at(min(wake, self.deadline), self.review)

    async def finish(self, end: float) -> None:
        """Wait until the renewal in progress has ended, but not beyond `end`."""
        self._waiter = Waiter()
        await self._waiter.until(end)

    def stop(self) -> None:
        """Cancel the timer and the renewal in progress."""
        # Without the reference back, a released lock needs no garbage collection.
        self._owner = None
        if self._timer:
            self._timer.cancel()
        if self._spec:
            self._spec.abort(closed())

    async def _run(self) -> None:
        try:
            deadline = await self._owner.renew() if self._owner else self.deadline
        except EvermindError as error:
            self._not_before = now() + _AGAIN
            if self._spec:
                self._spec.trouble = error
            if self._owner and isinstance(error, GRANT_ENDED):
                self._owner.lose(error)
        else:
            self._spec = None
            self._confirmed = now()
            # Another thread may have seen the deadline pass, and a loss is final.
            if now() < self.deadline:
                self.deadline = deadline
        self.is_running = False
        self.review()
        if self._waiter:
            self._waiter.wake()
