package sh.evermind.shedlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.InvocationHandler;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.Test;
import sh.evermind.Evermind;
import sh.evermind.errors.AuthenticationException;
import sh.evermind.junit.DevCluster;

/** The contract of {@code LockProvider} and {@code SimpleLock}. ShedLock publishes no suite. */
class LockProviderTest extends ProviderFixture {
  @Test
  void excludesOthersUntilUnlocked() throws Exception {
    SimpleLock lock = lock(HOUR, ZERO);
    assertExpiresInAbout(HOUR);
    assertTrue(provider.lock(config(HOUR, ZERO)).isEmpty());
    provider.lock(new LockConfiguration(Instant.now(), name + "-2", HOUR, ZERO)).orElseThrow();
    lock.unlock();
    lock(HOUR, ZERO).unlock();
    assertThrows(IllegalStateException.class, lock::unlock);
  }

  @Test
  void doesNotWaitForAnotherHolder() throws Exception {
    lock(HOUR, ZERO);
    var attempt = CompletableFuture.supplyAsync(() -> provider.lock(config(HOUR, ZERO)));
    await(() -> {
      assertEquals(0, client.get(name).orElseThrow().waiting());
      return attempt.isDone();
    });
    assertTrue(attempt.get().isEmpty());
  }

  @Test
  void anExpiredLockDoesNotAffectTheNextHolder() throws Exception {
    SimpleLock first = expiredLock();
    SimpleLock second = expiredLock();
    lock(HOUR, ZERO);
    first.unlock();
    assertTrue(second.extend(HOUR.multipliedBy(2), ZERO).isEmpty());
    assertExpiresInAbout(HOUR);
  }

  @Test
  void anExpiredLockIsNotAcquiredAgainByAnExtension() throws Exception {
    SimpleLock first = expiredLock();
    SimpleLock second = expiredLock();
    first.unlock();
    assertTrue(second.extend(HOUR, ZERO).isEmpty());
    assertTrue(isFree());
  }

  @Test
  void aGrantThatArrivesAfterItsLeaseIsNotUsed() throws Exception {
    InvocationHandler delay =
        (proxy, method, arguments) -> {
          Object grant = method.invoke(client, arguments);
          await(this::isFree);
          return grant;
        };
    var late = new EvermindLockProvider(intercepted(delay));
    assertNull(assertThrows(LockException.class, () -> late.lock(config(SHORT, ZERO))).getCause());
  }

  @Test
  void aForceReleasedLockIsLost(DevCluster cluster) throws Exception {
    SimpleLock extended = lock(HOUR, ZERO);
    forceRelease(cluster);
    assertTrue(extended.extend(Duration.ofMinutes(1), ZERO).isEmpty());
    SimpleLock unlocked = lock(HOUR, HOUR);
    forceRelease(cluster);
    unlocked.unlock();
    assertTrue(isFree());
  }

  @Test
  void lockAtLeastForDoesNotCountFromTheUnlock() throws Exception {
    SimpleLock lock = lock(HOUR.multipliedBy(2), HOUR);
    long start = System.nanoTime();
    await(() -> System.nanoTime() - start > Duration.ofMillis(500).toNanos());
    lock.unlock();
    assertExpiresInAbout(HOUR);
    assertTrue(expiresIn().compareTo(HOUR.minusMillis(500)) <= 0);
    assertTrue(provider.lock(config(HOUR, ZERO)).isEmpty());
  }

  @Test
  void theLockIsFreeWhenATickComesAfterExactlyLockAtLeastFor() throws Exception {
    var delays = new ArrayList<Duration>();
    InvocationHandler recording =
        (proxy, method, arguments) -> {
          if (method.getName().equals("release")) {
            delays.add((Duration) arguments[1]);
          } else {
            Thread.sleep(500);
          }
          return method.invoke(client, arguments);
        };
    new EvermindLockProvider(intercepted(recording))
        .lock(config(HOUR, HOUR))
        .orElseThrow()
        .unlock();
    // The time of the acquire counts, and 1 s is left for the release and the scheduler's jitter.
    assertTrue(delays.getFirst().compareTo(HOUR.minusMillis(1_500)) <= 0, delays.toString());
    assertExpiresInAbout(HOUR);
  }

