package sh.evermind.tests;

import static java.nio.charset.StandardCharsets.US_ASCII;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static sh.evermind.tests.TransportTest.reply;

import com.sun.net.httpserver.HttpHandler;
import com.sun.net.httpserver.HttpServer;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.Authenticator;
import java.net.InetSocketAddress;
import java.net.PasswordAuthentication;
import java.net.ProxySelector;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import sh.evermind.Evermind;
import sh.evermind.errors.EvermindException;
import sh.evermind.errors.UnavailableException;
import sh.evermind.junit.DevCluster;

/** Outbound proxies, which the JVM's default selector and authenticator configure. */
class ProxyTest {
  /** The user {@code me} and the password {@code secret}. */
  private static final String CREDENTIALS = "Basic bWU6c2VjcmV0";

  private static final HttpHandler FREE = reply(404, "{\"code\":\"lock_not_found\"}");

  private final ProxySelector previous = ProxySelector.getDefault();
  private HttpServer proxy;

  /** Runs in a JVM that allows Basic authentication for tunnels. */
  public static void main(String[] arguments) throws Exception {
    int port = URI.create(System.getenv("EVERMIND_BASE_URL").split(",")[0]).getPort();
    usePassword("secret");
    var builder = Evermind.builder().endpoints("https://localhost:1");
    try (Tunnel tunnel = new Tunnel(port, () -> {}, CREDENTIALS);
        Evermind evermind = builder.timeout(Duration.ofSeconds(30)).build()) {
      ProxySelector.setDefault(tunnel.selector());
      evermind.lock("tunnel").close();
    }
  }

  @AfterEach
  void restoreDefaults() {
    ProxySelector.setDefault(previous);
    Authenticator.setDefault(null);
    if (proxy != null) {
      proxy.stop(0);
    }
  }

  @Test
  void requestsUseTheProxyOfTheJvm() throws Exception {
    CompletableFuture<URI> target = new CompletableFuture<>();
    startProxy(exchange -> {
      target.complete(exchange.getRequestURI());
      FREE.handle(exchange);
    });
    read("http://locks.example/base");
    assertEquals("http://locks.example/base/v1/locks?key=k", target.get().toString());
  }

  @Test
  void proxyGetsThePasswordOfTheAuthenticator() throws Exception {
    startProxyWithPassword(FREE);
    usePassword("secret");
    read("http://locks.example");

    usePassword("wrong");
    var failure = assertThrows(EvermindException.class, () -> read("http://locks.example"));
    assertEquals("http_407", failure.code());
  }

  @Test
  void errorDoesNotRepeatThePassword() throws Exception {
    startProxyWithPassword(reply(403, "{\"code\":\"echo\",\"message\":\"" + CREDENTIALS + "\"}"));
    usePassword("secret");
    var failure = assertThrows(EvermindException.class, () -> read("http://locks.example"));
    assertEquals("echo", failure.code());
    assertFalse(failure.getMessage().contains(CREDENTIALS), failure.getMessage());
  }

  @Test
  void refusedTunnelFailsAtOnceAndNamesTheProxy() throws Exception {
    try (var unused = new ServerSocket(0);
        Tunnel tunnel = new Tunnel(unused.getLocalPort(), () -> {}, CREDENTIALS)) {
      ProxySelector.setDefault(tunnel.selector());
      var failure = assertThrows(EvermindException.class, () -> read("https://locks.example"));
      assertEquals("http_407", failure.code());
      assertTrue(failure.getMessage().contains("through the proxy"), failure.getMessage());
    }
  }

  @Test
  void tunnelLeadsToAnIpv6Address() throws Exception {
    try (var listener = new ServerSocket(0)) {
      ProxySelector.setDefault(
          ProxySelector.of(new InetSocketAddress("127.0.0.1", listener.getLocalPort())));
      CompletableFuture<String> line = new CompletableFuture<>();
      Threads.start(() -> {
        try (Socket client = listener.accept()) {
          var head = new BufferedReader(new InputStreamReader(client.getInputStream(), US_ASCII));
          line.complete(head.lines().takeWhile(text -> !text.isEmpty()).toList().get(0));
          client.getOutputStream().write("HTTP/1.1 403 No\r\n\r\n".getBytes(US_ASCII));
          return null;
        }
      });
      var failure = assertThrows(EvermindException.class, () -> read("https://[2001:db8::1]:7601"));
      assertEquals("http_403", failure.code());
      assertEquals("CONNECT [2001:db8::1]:7601 HTTP/1.1", line.get());
    }
  }

  @Test
  void keyIsNotCreatedIfTheProxyIsDown() {
    ProxySelector.setDefault(ProxySelector.of(new InetSocketAddress("127.0.0.1", 1)));
    var builder =
        Evermind.builder().endpoints("https://locks.example").timeout(Duration.ofSeconds(2));
    assertThrows(UnavailableException.class, () -> builder.createApiKey("licence"));
  }

  @Test
  @Tag("nightly")
  void tunnelGetsThePasswordOfTheAuthenticator() throws Exception {
    try (DevCluster cluster = DevCluster.start("--tls", "--nodes", "1")) {
      ReadmeTest.run(
          ProxyTest.class.getName(), cluster, "-Djdk.http.auth.tunneling.disabledSchemes=");
    }
  }

  /** The time limit is beyond that of the test, so a failure must be prompt. */
  private static void read(String url) throws InterruptedException {
    try (Evermind evermind =
        Evermind.builder().endpoints(url).apiKey("key").timeout(Duration.ofMinutes(10)).build()) {
      evermind.get("k");
    }
  }

  private static void usePassword(String password) {
    Authenticator.setDefault(
        new Authenticator() {
          @Override
          protected PasswordAuthentication getPasswordAuthentication() {
            return getRequestorType() == RequestorType.PROXY
                ? new PasswordAuthentication("me", password.toCharArray())
                : null;
          }
        });
  }

  private void startProxyWithPassword(HttpHandler node) throws IOException {
    startProxy(exchange -> {
      if (CREDENTIALS.equals(exchange.getRequestHeaders().getFirst("Proxy-Authorization"))) {
        node.handle(exchange);
      } else {
        exchange.getResponseHeaders().add("Proxy-Authenticate", "Basic realm=\"office\"");
        reply(407, "Sign in").handle(exchange);
      }
    });
  }

  private void startProxy(HttpHandler handler) throws IOException {
    proxy = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    proxy.createContext("/", handler);
    proxy.start();
    ProxySelector.setDefault(ProxySelector.of(proxy.getAddress()));
  }
}
