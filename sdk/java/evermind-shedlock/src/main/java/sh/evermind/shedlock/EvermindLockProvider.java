package sh.evermind.shedlock;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import sh.evermind.Grant;
import sh.evermind.HeldLock;
import sh.evermind.LockClient;
import sh.evermind.LockRequest;
import sh.evermind.Outcome;
import sh.evermind.errors.EvermindException;
import sh.evermind.errors.LockNotAcquiredException;

/**
 * A ShedLock provider that keeps its locks in an Evermind cluster. It is thread-safe.
 *
 * <p>The name of a lock is its key, after the prefix of the client. {@code lockAtMostFor} is the
 * lease. Unless the provider is {@link #renewing}, a task that runs longer loses its lock. No task
 * is stopped, so send {@link #fencingToken} with its writes. {@code lockAtLeastFor} counts from the
 * start of the acquire or the last extension. The lock opens 10 % earlier, at most 1 s, so that a
 * task whose period equals {@code lockAtLeastFor} runs at every tick. Neither duration depends on a
 * wall clock. A duration above 24 hours needs an API key with the permission {@code long_lease}.
 *
 * <p>{@link SimpleLock#extend} sets the remaining lease to its {@code lockAtMostFor}, and returns
 * an empty result if the lock has expired or was force-released. {@link SimpleLock#unlock} logs a
 * warning in these cases. Both throw {@link LockException} if the request fails. The client then
 * repeats a release in the background.
 */
public final class EvermindLockProvider implements ExtensibleLockProvider {
  /** A healthy acquire can take this long, if it is the first of its JVM. */
  private static final Duration TOLERATED_DELAY = Duration.ofSeconds(1);

  private final LockClient client;
  private final boolean isRenewing;

  /**
   * Creates a provider whose locks expire after {@code lockAtMostFor}.
   *
   * @param client the client for all requests, which the provider never closes
   */
  public EvermindLockProvider(LockClient client) {
    this(client, false);
  }

  private EvermindLockProvider(LockClient client, boolean isRenewing) {
    this.client = Objects.requireNonNull(client, "client");
    this.isRenewing = isRenewing;
  }

  /**
   * Creates a provider that renews each lock until its task ends, even if the task hangs or the
   * client is closed. {@code lockAtMostFor} then limits only the time for which a crashed process
   * keeps the lock. {@link SimpleLock#extend} checks the lock and replaces {@code lockAtLeastFor},
   * of which up to 23 hours outlast a crash.
   *
   * @param client the client for all requests, which the provider never closes
   */
  public static EvermindLockProvider renewing(LockClient client) {
    return new EvermindLockProvider(client, true);
  }

  /**
   * Returns the fencing token of the innermost task that runs in this thread. It is higher than the
   * token of every earlier run, and stays the same if the lock is extended or lost.
   *
   * @throws IllegalStateException if the thread runs no task with a lock of such a provider
   */
  public static long fencingToken() {
    return TaskGrant.current().fencingToken();
  }

  /**
   * Returns the lock of the innermost task that runs in this thread, which signals its loss. Do not
   * close it.
   *
   * @throws IllegalStateException if the thread runs no task of a {@link #renewing} provider
   */
  public static HeldLock heldLock() {
    if (TaskGrant.current() instanceof HeldLock lock) {
      return lock;
    }
    throw new IllegalStateException(
        "the lock of this task is not renewed\nhint: use EvermindLockProvider.renewing");
  }

  /**
   * Sets the outcome of the innermost task that runs in this thread, as {@link Grant#recordOutcome}
   * does. ShedLock does not tell a provider how a task has ended. The Spring Boot starter records
   * the outcome of each method with {@code @SchedulerLock}. Outside a task the call has no effect.
   */
  public static void recordOutcome(Outcome outcome) {
    finishWith(CompletableFuture.completedFuture(outcome));
  }

  /**
   * Like {@link #recordOutcome}, for work that may continue after the task has returned. The task's
   * lock is released only when the stage has completed, in the thread that completes it. A stage
   * that completes exceptionally is a failure.
   */
  public static void finishWith(CompletionStage<Outcome> outcome) {
    TaskGrant.innermost().ifPresent(task -> task.finishWith(outcome));
  }

  /**
   * Acquires the lock if it is free. Never waits for another holder.
   *
   * @param configuration the name of the lock and its durations
   * @return the lock, or an empty result if it is held, also by this process
   * @throws IllegalArgumentException if {@code lockAtMostFor} is not between 1 ms and 366 days, or
   *     the name is not a valid key
   * @throws LockException if the lock is frozen, the cluster refuses the request or is unavailable
   *     for the client's timeout, or the thread is interrupted. Also if the grant arrives after its
   *     lease, or after a positive {@code lockAtLeastFor} (at least 1 s): another instance may have
   *     run the tick.
   */
  @Override
  public Optional<SimpleLock> lock(LockConfiguration configuration) {
    String name = configuration.getName();
    Duration lease = LeasedLock.lockAtMostFor(configuration);
    LockRequest request = LockRequest.of(name).withLease(lease).withWait(Duration.ZERO);
    long startNanos = System.nanoTime();
    Grant grant;
    try {
      grant = isRenewing ? client.lock(request.outlastingClose()) : client.acquire(request);
    } catch (LockNotAcquiredException e) {
      // ShedLock takes an empty result to mean that another instance runs the task.
      if (e.freeze().isPresent()) {
        throw TaskGrant.failure("acquire", name, e);
      }
      return Optional.empty();
    } catch (EvermindException | InterruptedException e) {
      throw TaskGrant.failure("acquire", name, e);
    }
    if (!isRenewing && grant.remaining().isZero()) {
      throw new LockException(
          "lock \"%s\" expired before its grant arrived\nhint: increase lockAtMostFor from %d ms"
              .formatted(name, lease.toMillis()));
    }
    var task = new TaskGrant(client, grant);
    Duration delay = Duration.ofNanos(System.nanoTime() - startNanos);
    if (isLate(delay, LeasedLock.minHold(configuration))) {
      task.release(() -> Duration.ZERO);
      throw new LockException(
          ("lock \"%s\" was granted after %d ms, so another instance may have run this tick\n"
                  + "hint: set lockAtLeastFor above the client's timeout")
              .formatted(name, delay.toMillis()));
    }
    return Optional.of(new LeasedLock(task, configuration, startNanos));
  }

  private static boolean isLate(Duration delay, Duration minHold) {
    return !minHold.isZero()
        && delay.compareTo(minHold) > 0
        && delay.compareTo(TOLERATED_DELAY) > 0;
  }
}
