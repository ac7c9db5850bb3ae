import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import evermind
from evermind.integrations import opentelemetry
from evermind.testing import DevCluster


def test_an_acquire_is_a_child_of_the_callers_span(
    evermind_cluster: DevCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    tracer = provider.get_tracer("test")
    monkeypatch.setattr(opentelemetry, "_tracer", tracer)
    client = evermind.Client(
        evermind_cluster.endpoints,
        api_key=evermind_cluster.api_key,
        telemetry=opentelemetry.record,
        traceparent=opentelemetry.traceparent,
    )
    with client, tracer.start_as_current_span("request") as request, client.lock("traced"):
        sent = client._engine.config.telemetry.traceparent()
    span, _ = exporter.get_finished_spans()
    assert (span.name, span.parent) == ("evermind.acquire", request.get_span_context())
    assert span.attributes == {"evermind.lock.key": "traced", "evermind.outcome": "ok"}
    assert f"{request.get_span_context().trace_id:032x}" in str(sent)
