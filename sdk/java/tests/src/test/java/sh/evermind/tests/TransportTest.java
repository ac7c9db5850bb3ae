package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertAll;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static sh.evermind.tests.Threads.until;

import com.grack.nanojson.JsonObject;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpHandler;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import sh.evermind.Evermind;
import sh.evermind.LockRequest;
import sh.evermind.Session;
import sh.evermind.errors.EvermindException;
import sh.evermind.internal.http.CallSpec;
import sh.evermind.internal.http.Reloadable;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.http.Sender;
import sh.evermind.internal.http.Transport;
import sh.evermind.internal.lease.Core;
import sh.evermind.internal.runtime.Durations;

/** Behaviour that needs a fake node, and that the conformance suite does not cover. */
class TransportTest {
  private static final Duration TIMEOUT = Duration.ofMinutes(10);

  private HttpServer server;

  @AfterEach
  void stopServer() {
    server.stop(0);
  }

  @Test
  void endlessResponseIsCutOff() throws Exception {
    String url =
        serve(exchange -> {
          exchange.sendResponseHeaders(200, 0);
          // Far beyond the limit and the socket buffers. The write fails when the client
          // leaves.
          for (int mebibytes = 0; mebibytes < 64; mebibytes++) {
            exchange.getResponseBody().write(new byte[1 << 20]);
          }
        });
    assertNotUnderstood(url);
  }

  @Test
  void overflowingFencingTokenIsAnError() throws Exception {
    assertNotUnderstood(serve(reply(200, "{\"fencingToken\":" + "9".repeat(30) + "}")));
  }

  @Test
  void lossNamesALeaseThatIsTooShort() throws Exception {
    String grant =
        "{\"acquired\":true,\"released\":true,\"fencingToken\":1,\"expiresIn\":0,\"waited\":0,\"config\":{\"lease\":30}}";
    try (Evermind evermind =
        Evermind.builder()
            .endpoints(serve(reply(200, grant)))
            .apiKey("key")
            .timeout(TIMEOUT)
            .build()) {
      LockRequest request = LockRequest.of("k").withLease(Duration.ofMillis(30));
      var loss = assertThrows(EvermindException.class, () -> evermind.lock(request));
      assertTrue(loss.getMessage().contains("lease is only 30 ms"), loss.getMessage());
    }
  }

  @Test
  void deeplyNestedResponseIsAnError() throws Exception {
    assertNotUnderstood(serve(reply(200, "[".repeat(1 << 20))));
  }

  @Test
  void longWaitContinuesUnderNewNumbersAndKeepsThePreviousOpen() throws Exception {
    BlockingQueue<String> numbers = new LinkedBlockingQueue<>();
    String url =
        serve(exchange -> {
          numbers.add(exchange.getRequestHeaders().getFirst("Evermind-Operation"));
          queue(exchange);
        });
    // A window of 30 s is due for its renewal as soon as it has a heartbeat.
    CallSpec spec = acquire().waitFor(Durations.FOREVER, Duration.ofSeconds(30));
    run(
        url,
        spec,
        () -> {
          // On a busy machine, a request can be overtaken, or be replaced before it arrives.
          Set<Integer> seen = new HashSet<>();
          while (seen.stream().noneMatch(number -> seen.contains(number + 1))) {
            String header = numbers.take();
            int number = Integer.parseInt(header.split("/")[0]);
            assertEquals(number + "/" + (number - 1) + ";open", header);
            seen.add(number);
          }
        });
  }

  @Test
  void longWaitContinuesAfterAPauseThatOutlastedItsWindow() throws Exception {
    BlockingQueue<String> numbers = new LinkedBlockingQueue<>();
    String url =
        serve(exchange -> {
          numbers.add(exchange.getRequestHeaders().getFirst("Evermind-Operation"));
          if (numbers.size() == 1) {
            reply(423, "{\"code\":\"lock_held\"}").handle(exchange);
          }
        });
    CallSpec spec = acquire().waitFor(Durations.FOREVER, Duration.ofNanos(1_000));
    run(url, spec, () -> until(() -> new HashSet<>(numbers).size() >= 2));
  }

  @Test
  void refusalByAProxyDoesNotLeaveTheLockOfASession() throws Exception {
    CountDownLatch releases = new CountDownLatch(2);
    String url =
        serve(exchange -> {
          String path = exchange.getRequestURI().getPath();
          if (path.equals(CallSpec.RELEASE)) {
            releases.countDown();
          }
          if (path.equals(CallSpec.CLOSE_SESSION)) {
            exchange.sendResponseHeaders(204, -1);
            exchange.close();
            return;
          }
          boolean isAccepted = path.equals(CallSpec.OPEN_SESSION) || releases.getCount() == 0;
          reply(isAccepted ? 200 : 404, "{\"id\":\"s\",\"released\":true,\"expiresIn\":3600000}")
              .handle(exchange);
        });
    try (Evermind evermind =
        Evermind.builder().endpoints(url).apiKey("key").timeout(TIMEOUT).build()) {
      Session session = evermind.openSession(Duration.ofHours(1));
      assertThrows(EvermindException.class, () -> session.lock("k"));
      releases.await();
    }
  }

