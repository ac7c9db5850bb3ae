package sh.evermind.tests;

import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.util.concurrent.CountDownLatch;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;
import sh.evermind.Evermind;
import sh.evermind.events.Telemetry;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;

@ExtendWith(EvermindExtension.class)
@Tag("nightly")
class AddressesTest {
  /** The node's address appears only in a later lookup, after two that refuse connections. */
  public static void main(String[] arguments) throws Exception {
    Path hosts = Path.of(System.getProperty("jdk.net.hosts.file"));
    String url =
        System.getenv("EVERMIND_BASE_URL").split(",")[0].replace("127.0.0.1", "locks.example");
    Files.writeString(hosts, "127.0.0.2 locks.example\n127.0.0.3 locks.example\n");
    CountDownLatch failed = new CountDownLatch(1);
    Telemetry hook =
        new Telemetry() {
          @Override
          public void retried(String reason) {
            failed.countDown();
          }
        };
    try (Evermind evermind =
        Evermind.builder().endpoints(url).timeout(Duration.ofSeconds(30)).telemetry(hook).build()) {
      var read = evermind.getAsync("addresses");
      failed.await();
      Files.writeString(hosts, "127.0.0.1 locks.example\n", StandardOpenOption.APPEND);
      read.get();
    }
  }

  @Test
  void everyAddressIsTriedAndTheNameIsResolvedAgain(DevCluster cluster, @TempDir Path directory)
      throws Exception {
    String hosts = "-Djdk.net.hosts.file=" + directory.resolve("hosts");
    ReadmeTest.run(AddressesTest.class.getName(), cluster, hosts, "-Dsun.net.inetaddr.ttl=0");
  }
}
