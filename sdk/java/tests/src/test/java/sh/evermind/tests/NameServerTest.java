package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static sh.evermind.tests.TransportTest.reply;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;
import sh.evermind.errors.UnavailableException;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;

/**
 * Each case runs in a JVM whose name server is a file, and whose cache has the default settings.
 */
@ExtendWith(EvermindExtension.class)
class NameServerTest {
  private static final String HOSTS = "jdk.net.hosts.file";

  /** A grant whose renewal is due at once, and which expires long before the cached address. */
  private static final String GRANT =
      "{\"acquired\":true,\"released\":true,\"fencingToken\":1,\"expiresIn\":15000,\"waited\":0,\"config\":{\"lease\":60000}}";

  @Test
  void renewalFollowsTheOnlyNameToItsNewAddress(DevCluster cluster, @TempDir Path directory)
      throws Exception {
    Path hosts = Files.writeString(directory.resolve("hosts"), entry("127.0.0.2"));
    ReadmeTest.run(NewAddress.class.getName(), cluster, "-D" + HOSTS + "=" + hosts);
  }

  @Test
  void unresponsiveNameServerIsReported(DevCluster cluster, @TempDir Path directory)
      throws Exception {
    // Opening a pipe without a writer blocks.
    Path pipe = directory.resolve("hosts");
    assertEquals(0, new ProcessBuilder("mkfifo", pipe.toString()).start().waitFor());
    ReadmeTest.run(UnresponsiveNameServer.class.getName(), cluster, "-D" + HOSTS + "=" + pipe);
  }

  /** Lists the name in every spelling. Unlike DNS, the hosts file of the JDK distinguishes them. */
  private static String entry(String address) {
    Stream<String> spellings = Stream.of("");
    for (char c : "locks".toCharArray()) {
      spellings =
          spellings.flatMap(start -> Stream.of(start + c, start + Character.toUpperCase(c)));
    }
    return address + " " + String.join(" ", spellings.toList()) + "\n";
  }

  static final class NewAddress {
    public static void main(String[] arguments) throws Exception {
      HttpServer old = HttpServer.create(new InetSocketAddress("127.0.0.2", 0), 0);
      int port = old.getAddress().getPort();
      HttpServer next = HttpServer.create(new InetSocketAddress("127.0.0.1", port), 0);
      CompletableFuture<Void> renewal = new CompletableFuture<>();
      old.createContext("/", HttpExchange::close);
      old.createContext(
          "/lock/acquire",
          exchange -> {
            Files.writeString(Path.of(System.getProperty(HOSTS)), entry("127.0.0.1"));
            reply(200, GRANT).handle(exchange);
          });
      next.createContext("/", reply(200, GRANT));
      next.createContext("/lock/extend", exchange -> renewal.complete(null));
      old.start();
      next.start();
      var builder = Evermind.builder().endpoints("http://locks:" + port);
      try (Evermind evermind = builder.timeout(Duration.ofSeconds(30)).build()) {
        LockRequest request = LockRequest.of("k").withLease(Duration.ofMinutes(1));
        try (HeldLock lock = evermind.lock(request)) {
          lock.onLost(renewal::completeExceptionally);
          renewal.get();
        }
      } finally {
        old.stop(0);
        next.stop(0);
      }
    }
  }

  static final class UnresponsiveNameServer {
    public static void main(String[] arguments) {
      var builder = Evermind.builder().endpoints("http://locks.example").owner("test");
      try (Evermind evermind = builder.timeout(Duration.ofMillis(500)).build()) {
        var failure = assertThrows(UnavailableException.class, () -> evermind.get("k"));
        assertTrue(failure.getMessage().contains("name server"), failure.getMessage());
      }
    }
  }
}