  @Test
  void aTaskThatOutlastsLockAtLeastForUnlocksAtOnce() throws Exception {
    // An acquire with such a short lockAtLeastFor would refuse a grant that takes 1 s.
    SimpleLock lock = lock(HOUR, ZERO).extend(HOUR, SHORT).orElseThrow();
    long start = System.nanoTime();
    await(() -> System.nanoTime() - start > SHORT.toNanos());
    lock.unlock();
    assertTrue(isFree());
  }

  @Test
  void theWallClockOfTheCallerHasNoEffect() throws Exception {
    Instant yesterday = Instant.now().minus(Duration.ofDays(1));
    var config = new LockConfiguration(yesterday, name, HOUR.multipliedBy(2), HOUR);
    provider.lock(config).orElseThrow().unlock();
    assertExpiresInAbout(HOUR);
  }

  @Test
  void anExtensionCountsFromNow() throws Exception {
    SimpleLock lock = lock(HOUR, ZERO);
    for (int hours : List.of(2, 2, 2, 1)) {
      SimpleLock previous = lock;
      lock = lock.extend(Duration.ofHours(hours), ZERO).orElseThrow();
      assertExpiresInAbout(Duration.ofHours(hours));
      assertThrows(IllegalStateException.class, previous::unlock);
    }
    lock.unlock();
    assertTrue(isFree());
  }

  @Test
  void anExtensionReplacesLockAtLeastFor() throws Exception {
    lock(HOUR, ZERO).extend(Duration.ofHours(3), Duration.ofHours(2)).orElseThrow().unlock();
    assertExpiresInAbout(Duration.ofHours(2));
  }

  @Test
  void durationsBeyondTheLimitsOfTheClusterAreRefused() throws Exception {
    Duration longest = Duration.ofDays(366);
    for (Duration wrong : List.of(ZERO, longest.plusMillis(1))) {
      var error = assertThrows(IllegalArgumentException.class, () -> lock(wrong, ZERO));
      assertTrue(error.getMessage().startsWith("lockAtMostFor"), error.getMessage());
    }
    SimpleLock lock = lock(longest, ZERO);
    assertThrows(IllegalArgumentException.class, () -> lock.extend(longest.plusMillis(1), ZERO));
    lock.unlock();

    lock(longest, ZERO).extend(longest, ZERO).orElseThrow().extend(longest, ZERO).orElseThrow();
    assertExpiresInAbout(longest);
  }

  @Test
  void anInterruptedThreadUnlocksButDoesNotLock() throws Exception {
    SimpleLock lock = lock(HOUR, ZERO);
    Thread.currentThread().interrupt();
    lock.unlock();
    assertThrows(LockException.class, () -> lock(HOUR, ZERO));
    assertTrue(Thread.interrupted());
    assertTrue(isFree());
  }

  @Test
  void aRefusedRequestIsNotMistakenForAHeldLock(DevCluster cluster) {
    try (Evermind unauthenticated = cluster.builder().apiKey("evk_unknown").build()) {
      var refused = new EvermindLockProvider(unauthenticated);
      var error = assertThrows(LockException.class, () -> refused.lock(config(HOUR, ZERO)));
      assertInstanceOf(AuthenticationException.class, error.getCause());
    }
  }

  @Test
  void aFailedRequestIsNotMistakenForALostLock() {
    SimpleLock lock = lock(HOUR, ZERO);
    client.close();
    assertThrows(LockException.class, () -> lock.extend(HOUR, ZERO));
    assertThrows(LockException.class, lock::unlock);
  }

  @Test
  void thePrefixOfTheClientIsAppliedOnce(DevCluster cluster) throws Exception {
    try (Evermind prefixed = cluster.builder().prefix("jobs/").build()) {
      SimpleLock lock = new EvermindLockProvider(prefixed).lock(config(HOUR, ZERO)).orElseThrow();
      assertTrue(client.get("jobs/" + name).isPresent());
      lock.extend(HOUR, ZERO).orElseThrow().unlock();
      assertFalse(client.get("jobs/" + name).isPresent());
    }
  }

  private SimpleLock lock(Duration atMost, Duration atLeast) {
    return provider.lock(config(atMost, atLeast)).orElseThrow();
  }

  /** Returns a lock whose lease has expired. */
  private SimpleLock expiredLock() throws Exception {
    // A slow machine needs a longer lease, to get the grant in time.
    for (Duration lease = SHORT; ; lease = lease.multipliedBy(2)) {
      try {
        return lock(lease, ZERO);
      } catch (LockException e) {
        assertNull(e.getCause());
      } finally {
        await(this::isFree);
      }
    }
  }
}
