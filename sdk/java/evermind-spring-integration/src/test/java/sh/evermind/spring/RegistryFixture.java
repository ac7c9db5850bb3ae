package sh.evermind.spring;

import java.time.Duration;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import sh.evermind.Evermind;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;

/** The registries of two processes, and a key that no other test uses. */
@ExtendWith(EvermindExtension.class)
@Timeout(120)
abstract class RegistryFixture {
  /** A lease that no test outlasts, so a lock that becomes free was released. */
  static final Duration HOUR = Duration.ofHours(1);

  /** A lease whose first renewal, after a third of it, comes soon. */
  static final Duration SHORT = Duration.ofSeconds(4);

  final String key = UUID.randomUUID().toString();
  final ExecutorService threads = Executors.newCachedThreadPool();
  Evermind client;
  EvermindLockRegistry registry;
  EvermindLockRegistry rival;
  private Evermind rivalClient;

  @BeforeEach
  void createRegistries(Evermind evermind, DevCluster cluster) {
    client = evermind;
    registry = new EvermindLockRegistry(client, HOUR);
    rivalClient = cluster.builder().build();
    rival = new EvermindLockRegistry(rivalClient, HOUR);
  }

  @AfterEach
  void closeRival() {
    threads.shutdownNow();
    rivalClient.close();
  }

  boolean isFree() throws InterruptedException {
    return client.get(key).isEmpty();
  }

  /** Polls until the condition is true, or the timeout of the test interrupts it. */
  static void await(Callable<Boolean> condition) throws Exception {
    while (!condition.call()) {
      Thread.sleep(50);
    }
  }
}
