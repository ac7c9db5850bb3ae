package sh.evermind.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.lang.ref.WeakReference;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.ConcurrentModificationException;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.springframework.dao.CannotAcquireLockException;
import org.springframework.integration.support.locks.DistributedLock;
import org.springframework.integration.util.CheckedRunnable;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.errors.AuthenticationException;
import sh.evermind.errors.LockLostException;
import sh.evermind.junit.DevCluster;

/** The contracts of Spring's registry interfaces, and their own {@code executeLocked}. */
class LockRegistryTest extends RegistryFixture {
  @Test
  void executeLockedExcludesThreadsAndProcesses() throws Exception {
    var counter = new AtomicInteger();
    CheckedRunnable<InterruptedException> increment =
        () -> {
          int value = counter.get();
          assertFalse(isFree());
          counter.set(value + 1);
        };
    var workers = new ArrayList<Callable<Void>>();
    for (var locks : List.of(registry, registry, rival, rival)) {
      workers.add(() -> {
        for (int i = 0; i < 10; i++) {
          locks.executeLocked(key, increment);
        }
        return null;
      });
    }
    for (var result : threads.invokeAll(workers)) {
      result.get();
    }
    assertEquals(40, counter.get());
  }

  @Test
  void executeLockedIsReentrant() throws Exception {
    registry.executeLocked(
        key,
        () -> {
          long token = registry.executeLocked(key, () -> registry.heldLock(key).fencingToken());
          assertEquals(token, client.get(key).orElseThrow().fencingToken());
        });
    assertTrue(isFree());
  }

  @Test
  void executeLockedTimesOut() {
    rival.obtain(key).lock();
    for (Duration wait : List.of(Duration.ZERO, Duration.ofMillis(50))) {
      assertThrows(TimeoutException.class, () -> registry.executeLocked(key, wait, () -> 1));
    }
    assertFalse(registry.obtain(key).tryLock());
    rival.obtain(key).unlock();
  }

  @Test
  void executeLockedUnlocksAfterAnInterruptedTaskFails() throws Exception {
    var failure = new IOException();
    CheckedRunnable<IOException> task =
        () -> {
          Thread.currentThread().interrupt();
          throw failure;
        };
    assertSame(failure, assertThrows(IOException.class, () -> registry.executeLocked(key, task)));
    assertTrue(Thread.interrupted());
    assertTrue(isFree());
  }

  @Test
  void anInterruptEndsTheWaitOfExecuteLocked() throws Exception {
    rival.obtain(key).lock();
    var waiter =
        threads.submit(() ->
            assertThrows(InterruptedException.class, () -> registry.executeLocked(key, () -> 1)));
    await(() -> client.get(key).orElseThrow().waiting() == 1);
    threads.shutdownNow();
    waiter.get();
    rival.obtain(key).unlock();
  }

  @Test
  void theTimeToLiveIsTheLease() throws Exception {
    DistributedLock lock = registry.obtain(key);
    lock.lock(Duration.ofHours(2));
    assertLeaseAndUnlock(2);
    assertTrue(lock.tryLock(ChronoUnit.FOREVER.getDuration(), Duration.ofHours(3)));
    assertLeaseAndUnlock(3);
    lock.lock();
    assertLeaseAndUnlock(1);
  }

  @Test
  void theDefaultLeaseIs30Seconds() {
    var defaults = new EvermindLockRegistry(client);
    defaults.obtain(key).lock();
    defaults.renewLock(key);
    long seconds = defaults.heldLock(key).remaining().toSeconds();
    assertTrue(10 < seconds && seconds < 30, seconds + " s");
    defaults.obtain(key).unlock();
  }

  @Test
  void onlyTheHolderUnlocksOrRenews() throws Exception {
    DistributedLock lock = registry.obtain(key);
    lock.lock();
    threads
        .submit(() -> {
          assertThrows(IllegalMonitorStateException.class, lock::unlock);
          assertThrows(IllegalMonitorStateException.class, () -> registry.renewLock(key));
        })
        .get();
    registry.expireUnusedOlderThan(0);
    registry.renewLock(key);
    lock.unlock();
    assertTrue(isFree());
  }

  @Test
  void aLostLockIsReportedAndCanBeAcquiredAgain() throws Exception {
    DistributedLock lock = registry.obtain(key);
    lock.lock(SHORT);
    HeldLock held = registry.heldLock(key);
    client.release(key, held.uuid());
    await(() -> !held.isHeld());

    assertThrows(IllegalStateException.class, () -> registry.renewLock(key, HOUR));
    assertThrows(CannotAcquireLockException.class, lock::tryLock);
    var error = assertThrows(ConcurrentModificationException.class, lock::unlock);
    assertInstanceOf(LockLostException.class, error.getCause());

    assertTrue(lock.tryLock());
    assertTrue(registry.heldLock(key).fencingToken() > held.fencingToken());
    lock.unlock();
  }

  @Test
  void aRefusedRequestIsNotMistakenForAHeldLock(DevCluster cluster) {
    try (Evermind unauthenticated = cluster.builder().apiKey("evk_unknown").build()) {
      DistributedLock lock = new EvermindLockRegistry(unauthenticated).obtain(key);
      for (Executable acquire :
          List.<Executable>of(
              lock::lock, lock::lockInterruptibly, lock::tryLock, () -> lock.tryLock(HOUR, HOUR))) {
        var error = assertThrows(CannotAcquireLockException.class, acquire);
        assertInstanceOf(AuthenticationException.class, error.getCause());
      }
    }
  }

  @Test
  void wrongArgumentsFailAtOnce() {
    for (Executable call :
        List.<Executable>of(
            () -> new EvermindLockRegistry(client, Duration.ZERO),
            () -> registry.obtain(new Object()),
            () -> registry.obtain(""),
            () -> registry.obtain(key).lock(Duration.ofDays(367)))) {
      assertThrows(IllegalArgumentException.class, call);
    }
  }

  @Test
  void nothingIsKeptOfAnUnlockedKey() throws Exception {
    var unused = new WeakReference<>(lockAndUnlock(key + "-once"));
    await(() -> {
      System.gc();
      return unused.get() == null;
    });
  }

  private String lockAndUnlock(String lockKey) throws InterruptedException {
    return registry.executeLocked(lockKey, () -> lockKey);
  }

  private void assertLeaseAndUnlock(int hours) throws InterruptedException {
    assertEquals(hours, client.get(key).orElseThrow().expiresIn().plusMinutes(5).toHours());
    registry.obtain(key).unlock();
    assertTrue(isFree());
  }
}
