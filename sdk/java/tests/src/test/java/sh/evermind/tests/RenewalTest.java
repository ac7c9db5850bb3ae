package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static sh.evermind.tests.TransportTest.reply;

import com.grack.nanojson.JsonObject;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.ProxySelector;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.SocketAddress;
import java.net.SocketTimeoutException;
import java.net.URI;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Consumer;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;
import sh.evermind.errors.UnavailableException;
import sh.evermind.internal.http.CallSpec;
import sh.evermind.internal.http.Reloadable;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.http.Sender;
import sh.evermind.internal.http.Transport;
import sh.evermind.internal.runtime.Moment;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;

/** The rules for renewals that the conformance suite cannot see. */
@ExtendWith(EvermindExtension.class)
class RenewalTest {
  private static final Duration NO_HEDGE = Duration.ofMinutes(10);

  private final BlockingQueue<HttpExchange> received = new LinkedBlockingQueue<>();
  private final ProxySelector defaultSelector = ProxySelector.getDefault();
  private final CompletableFuture<Void> ended = new CompletableFuture<>();
  private HttpServer server;
  private String url;
  private Transport transport;

  @BeforeEach
  void startServer() throws IOException {
    server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext("/", received::add);
    server.createContext("/down", reply(502, "down"));
    server.start();
    url = "http://127.0.0.1:" + server.getAddress().getPort();
  }

  @AfterEach
  void stop() {
    ended.complete(null);
    ProxySelector.setDefault(defaultSelector);
    if (transport != null) {
      transport.monitor.enter(transport::close);
      transport.monitor.pools.stop();
    }
    server.stop(0);
  }

  @Test
  void handshakeInProgressIsNotRepeatedForThreeSeconds() throws Exception {
    try (var unresponsive = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"))) {
      connect("https://127.0.0.1:" + unresponsive.getLocalPort(), url + "/down");
      Moment earliest = Moment.after(Duration.ofSeconds(3));
      renew(NO_HEDGE);
      try (Socket first = unresponsive.accept()) {
        assertTrue(first.getInputStream().read() >= 0);
        renew(Duration.ofMillis(100));
        unresponsive.accept().close();
        assertTrue(earliest.isPast());
      }
    }
  }

  @Test
  void slowHandshakeIsAwaitedUntilItsTimeout() throws Exception {
    try (var unresponsive = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"))) {
      connect("https://127.0.0.1:" + unresponsive.getLocalPort());
      Moment earliest = Moment.after(Duration.ofSeconds(2));
      renew(Duration.ofMillis(500), Duration.ofSeconds(2));
      try (Socket first = unresponsive.accept()) {
        assertTrue(first.getInputStream().read() >= 0);
        unresponsive.accept().close();
        assertTrue(earliest.isPast());
      }
    }
  }

  @Test
  @Tag("nightly")
  void lateHandshakesStayOpenAndDelayNoAttempt() throws Exception {
    try (var unresponsive = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"))) {
      connect("https://127.0.0.1:" + unresponsive.getLocalPort());
      renew(Duration.ofSeconds(2), NO_HEDGE);
      try (Socket first = unresponsive.accept();
          Socket second = unresponsive.accept()) {
        // The third attempt begins when the second is late too.
        unresponsive.accept().close();
        for (Socket late : List.of(first, second)) {
          late.setSoTimeout(1);
          assertThrows(SocketTimeoutException.class, late.getInputStream()::readAllBytes);
        }
      }
    }
  }

  @Test
  void attemptAfterNoResponseAvoidsTheIdleConnections() throws Exception {
    connect(url, "http://127.0.0.1:1");
    CompletableFuture<Reply> first = renew(NO_HEDGE);
    HttpExchange held = received.take();
    CompletableFuture<Reply> second = renew(NO_HEDGE);
    Set<InetSocketAddress> idle = new HashSet<>();
    for (HttpExchange exchange : List.of(held, received.take())) {
      idle.add(exchange.getRemoteAddress());
      reply(200, "{}").handle(exchange);
    }
    CompletableFuture.allOf(first, second).get();
    renew(Duration.ofMillis(200));
    List<InetSocketAddress> used =
        List.of(received.take().getRemoteAddress(), received.take().getRemoteAddress());
    assertFalse(idle.containsAll(used));
  }

  @Test
  void lookupThatHangsDelaysNoRenewal() throws Exception {
    stallRouteTo("locks.invalid");
    // The order of the endpoints is random, so most runs start with a stalled one.
    connect("http://locks.invalid:1", "http://locks.invalid:2", "http://locks.invalid:3", url);
    CompletableFuture<Reply> renewal = renew(NO_HEDGE);
    reply(200, "{}").handle(received.take());
    renewal.get().orThrow();
  }

  @Test
  void holderResolvesAllItsNamesBeforeItsFirstRenewal(DevCluster cluster) throws Exception {
    Set<URI> resolved = ConcurrentHashMap.newKeySet();
    onLookup(resolved::add);
    String node = cluster.endpoints().get(0);
    var builder = cluster.builder().endpoints(node, node.replace("127.0.0.1", "localhost"));
    try (Evermind evermind = builder.build();
        HeldLock lock = evermind.lock(LockRequest.of("names").withLease(Duration.ofHours(1)))) {
      Threads.until(() -> resolved.stream().map(URI::getHost).distinct().count() == 2);
      assertTrue(lock.isHeld());
    }
  }

  @Test
  void stalledThreadIsNoFailedLookupOfAnAddress() {
    stallRouteTo("127.0.0.1");
    var builder = Evermind.builder().endpoints(url).apiKey("key");
    try (Evermind evermind = builder.timeout(Duration.ofMillis(100)).build()) {
      var failure = assertThrows(UnavailableException.class, () -> evermind.get("k"));
      ended.complete(null);
      assertFalse(failure.getMessage().contains("DNS"), failure.getMessage());
    }
  }

  @Test
  void defaultLeaseOfAnElectionFitsItsMaxHold(Evermind evermind) throws Exception {
    LockRequest request = LockRequest.of("short-term").withMaxHold(Duration.ofSeconds(25));
    try (HeldLock term = evermind.campaign(request)) {
      assertTrue(term.isHeld());
    }
  }

  private void connect(String... urls) throws Exception {
    Sender sender = new Sender(Reloadable.of("key"), Reloadable.of(SSLContext.getDefault()));
    transport = new Transport(List.of(urls), sender, NO_HEDGE, null);
  }

  private CompletableFuture<Reply> renew(Duration interval) {
    return renew(interval, Duration.ZERO);
  }

  private CompletableFuture<Reply> renew(Duration interval, Duration handshakeTimeout) {
    CompletableFuture<Reply> done = new CompletableFuture<>();
    CallSpec spec = CallSpec.post(CallSpec.EXTEND, new JsonObject());
    spec.renewal(interval, handshakeTimeout, reply -> reply.failure() == null);
    transport.monitor.enter(() -> transport.start(spec, done::complete));
    return done;
  }

  /** Blocks the thread that looks up the proxy and the addresses of a host. */
  private void stallRouteTo(String host) {
    onLookup(uri -> {
      if (host.equals(uri.getHost())) {
        ended.join();
      }
    });
  }

  /** Each lookup of a name begins by asking for its proxy. */
  private static void onLookup(Consumer<URI> task) {
    ProxySelector.setDefault(
        new ProxySelector() {
          @Override
          public List<Proxy> select(URI uri) {
            task.accept(uri);
            return List.of(Proxy.NO_PROXY);
          }

          @Override
          public void connectFailed(URI uri, SocketAddress address, IOException error) {}
        });
  }
}
