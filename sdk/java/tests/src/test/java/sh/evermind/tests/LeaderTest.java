package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static sh.evermind.tests.Threads.until;
import static sh.evermind.tests.TransportTest.reply;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import org.junit.jupiter.api.Test;
import sh.evermind.Evermind;
import sh.evermind.events.LockWatcher;
import sh.evermind.events.Telemetry;
import sh.evermind.events.WatchRequest;

/** Two fake nodes, of which the watcher's node is the follower. */
class LeaderTest {
  private volatile String follower;
  private volatile boolean hasMoved;
  private volatile boolean wasLate;

  @Test
  void watcherStaysWhenItsClientMovesToTheLeader() throws Exception {
    HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext("/a", this::respond);
    server.createContext("/b", this::respond);
    server.start();
    String url = "http://127.0.0.1:" + server.getAddress().getPort();
    Telemetry hook =
        new Telemetry() {
          @Override
          public void retried(String reason) {
            wasLate = true;
          }
        };
    var builder = Evermind.builder().endpoints(url + "/a", url + "/b").apiKey("key");
    builder.timeout(Duration.ofMinutes(1)).telemetry(hook);
    try {
      String node;
      // On a busy machine a late response moves the watcher too, so that run does not count.
      do {
        wasLate = false;
        node = watchedNodeAfterTheMove(builder);
      } while (wasLate);
      assertEquals(follower, node);
    } finally {
      server.stop(0);
    }
  }

  private String watchedNodeAfterTheMove(Evermind.Builder builder) throws Exception {
    try (Evermind evermind = builder.build()) {
      LockWatcher watcher = evermind.watch(WatchRequest.prefix(""));
      follower = watcher.next().key().orElseThrow();
      hasMoved = false;
      until(() -> {
        evermind.tryLock("k");
        return hasMoved;
      });
      return watcher.next().key().orElseThrow();
    }
  }

  /** Refuses acquires, and responds to other requests with an event that names the node. */
  private void respond(HttpExchange exchange) throws IOException {
    String node = exchange.getHttpContext().getPath();
    if (!node.equals(follower)) {
      exchange.getResponseHeaders().add("Evermind-Prefer", "this-node");
      hasMoved |= exchange.getRequestMethod().equals("POST");
    }
    String body = "{\"cursor\":\"c\",\"events\":[{\"key\":\"" + node + "\"}]}";
    boolean isAcquire = exchange.getRequestMethod().equals("POST");
    (isAcquire ? reply(423, "{\"code\":\"lock_held\"}") : reply(200, body)).handle(exchange);
  }
}
