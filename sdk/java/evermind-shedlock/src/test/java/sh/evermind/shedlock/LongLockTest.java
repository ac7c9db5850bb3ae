package sh.evermind.shedlock;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.Test;
import sh.evermind.Evermind;
import sh.evermind.junit.DevCluster;

/** Locks above 24 h. */
class LongLockTest extends ProviderFixture {
  private static final Duration WEEK = Duration.parse("P7D");

  @Test
  void aWeeklyJobKeepsItsLockForDays() throws Exception {
    SimpleLock lock = provider.lock(config(WEEK, Duration.ofDays(3))).orElseThrow();
    assertExpiresInAbout(WEEK);
    lock.unlock();
    assertExpiresInAbout(Duration.ofDays(3));
  }

  @Test
  void aRefusedLockAtLeastForFailsTheUnlock(DevCluster cluster) throws Exception {
    String ordinaryKey = cluster.builder().createApiKey(cluster.licenceKey());
    try (Evermind ordinary = cluster.builder().apiKey(ordinaryKey).build()) {
      SimpleLock lock =
          EvermindLockProvider.renewing(ordinary).lock(config(HOUR, ZERO)).orElseThrow();
      var error = assertThrows(LockException.class, lock.extend(WEEK, WEEK).orElseThrow()::unlock);
      assertTrue(error.getMessage().contains("`long_lease`"), error.getMessage());
    }
  }

  @Test
  void aKeyWithoutThePermissionIsNotMistakenForAHeldLock(DevCluster cluster) throws Exception {
    String ordinaryKey = cluster.builder().createApiKey(cluster.licenceKey());
    try (Evermind ordinary = cluster.builder().apiKey(ordinaryKey).build()) {
      var refused = new EvermindLockProvider(ordinary);
      var error = assertThrows(LockException.class, () -> refused.lock(config(WEEK, ZERO)));
      assertTrue(error.getMessage().contains("`long_lease`"), error.getMessage());
    }
  }
}
