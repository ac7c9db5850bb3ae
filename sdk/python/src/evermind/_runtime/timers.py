"""Timers on the clock for deadlines."""

import heapq
import itertools
import math
from collections.abc import Callable

from evermind._time import now

# The timeouts of the operating system stop while the machine sleeps. This bounds their delay.
_SLEEP_MAX = 0.2
_COMPACT_MIN = 256
# Timers that are later than this show that the process is short of CPU time.
_LATE_AFTER = 0.1


class Timer:
    """A scheduled call."""

    __slots__ = ("function",)

    def __init__(self, function: Callable[[], object]) -> None:
        self.function: Callable[[], object] | None = function

    def cancel(self) -> None:
        """Drop the call."""
        self.function = None


class Timers:
    """A heap of timers. Most are cancelled, so cancelling only marks them."""

    def __init__(self) -> None:
        self.due = math.inf
        """The time at which to call `fire`. Infinite in an idle client."""
        self.lag = 0.0
        """The total seconds for which the process was too busy to fire timers or read sockets."""
        self._heap: list[tuple[float, int, Timer]] = []
        self._order = itertools.count()
        self._compact_at = _COMPACT_MIN

    def call_at(self, time: float, function: Callable[[], object]) -> Timer:
        """Schedule a call."""
        timer = Timer(function)
        heapq.heappush(self._heap, (time, next(self._order), timer))
        if time < self.due:
            self.due = min(time, now() + _SLEEP_MAX)
        return timer

    def fire(self) -> None:
        """Make the calls that are due."""
        time, heap = now(), self._heap
        if time < self.due:
            return
        self.lag += max(0, time - self.due - _LATE_AFTER)
        # Cancelled timers count, so that a busy caller need not wake a thread for its next timer.
        self.due = time + _SLEEP_MAX if heap else math.inf
        if len(heap) > self._compact_at:
            heap[:] = sorted(entry for entry in heap if entry[2].function)
            self._compact_at = 2 * len(heap) + _COMPACT_MIN
        while heap and (heap[0][0] <= time or not heap[0][2].function):
            if function := heapq.heappop(heap)[2].function:
                function()
        if heap:
            self.due = min(self.due, heap[0][0])
