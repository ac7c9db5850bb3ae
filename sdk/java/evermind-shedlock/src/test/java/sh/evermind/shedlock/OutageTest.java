package sh.evermind.shedlock;

import static java.util.concurrent.CompletableFuture.runAsync;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.ExecutionException;
import java.util.stream.Stream;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import sh.evermind.Evermind;
import sh.evermind.junit.DevCluster;

/** A cluster that stops while locks are held. */
@Tag("nightly")
@Timeout(120)
class OutageTest {
  private static final Duration HOUR = Duration.ofHours(1);

  @Test
  void everyOperationFailsWithALockException() throws Exception {
    DevCluster cluster = DevCluster.start();
    try (Evermind client = cluster.builder().timeout(Duration.ofSeconds(10)).build()) {
      var provider = new EvermindLockProvider(client);
      SimpleLock first = provider.lock(config("first")).orElseThrow();
      SimpleLock second = provider.lock(config("second")).orElseThrow();
      cluster.close();

      // Each call is retried until its timeout, so they run together.
      var calls =
          Stream.<Runnable>of(
                  () -> provider.lock(config("third")),
                  () -> first.extend(HOUR, Duration.ZERO),
                  second::unlock)
              .map(call -> runAsync(call, task -> new Thread(task).start()))
              .toList();
      for (var call : calls) {
        var error = assertThrows(ExecutionException.class, call::get);
        assertInstanceOf(LockException.class, error.getCause());
      }
    } finally {
      cluster.close();
    }
  }

  private static LockConfiguration config(String name) {
    return new LockConfiguration(Instant.now(), name, HOUR, Duration.ZERO);
  }
}
