package sh.evermind.shedlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.Collections;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledFuture;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockAssert;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.core.LockingTaskExecutor.Task;
import net.javacrumbs.shedlock.core.LockingTaskExecutor.TaskWithResult;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.KeepAliveLockProvider;
import org.junit.jupiter.api.Test;
import sh.evermind.junit.DevCluster;

/** ShedLock's own executor, extender and keep-alive provider on top of Evermind. */
class ExecutorTest extends ProviderFixture {
  @Test
  void competingTasksNeverOverlap() throws Exception {
    var running = new AtomicInteger();
    Task task =
        () -> {
          assertEquals(1, running.incrementAndGet());
          LockAssert.assertLocked();
          assertFalse(isFree());
          running.decrementAndGet();
        };
    Callable<Void> worker =
        () -> {
          for (int runs = 0; runs < 5; runs++) {
            await(() -> execute(config(HOUR, ZERO), task));
          }
          return null;
        };
    var threads = Executors.newFixedThreadPool(4);
    try {
      for (var result : threads.invokeAll(Collections.nCopies(4, worker))) {
        result.get();
      }
    } finally {
      threads.shutdownNow();
    }
    assertTrue(isFree());
  }

  @Test
  void aShortTaskRunsOnceWithinLockAtLeastFor() {
    assertTrue(execute(config(HOUR, HOUR), () -> {}));
    assertFalse(execute(config(HOUR, HOUR), () -> {}));
  }

  @Test
  void aFailedTaskUnlocks() throws Exception {
    var failure = new ArithmeticException();
    Runnable task =
        () -> {
          throw failure;
        };
    var executor = new DefaultLockingTaskExecutor(provider);
    assertSame(
        failure,
        assertThrows(Exception.class, () -> executor.executeWithLock(task, config(HOUR, ZERO))));
    assertTrue(isFree());
  }

  @Test
  void aTaskThatLosesItsLockStillEndsNormally(DevCluster cluster) {
    assertTrue(execute(config(HOUR, ZERO), () -> forceRelease(cluster)));
  }

  @Test
  void aTaskExtendsItsLock() throws Exception {
    Task task =
        () -> {
          LockExtender.extendActiveLock(Duration.ofHours(3), HOUR);
          assertExpiresInAbout(Duration.ofHours(3));
        };
    assertTrue(execute(config(HOUR, ZERO), task));
    assertExpiresInAbout(HOUR);
  }

  @Test
  void theKeepAliveProviderExtendsTheLease() throws Exception {
    // ShedLock's shortest period is 15 s.
    var fastScheduler =
        new ScheduledThreadPoolExecutor(1) {
          @Override
          public ScheduledFuture<?> scheduleAtFixedRate(
              Runnable task, long delay, long period, TimeUnit unit) {
            return super.scheduleWithFixedDelay(task, 200, 200, TimeUnit.MILLISECONDS);
          }
        };
    try {
      Duration lease = Duration.ofMinutes(1);
      var keepAlive = new KeepAliveLockProvider(provider, fastScheduler);
      SimpleLock lock = keepAlive.lock(config(lease, ZERO)).orElseThrow();
      long start = System.nanoTime();
      await(() -> {
        long elapsedNanos = System.nanoTime() - start;
        return expiresIn().plusNanos(elapsedNanos).compareTo(lease.plusMillis(1500)) > 0;
      });
      lock.unlock();
      assertTrue(isFree());
    } finally {
      fastScheduler.shutdownNow();
    }
  }

  /** Returns whether the task ran. */
  private boolean execute(LockConfiguration config, Task task) {
    TaskWithResult<Boolean> withResult =
        () -> {
          task.call();
          return true;
        };
    try {
      return new DefaultLockingTaskExecutor(provider)
          .executeWithLock(withResult, config)
          .wasExecuted();
    } catch (Throwable e) {
      throw new AssertionError(e);
    }
  }
}
