package sh.evermind.shedlock;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.InvocationHandler;
import java.time.Duration;
import java.util.List;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.Test;
import sh.evermind.Evermind;
import sh.evermind.errors.EvermindException;
import sh.evermind.errors.InvalidRequestException;
import sh.evermind.junit.DevCluster;

/** Locks above 24 h, and clusters that are too old to set a lease. */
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
  void aKeyWithoutThePermissionIsNotMistakenForAHeldLock(DevCluster cluster) throws Exception {
    String ordinaryKey = cluster.builder().createApiKey(cluster.licenceKey());
    try (Evermind ordinary = cluster.builder().apiKey(ordinaryKey).build()) {
      var refused = new EvermindLockProvider(ordinary);
      var error = assertThrows(LockException.class, () -> refused.lock(config(WEEK, ZERO)));
      assertTrue(error.getMessage().contains("`hold`"), error.getMessage());
    }
  }

  @Test
  void anOlderClusterExtendsTheLeaseButNeverShortensIt() throws Exception {
    for (EvermindException refusal :
        List.of(
            new InvalidRequestException("", "invalid_request", 400, null),
            new EvermindException("", "cluster_conflict", 409, null))) {
      InvocationHandler older =
          (proxy, method, arguments) -> {
            if (method.getName().equals("setLease")) {
              throw refusal;
            }
            return method.invoke(client, arguments);
          };
      SimpleLock lock =
          new EvermindLockProvider(intercepted(older)).lock(config(HOUR, ZERO)).orElseThrow();
      for (int hours : List.of(23, 23, 23, 1)) {
        lock = lock.extend(Duration.ofHours(hours), ZERO).orElseThrow();
        assertExpiresInAbout(Duration.ofHours(23));
      }
      lock.unlock();
    }
  }
}