  @Test
  void hedgedRenewalsOfManyLocksShareRequests() throws Exception {
    AtomicInteger singles = new AtomicInteger();
    AtomicInteger batched = new AtomicInteger();
    String url =
        serve(exchange -> {
          // No response, as from a node that hangs.
          byte[] body = exchange.getRequestBody().readAllBytes();
          if (exchange.getRequestURI().getPath().equals(CallSpec.EXTEND)) {
            singles.incrementAndGet();
          } else {
            batched.addAndGet(new String(body, StandardCharsets.UTF_8).split("extend").length - 1);
          }
        });
    Transport transport = transport(url);
    try {
      transport.monitor.enter(() -> {
        for (int i = 0; i < 200; i++) {
          CallSpec spec = CallSpec.post(CallSpec.EXTEND, new JsonObject());
          transport.start(
              spec.renewal(Duration.ofMillis(250), Duration.ZERO, reply -> true), reply -> {});
        }
      });
      until(() -> batched.get() > 200 || singles.get() >= 400);
      assertTrue(batched.get() > 200, "no hedged request was in a batch");
    } finally {
      transport.monitor.enter(transport::close);
      transport.monitor.pools.stop();
    }
  }

  @Test
  void faultFailsTheCallsInProgressAndLaterCallsWork() throws Exception {
    AtomicBoolean responds = new AtomicBoolean();
    Transport transport =
        transport(
            serve(exchange -> {
              if (responds.get()) {
                reply(200, "{}").handle(exchange);
              }
            }));
    Core core = new Core(transport, "", null, true, true);
    try {
      var open = core.callers.submit(core.task(acquire()), Reply::failure);
      Error fault = new OutOfMemoryError("injected");
      transport.monitor.schedule(
          Duration.ZERO,
          () -> {
            throw fault;
          });
      assertEquals(fault, open.get().cause());
      responds.set(true);
      core.call(acquire()).orThrow();
    } finally {
      core.close();
    }
  }

  @Test
  void waitIsRepeatedIfItsResponseEndsWithoutAnOutcome() throws Exception {
    BlockingQueue<String> numbers = new LinkedBlockingQueue<>();
    String url =
        serve(exchange -> {
          numbers.add(exchange.getRequestHeaders().getFirst("Evermind-Operation"));
          queue(exchange);
          exchange.close();
        });
    CallSpec spec = acquire().waitFor(TIMEOUT, TIMEOUT);
    run(url, spec, () -> assertEquals(numbers.take(), numbers.take()));
  }

  @Test
  @Tag("nightly")
  void hedgeAvoidsIdleConnectionsThatMayHaveBeenDropped() throws Exception {
    Set<InetSocketAddress> used = ConcurrentHashMap.newKeySet();
    BlockingQueue<HttpExchange> received = new LinkedBlockingQueue<>();
    String url = serve(received::add);
    HttpHandler free = reply(404, "{\"code\":\"lock_not_found\"}");
    try (Evermind evermind =
        Evermind.builder()
            .endpoints(url + "/a", url + "/b")
            .apiKey("key")
            .timeout(TIMEOUT)
            .build()) {
      evermind.getAsync("first");
      for (HttpExchange exchange : List.of(received.take(), received.take())) {
        used.add(exchange.getRemoteAddress());
        free.handle(exchange);
      }
      Thread.sleep(2_000);
      received.clear();
      evermind.getAsync("second");
      received.take();
      assertFalse(used.contains(received.take().getRemoteAddress()));
    }
  }

  @Test
  void userAgentHasTheVersionOfThePom() throws Exception {
    CompletableFuture<String> agent = new CompletableFuture<>();
    String url =
        serve(exchange -> agent.complete(exchange.getRequestHeaders().getFirst("User-Agent")));
    String version = Files.readString(Path.of("pom.xml")).split("</?version>")[1];
    run(url, acquire(), () -> assertEquals("evermind-java/" + version, agent.get()));
  }

  private static Transport transport(String url) {
    Sender sender = new Sender(Reloadable.of("key"), Reloadable.of(null));
    return new Transport(List.of(url), sender, TIMEOUT, null);
  }

  private static CallSpec acquire() {
    return CallSpec.post(CallSpec.ACQUIRE, new JsonObject(Map.of("key", "k")));
  }

  private static void run(String url, CallSpec spec, Executable check) {
    Transport transport = transport(url);
    try {
      transport.monitor.enter(() -> transport.start(spec, reply -> {}));
      assertAll(check);
    } finally {
      transport.monitor.enter(transport::close);
      transport.monitor.pools.stop();
    }
  }

  private static void assertNotUnderstood(String url) {
    try (Evermind evermind =
        Evermind.builder().endpoints(url).apiKey("key").timeout(TIMEOUT).build()) {
      assertEquals(
          "not_understood", assertThrows(EvermindException.class, () -> evermind.get("k")).code());
    }
  }

  static HttpHandler reply(int status, String body) {
    return exchange -> {
      exchange.sendResponseHeaders(status, body.length());
      exchange.getResponseBody().write(body.getBytes(StandardCharsets.UTF_8));
      exchange.close();
    };
  }

  private static void queue(HttpExchange exchange) throws IOException {
    exchange.getResponseHeaders().add("Preference-Applied", "respond-async");
    exchange.sendResponseHeaders(202, 0);
    exchange.getResponseBody().write(' ');
    exchange.getResponseBody().flush();
  }

  private String serve(HttpHandler handler) throws IOException {
    server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext("/", handler);
    server.start();
    return "http://127.0.0.1:" + server.getAddress().getPort();
  }
}
