"""The delays between the attempts of a call."""

import random

# A call fails after this many seconds without success.
_TROUBLE_MAX = 30.0
_CEILING_FIRST = 0.05
_CEILING_MAX = 2.0

# The global generator belongs to the application, which may have seeded it.
jitter = random.SystemRandom().random


class Backoff:
    """Exponential backoff with full jitter."""

    _since: float | None = None
    _ceiling = _CEILING_FIRST

    def reset(self) -> None:
        """Record that the call was waiting for its lock rather than failing."""
        self._since = None
        self._ceiling = _CEILING_FIRST

    def note(self, since: float) -> float:
        """Record that the call has been failing since this time. Return the earliest such time."""
        if self._since is None:
            self._since = since
        return self._since

    def next(self, since: float, now: float, least: float) -> float | None:
        """Record a failure. Return a delay of at least `least` seconds, or `None` to give up."""
        delay = least + jitter() * self._ceiling
        self._ceiling = min(self._ceiling * 2, _CEILING_MAX)
        return delay if now + delay < self.note(since) + _TROUBLE_MAX else None
