"""The pace at which callers wake up."""

from collections import deque

from evermind._blocking.waiting import Latch

_AWAKE_MAX = 32


class Turnstile:
    """Wakes a few threads at a time. Each wakes the next as soon as it runs.

    A thread that waits for the GIL polls it every 5 ms. If batches woke 2,000 threads at once,
    their polling would use up the CPU, and calls would end seconds late.
    """

    def __init__(self) -> None:
        self._present: set[Latch] = set()
        self._due: deque[Latch] = deque()
        self._awake: set[Latch] = set()

    def enter(self, latch: Latch) -> None:
        """Record that the calling thread is about to wait."""
        self._present.add(latch)

    def wake(self, latch: Latch) -> None:
        """Open a latch soon."""
        self._due.append(latch)
        self._pass_on()

    def leave(self, latch: Latch) -> None:
        """Record that the calling thread runs again, for whatever reason."""
        self._present.discard(latch)
        self._awake.discard(latch)
        self._pass_on()

    def _pass_on(self) -> None:
        while self._due and len(self._awake) < _AWAKE_MAX:
            try:
                latch = self._due.popleft()
            except IndexError:
                return
            self._awake.add(latch)
            latch.open()
            if latch not in self._present:
                self._awake.discard(latch)
