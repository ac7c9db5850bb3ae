package sh.evermind.tests;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;

/** The calls that the conformance driver does not make, against a fake leader. */
class AcceptedReleaseTest {
  private static final String GRANT =
      "{\"acquired\":true,\"fencingToken\":1,\"expiresIn\":3600000,\"waited\":0,\"config\":{}}";

  private static final String RELEASED = "{\"released\":true}";

  /** The body of the responses to releases. */
  private final CompletableFuture<String> commit = new CompletableFuture<>();

  private volatile boolean hasAccepted;
  private HttpServer server;
  private Evermind evermind;

  @BeforeEach
  void start() throws IOException {
    server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext("/lock/acquire", this::acquire);
    server.createContext("/lock/release", this::release);
    server.setExecutor(task -> new Thread(task, "test").start());
    server.start();
    String url = "http://127.0.0.1:" + server.getAddress().getPort();
    evermind =
        Evermind.builder().endpoints(url).apiKey("key").timeout(Duration.ofMinutes(5)).build();
  }

  @AfterEach
  void stop() {
    commit.complete(RELEASED);
    evermind.close();
    server.stop(0);
  }

  @Test
  void explicitReleasesDoNotAsk() throws Exception {
    commit.complete(RELEASED);
    assertTrue(evermind.lock("k").release());
    assertTrue(evermind.lock("k").releaseAsync().get());
    Lock lock = evermind.reentrantLock("k");
    lock.lock();
    lock.unlock();
    assertFalse(hasAccepted);
  }

  @Test
  void releaseAfterCloseWaitsForTheCommitAndALateRefusalIsNoLoss() throws Exception {
    HeldLock lock = evermind.lock("k");
    lock.close();
    lock.close();
    var release = lock.releaseAsync();
    assertThrows(TimeoutException.class, () -> release.get(50, MILLISECONDS));
    commit.complete("{\"code\":\"force_released\"}");
    assertTrue(release.get());
  }

  @Test
  void refusalForAnyKeyOfTheReleaseWaitsAndEndsAtClose() throws Exception {
    evermind.lock(LockRequest.of("first", "second")).close();
    var next = evermind.tryLockAsync(LockRequest.of("second"));
    assertThrows(TimeoutException.class, () -> next.get(200, MILLISECONDS));
    new Thread(evermind::close, "test").start();
    assertEquals("the client was closed", next.handle((lock, error) -> error.getMessage()).get());
  }

  private void acquire(HttpExchange exchange) throws IOException {
    exchange.sendResponseHeaders(hasAccepted ? 423 : 200, 0);
    finish(exchange, hasAccepted ? "{\"code\":\"lock_held\"}" : GRANT);
  }

  private void release(HttpExchange exchange) throws IOException {
    if (exchange.getRequestHeaders().containsKey("Prefer")) {
      hasAccepted = true;
      exchange.getResponseHeaders().add("Preference-Applied", "respond-async");
      exchange.sendResponseHeaders(202, 0);
      exchange.getResponseBody().flush();
    } else {
      exchange.sendResponseHeaders(commit.join().contains("code") ? 409 : 200, 0);
    }
    finish(exchange, commit.join());
  }

  private static void finish(HttpExchange exchange, String body) throws IOException {
    exchange.getResponseBody().write(body.getBytes(StandardCharsets.UTF_8));
    exchange.close();
  }
}
