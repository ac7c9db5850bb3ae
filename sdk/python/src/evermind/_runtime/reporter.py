"""Log records and telemetry events from within the core."""

from functools import partial
from typing import Literal

from evermind._runtime.runtime import Runtime
from evermind._telemetry import Telemetry, TelemetryEvent, log


class Reporter:
    """Defers reports, because log handlers and hooks may block or call the client."""

    def __init__(self, runtime: Runtime, telemetry: Telemetry) -> None:
        self._runtime = runtime
        self._hook = telemetry.hook

    def log(self, level: int, message: str, *args: object) -> None:
        """Write to the logger `evermind`."""
        # `isEnabledFor` takes a lock, which a greenlet may hold.
        if level >= log.getEffectiveLevel():
            self._runtime.call_back(partial(log.log, level, message, *args))

    def emit(
        self,
        kind: Literal["loss", "retry", "release"],
        key: str | None = None,
        error: BaseException | None = None,
    ) -> None:
        """Call the hook."""
        if self._hook:
            self._runtime.call_back(partial(self._hook, TelemetryEvent(kind, key, error)))
