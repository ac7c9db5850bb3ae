package evermindotel_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/evermindtest"
	"evermind.sh/evermind/integrations/evermindotel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

func TestAcquiresAreSpansOfTheCaller(t *testing.T) {
	const wait = 50 * time.Millisecond
	recorder := tracetest.NewSpanRecorder()
	provider := trace.NewTracerProvider(trace.WithSpanProcessor(recorder))
	server := evermindtest.Start(t)
	server.Config.Timeout = 30 * time.Second
	server.Config = evermindotel.Instrument(server.Config, provider)
	client := server.Client(t)

	ctx, caller := provider.Tracer("test").Start(context.Background(), "caller")
	err := client.Do(ctx, "k", func(ctx context.Context, _ *evermind.Lock) error {
		_, err := client.Lock(ctx, "k", evermind.WithWait(wait))
		return err
	})
	client.Close() // Waits for the confirmation of the release.
	caller.End()
	spans, ids := recorder.Ended(), caller.SpanContext()
	if !errors.Is(err, evermind.ErrNotAcquired) || len(spans) != 3 {
		t.Fatalf("got %d spans and the error %v", len(spans), err)
	}
	for i, outcome := range []string{"ok", "lock_held"} {
		want := []attribute.KeyValue{attribute.String("evermind.outcome", outcome), attribute.String("evermind.lock.key", "k")}
		if span := spans[i]; span.Name() != "evermind.acquire" || !span.Parent().Equal(ids) ||
			span.Status().Code != codes.Unset || !slices.Equal(span.Attributes(), want) {
			t.Errorf("got %+v", span)
		}
	}
	if took := spans[1].EndTime().Sub(spans[1].StartTime()); took < wait/2 {
		t.Errorf("the span of the wait took %v", took)
	}
	if !slices.ContainsFunc(spans[2].Events(), func(e trace.Event) bool { return e.Name == "evermind.release" }) {
		t.Errorf("got the events %v", spans[2].Events())
	}
	if got := server.Config.TraceParent(ctx); got != fmt.Sprintf("00-%s-%s-%s", ids.TraceID(), ids.SpanID(), ids.TraceFlags()) {
		t.Errorf("got the traceparent %q", got)
	}
}
