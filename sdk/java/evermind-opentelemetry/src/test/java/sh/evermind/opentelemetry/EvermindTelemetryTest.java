package sh.evermind.opentelemetry;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import io.opentelemetry.api.common.AttributeKey;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.context.Context;
import io.opentelemetry.sdk.testing.junit5.OpenTelemetryExtension;
import io.opentelemetry.sdk.trace.data.SpanData;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.RegisterExtension;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.errors.EvermindException;
import sh.evermind.events.Telemetry;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;

@ExtendWith(EvermindExtension.class)
@Timeout(60)
class EvermindTelemetryTest {
  @RegisterExtension static final OpenTelemetryExtension OTEL = OpenTelemetryExtension.create();

  private final Span caller =
      OTEL.getOpenTelemetry().getTracer("test").spanBuilder("caller").startSpan();
  private final Context context = Context.root().with(caller);
  private Telemetry telemetry;

  // The extension discards instruments that were created earlier.
  @BeforeEach
  void createAdapter() {
    telemetry = new EvermindTelemetry(OTEL.getOpenTelemetry());
  }

  @Test
  void eachAcquireIsAChildOfItsCaller(DevCluster cluster) throws Exception {
    try (Evermind client = cluster.builder().telemetry(telemetry).build()) {
      HeldLock lock = context.wrap(() -> client.lock("report")).call();
      context.wrap(() -> client.tryLock("report")).call();
      lock.close();
      List<String> outcomes = new ArrayList<>();
      for (SpanData span : awaitSpans(2)) {
        assertEquals("evermind.acquire", span.getName());
        assertEquals(caller.getSpanContext(), span.getParentSpanContext());
        assertEquals(StatusCode.UNSET, span.getStatus().getStatusCode());
        assertEquals(
            "report", span.getAttributes().get(AttributeKey.stringKey("evermind.lock.key")));
        outcomes.add(span.getAttributes().get(AttributeKey.stringKey("evermind.outcome")));
      }
      assertEquals(List.of("granted", "lock_held"), outcomes);
      awaitMetric("evermind.acquire.duration");
      awaitMetric("evermind.releases");
    }
  }

  @Test
  void retriesAndLossesAreCounted(DevCluster cluster) throws Exception {
    var builder = cluster.builder().telemetry(telemetry);
    try (Evermind client = builder.build();
        Evermind cutOff = builder.endpoints("http://127.0.0.1:1").build()) {
      cutOff.getAsync("any");
      client.release("lost", client.lock("lost").uuid());
      awaitMetric("evermind.retries");
      awaitMetric("evermind.losses");
    }
  }

  @Test
  void requestsCarryTheTraceAndARefusalIsAnError() throws Exception {
    var headers = new CopyOnWriteArrayList<String>();
    var node = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    node.createContext(
        "/",
        exchange -> {
          headers.add(exchange.getRequestHeaders().getFirst("traceparent"));
          byte[] body = "{\"code\":\"forbidden\",\"message\":\"no\"}".getBytes();
          exchange.sendResponseHeaders(403, body.length);
          exchange.getResponseBody().write(body);
          exchange.close();
        });
    node.start();
    String url = "http://127.0.0.1:" + node.getAddress().getPort();
    try (var client =
        Evermind.builder().endpoints(url).apiKey("key").telemetry(telemetry).build()) {
      assertThrows(EvermindException.class, context.wrap(() -> client.get("a"))::call);
      assertThrows(EvermindException.class, context.wrap(() -> client.lock("a"))::call);
      SpanData span = awaitSpans(1).get(0);
      assertEquals(StatusCode.ERROR, span.getStatus().getStatusCode());
      for (String id : List.of(span.getParentSpanId(), span.getSpanId())) {
        String flags = span.getSpanContext().getTraceFlags().asHex();
        assertTrue(
            headers.contains("00-" + span.getTraceId() + "-" + id + "-" + flags),
            headers::toString);
      }
      assertEquals(Optional.empty(), telemetry.traceparent());
    } finally {
      node.stop(0);
    }
  }

  private static List<SpanData> awaitSpans(int count) throws InterruptedException {
    while (OTEL.getSpans().size() < count) {
      Thread.sleep(20);
    }
    return OTEL.getSpans();
  }

  private static void awaitMetric(String name) throws InterruptedException {
    while (OTEL.getMetrics().stream().noneMatch(metric -> metric.getName().equals(name))) {
      Thread.sleep(20);
    }
  }
}
