"""The hook for metrics and traces, and the log."""

import logging
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

log = logging.getLogger("evermind")

# W3C Trace Context, section 3.2.
_TRACEPARENT = re.compile("[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}")


@dataclass(frozen=True)
class TelemetryEvent:
    """The argument of a client's `telemetry` hook."""

    type: Literal["acquire", "loss", "retry", "release"]
    """The end of an acquire, a loss, a repeated or hedged request, or the end of a release."""
    key: str | None = None
    """The lock's first key, without the client's prefix. `None` for a retry and for a session."""
    error: BaseException | None = None
    """The loss, or the failure of an acquire or release. `None` after a success."""
    waited: float = 0
    """The duration of an acquire in seconds."""

    @property
    def outcome(self) -> str:
        """`ok`, or else the error's code, such as `lock_held`, or the name of its class."""
        if self.error is None:
            return "ok"
        return str(getattr(self.error, "code", None) or type(self.error).__name__)


class Telemetry:
    """The application's functions for telemetry. Their exceptions are only logged."""

    def __init__(
        self,
        hook: Callable[[TelemetryEvent], object] | None = None,
        traceparent: Callable[[], str | None] | None = None,
    ) -> None:
        for name, function in (("telemetry", hook), ("traceparent", traceparent)):
            if function is not None and not callable(function):
                raise TypeError(f"{name} must be callable, not {type(function).__name__}")
        self.hook = hook
        self._traceparent = traceparent

    def traceparent(self) -> str | None:
        """Return the caller's trace context, if it is valid."""
        value = guarded(self._traceparent) if self._traceparent else None
        return value if isinstance(value, str) and _TRACEPARENT.fullmatch(value) else None


def guarded[T](function: Callable[..., T], *args: object) -> T | None:
    """Call a function of the application, and log its exception."""
    try:
        return function(*args)
    except Exception:
        log.exception("a callback has failed")
        return None
