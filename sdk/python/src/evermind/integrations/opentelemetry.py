"""Traces for OpenTelemetry. Install the extra `opentelemetry`, and pass both functions.

`Client(telemetry=opentelemetry.record, traceparent=opentelemetry.traceparent)`
"""

import time

from opentelemetry import trace
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from evermind import LockNotAcquired, TelemetryEvent, __version__

__all__ = ["record", "traceparent"]

_tracer = trace.get_tracer("evermind", __version__)


def record(event: TelemetryEvent) -> None:
    """Record the span `evermind.acquire` under the caller's span, and `evermind.loss` for a loss.

    They have the attributes `evermind.lock.key` and `evermind.outcome`. A held lock is no error.
    """
    if event.type not in ("acquire", "loss"):
        return
    start_ns = time.time_ns() - round(event.waited * 1e9)
    attributes = {"evermind.lock.key": event.key or "", "evermind.outcome": event.outcome}
    span = _tracer.start_span(
        f"evermind.{event.type}",
        kind=trace.SpanKind.CLIENT,
        attributes=attributes,
        start_time=start_ns,
    )
    if event.error and not isinstance(event.error, LockNotAcquired):
        span.set_status(trace.StatusCode.ERROR, str(event.error))
    span.end()


def traceparent() -> str | None:
    """Return the W3C `traceparent` of the current span, or `None` outside a trace."""
    headers: dict[str, str] = {}
    TraceContextTextMapPropagator().inject(headers)
    return headers.get("traceparent")
