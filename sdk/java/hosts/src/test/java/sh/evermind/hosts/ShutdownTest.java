package sh.evermind.hosts;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.time.Duration;
import java.util.Optional;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.SpringBootVersion;
import sh.evermind.Evermind;
import sh.evermind.junit.DevCluster;

/** An application that gets SIGTERM during a job, as in each deployment. */
@Timeout(240)
class ShutdownTest {
  private static final boolean HAS_REGISTRY = !SpringBootVersion.getVersion().startsWith("3.");

  @AutoClose private final DevCluster cluster = DevCluster.start("--tls");
  @TempDir Path directory;

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void everyLockIsReleased(boolean isRenewing) throws Exception {
    String[] arguments = {"--evermind.shedlock.renew=" + isRenewing, "--elect=" + HAS_REGISTRY};
    try (Evermind observer = cluster.builder().timeout(Duration.ofSeconds(30)).build();
        var application = new RunningApplication(cluster, directory, arguments)) {
      assertEquals(application.await("token"), observer.get("report").orElseThrow().fencingToken());
      assertEquals("{\"status\":\"UP\"}", application.health());
      while (HAS_REGISTRY && observer.get("leader").isEmpty()) {
        Thread.sleep(50);
      }
      application.terminate();
      assertEquals(Optional.empty(), observer.get("report"), application.output());
      assertEquals(Optional.empty(), observer.get("leader"), application.output());
    }
  }

  @Test
  void anOutageIsReportedAndDoesNotPreventTheExit() throws Exception {
    try (var application = new RunningApplication(cluster, directory)) {
      application.await("token");
      cluster.close();
      String health = application.health();
      assertTrue(health.contains("\"status\":\"DOWN\"") && health.contains("\"code\""), health);
      application.terminate();
    }
  }
}
