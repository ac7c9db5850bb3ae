package sh.evermind.opentelemetry;

import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.common.AttributeKey;
import io.opentelemetry.api.common.Attributes;
import io.opentelemetry.api.metrics.DoubleHistogram;
import io.opentelemetry.api.metrics.LongCounter;
import io.opentelemetry.api.metrics.Meter;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.Tracer;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import sh.evermind.events.Telemetry;

/**
 * Records a client's events with OpenTelemetry, and gives its requests the caller's {@code
 * traceparent}. It is thread-safe.
 *
 * <pre>{@code
 * Evermind.builder().telemetry(new EvermindTelemetry(openTelemetry)).build()
 * }</pre>
 *
 * <p>Each acquire is a span {@code evermind.acquire}, with the attributes {@code evermind.lock.key}
 * and {@code evermind.outcome}. Metrics have no key, because the number of keys is unbounded.
 */
public final class EvermindTelemetry implements Telemetry {
  private static final String SCOPE = "sh.evermind";
  private static final AttributeKey<String> KEY = AttributeKey.stringKey("evermind.lock.key");
  private static final AttributeKey<String> OUTCOME = AttributeKey.stringKey("evermind.outcome");
  private static final List<String> NORMAL_OUTCOMES = List.of("granted", "lock_held", "cancelled");

  /** The default buckets are meant for milliseconds. */
  private static final List<Double> BUCKETS_SECONDS =
      List.of(0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 5.0, 10.0, 60.0, 600.0);

  private final Tracer tracer;
  private final DoubleHistogram acquires;
  private final LongCounter losses;
  private final LongCounter retries;
  private final LongCounter releases;

  /**
   * Creates the adapter.
   *
   * @param openTelemetry the application's instance, or {@code GlobalOpenTelemetry.get()} with the
   *     Java agent
   */
  public EvermindTelemetry(OpenTelemetry openTelemetry) {
    tracer = openTelemetry.getTracer(SCOPE);
    Meter meter = openTelemetry.getMeter(SCOPE);
    acquires =
        meter
            .histogramBuilder("evermind.acquire.duration")
            .setDescription("Duration of acquires, including their wait")
            .setUnit("s")
            .setExplicitBucketBoundariesAdvice(BUCKETS_SECONDS)
            .build();
    losses = counter(meter, "evermind.losses", "Lost locks and sessions");
    retries = counter(meter, "evermind.retries", "Repeated and hedged operations");
    releases = counter(meter, "evermind.releases", "Releases that were confirmed or given up");
  }

  @Override
  public Acquire acquireStarted(String key) {
    Instant start = Instant.now();
    Span span =
        tracer
            .spanBuilder("evermind.acquire")
            .setSpanKind(SpanKind.CLIENT)
            .setAttribute(KEY, key)
            .setStartTimestamp(start)
            .startSpan();
    return new Acquire() {
      @Override
      public void ended(String member, Duration waited, String outcome) {
        span.setAttribute(KEY, member);
        ended(waited, outcome);
      }

      @Override
      public void ended(Duration waited, String outcome) {
        acquires.record(waited.toNanos() / 1e9, Attributes.of(OUTCOME, outcome));
        span.setAttribute(OUTCOME, outcome);
        if (!NORMAL_OUTCOMES.contains(outcome)) {
          span.setStatus(StatusCode.ERROR, outcome);
        }
        // The event may have waited in the client's queue.
        span.end(start.plus(waited));
      }

      @Override
      public Optional<String> traceparent() {
        return traceparentOf(span.getSpanContext());
      }
    };
  }

  @Override
  public Optional<String> traceparent() {
    return traceparentOf(Span.current().getSpanContext());
  }

  @Override
  public void lost(Optional<String> key, String reason) {
    losses.add(1);
  }

  @Override
  public void retried(String reason) {
    retries.add(1);
  }

  @Override
  public void released(String key, boolean isConfirmed) {
    releases.add(1, Attributes.of(OUTCOME, isConfirmed ? "confirmed" : "unconfirmed"));
  }

  private static LongCounter counter(Meter meter, String name, String description) {
    return meter.counterBuilder(name).setDescription(description).build();
  }

  private static Optional<String> traceparentOf(SpanContext span) {
    if (!span.isValid()) {
      return Optional.empty();
    }
    String flags = span.getTraceFlags().asHex();
    return Optional.of(String.join("-", "00", span.getTraceId(), span.getSpanId(), flags));
  }
}
