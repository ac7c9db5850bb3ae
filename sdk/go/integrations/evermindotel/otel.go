// Package evermindotel traces the calls of an Evermind client with OpenTelemetry.
package evermindotel

import (
	"context"
	"errors"
	"time"

	"evermind.sh/evermind"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

const scope = "evermind.sh/evermind/integrations/evermindotel"

// Instrument returns config with tracing. Each acquire becomes a span "evermind.acquire", a child of
// the span in the call's context. Losses, retries and releases become events of the caller's span,
// unless it has ended. Requests carry the caller's traceparent.
//
// A nil provider stands for the global provider. An existing config.Hook is still called.
func Instrument(config evermind.Config, provider trace.TracerProvider) evermind.Config {
	if provider == nil {
		provider = otel.GetTracerProvider()
	}
	tracer := provider.Tracer(scope, trace.WithInstrumentationVersion(evermind.Version))
	next := config.Hook
	config.Hook = func(ctx context.Context, event evermind.HookEvent) {
		record(ctx, tracer, event)
		if next != nil {
			next(ctx, event)
		}
	}
	config.TraceParent = func(ctx context.Context) string {
		headers := propagation.MapCarrier{}
		propagation.TraceContext{}.Inject(ctx, headers)
		return headers.Get("traceparent")
	}
	return config
}

func record(ctx context.Context, tracer trace.Tracer, event evermind.HookEvent) {
	name, details := "evermind."+string(event.Kind), trace.WithAttributes(attributes(event)...)
	if event.Kind != evermind.HookAcquire {
		trace.SpanFromContext(ctx).AddEvent(name, details)
		return
	}
	began := trace.WithTimestamp(time.Now().Add(-event.Waited))
	_, span := tracer.Start(ctx, name, began, details, trace.WithSpanKind(trace.SpanKindClient))
	defer span.End()
	// A lock that is held is a normal outcome.
	if event.Err != nil && !errors.Is(event.Err, evermind.ErrNotAcquired) {
		span.SetStatus(codes.Error, event.Err.Error())
	}
}

func attributes(event evermind.HookEvent) []attribute.KeyValue {
	outcome := "ok"
	if failure, ok := errors.AsType[*evermind.Error](event.Err); ok {
		outcome = failure.Code
	} else if event.Err != nil {
		outcome = "cancelled"
	}
	all := []attribute.KeyValue{attribute.String("evermind.outcome", outcome)}
	if event.Key != "" {
		all = append(all, attribute.String("evermind.lock.key", event.Key))
	}
	return all
}
