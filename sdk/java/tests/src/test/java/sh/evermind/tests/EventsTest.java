package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static sh.evermind.tests.TransportTest.reply;

import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;
import sh.evermind.Outcome;
import sh.evermind.events.Leader;
import sh.evermind.events.LeaderObserver;
import sh.evermind.events.LockEvent;
import sh.evermind.events.LockWatcher;
import sh.evermind.events.WatchRequest;
import sh.evermind.junit.EvermindExtension;

/** The details of events, and the metadata of candidates. */
@ExtendWith(EvermindExtension.class)
@Timeout(120)
class EventsTest {
  private static final String EVENTS =
      """
      {"cursor":"c","events":[
        {"type":"finished","key":"k","fencingToken":1,"outcome":"failure","outcomeMessage":"code 3"},
        {"type":"granted","key":"k","fencingToken":2,"owner":"bob","waitedMs":1500},
        {"type":"force_released","key":"k","fencingToken":2,"forced":{"by":"eve","reason":"stuck"}}]}
      """;

  private final String key = UUID.randomUUID().toString();
  private HttpServer node;

  @AfterEach
  void stopNode() {
    if (node != null) {
      node.stop(0);
    }
  }

  @Test
  void eventsHaveTheOutcomeTheWaitAndTheOperator() throws Exception {
    try (Evermind evermind = clientOfFakeNode()) {
      LockWatcher watcher = evermind.watch(WatchRequest.key("k"));
      assertEquals(Optional.of(new Outcome(false, "code 3")), watcher.next().outcome());
      assertEquals(Duration.ofMillis(1_500), watcher.next().waited());
      var forced = new LockEvent.Forced("eve", Optional.of("stuck"));
      assertEquals(Optional.of(forced), watcher.next().forced());
    }
  }

  @Test
  void observerIgnoresFinished() throws Exception {
    try (Evermind evermind = clientOfFakeNode()) {
      LeaderObserver observer = evermind.observeLeader("k");
      assertEquals(Optional.of("ann"), observer.next().flatMap(Leader::value));
      assertEquals(Optional.of("bob"), observer.next().flatMap(Leader::value));
    }
  }

  @Test
  void candidateMarksItsMetadata(Evermind evermind) throws Exception {
    var own = Map.of("election", "own");
    var marked = Map.of(Map.of("zone", "a"), Map.of("election", true, "zone", "a"), own, own);
    for (var entry : marked.entrySet()) {
      HeldLock term = evermind.campaign(LockRequest.of(key).withMetadata(entry.getKey()));
      assertEquals(entry.getValue(), evermind.get(key).orElseThrow().metadata());
      term.release();
    }
  }

  @Test
  void failedFutureOfARoutineIsAFailure(Evermind evermind) throws Exception {
    LockWatcher watcher = evermind.watch(WatchRequest.key(key));
    evermind.withLock(key, _ -> CompletableFuture.failedFuture(new IOException("secret")));
    assertEquals("granted", watcher.next().type());
    assertEquals(Optional.of(new Outcome(false, "java.io.IOException")), watcher.next().outcome());
  }

  private Evermind clientOfFakeNode() throws IOException {
    node = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    node.createContext("/v1/events", reply(200, EVENTS));
    node.createContext(
        "/v1/locks", reply(200, "{\"key\":\"k\",\"fencingToken\":1,\"owner\":\"ann\"}"));
    node.start();
    String url = "http://127.0.0.1:" + node.getAddress().getPort();
    return Evermind.builder().endpoints(url).apiKey("key").build();
  }
}
