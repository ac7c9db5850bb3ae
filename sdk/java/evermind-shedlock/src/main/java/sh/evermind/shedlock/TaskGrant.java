package sh.evermind.shedlock;

import java.lang.System.Logger.Level;
import java.lang.ref.Reference;
import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.function.Supplier;
import net.javacrumbs.shedlock.support.LockException;
import sh.evermind.Grant;
import sh.evermind.HeldLock;
import sh.evermind.LockClient;
import sh.evermind.Outcome;
import sh.evermind.errors.EvermindException;
import sh.evermind.errors.LockLostException;
import sh.evermind.errors.LockNotFoundException;
import sh.evermind.errors.NotOwnerException;

/** The grant of one run of a task. It is the current grant of its thread until it is released. */
final class TaskGrant {
  private static final System.Logger LOG =
      System.getLogger("sh.evermind.shedlock.EvermindLockProvider");

  /**
   * The innermost grant is first. A lookup by name would give a run that has outlasted its lease
   * the token of the next run. The references are weak, because a caller may never unlock.
   */
  private static final ThreadLocal<Deque<Reference<TaskGrant>>> OF_THREAD =
      ThreadLocal.withInitial(ArrayDeque::new);

  /** An extension overshoots by the margin for clock drift, and must not make a long lock. */
  private static final Duration COVERED_MAX = Duration.ofHours(23);

  private final LockClient client;
  private final Grant grant;
  private final Reference<TaskGrant> registration;

  /** Completes when the work has ended, and its outcome is recorded. */
  private volatile CompletableFuture<?> work = CompletableFuture.completedFuture(null);

  TaskGrant(LockClient client, Grant grant) {
    this.client = client;
    this.grant = grant;
    registration = new WeakReference<>(this);
    OF_THREAD.get().removeIf(reference -> reference.refersTo(null));
    OF_THREAD.get().push(registration);
  }

  static Optional<TaskGrant> innermost() {
    return OF_THREAD.get().stream().map(Reference::get).filter(Objects::nonNull).findFirst();
  }

  static Grant current() {
    String message =
        "this thread runs no locked task\nhint: call this in the method that has @SchedulerLock";
    return innermost().orElseThrow(() -> new IllegalStateException(message)).grant;
  }

  /** Records the outcome when the stage completes, and delays the release until then. */
  void finishWith(CompletionStage<Outcome> outcome) {
    var recorded = outcome.exceptionally(TaskGrant::failureOf).thenAccept(grant::recordOutcome);
    work = CompletableFuture.allOf(work, recorded.toCompletableFuture());
  }

  private static Outcome failureOf(Throwable error) {
    boolean isWrapper = error instanceof CompletionException && error.getCause() != null;
    return Outcome.failure(isWrapper ? error.getCause() : error);
  }

  /** Applies the new durations of the task to its lease. Returns false if the lock was lost. */
  boolean extend(Duration lease, Duration minHold) {
    try {
      if (grant instanceof HeldLock lock) {
        // The client renews this lease, so it only has to cover the minimum hold after a crash.
        if (lock.isHeld() && minHold.compareTo(lock.remaining()) > 0) {
          cover(minHold.compareTo(COVERED_MAX) < 0 ? minHold : COVERED_MAX);
        }
        return lock.isHeld();
      }
      client.setLease(grant.key(), grant.uuid(), lease);
      return true;
    } catch (NotOwnerException | LockNotFoundException | LockLostException e) {
      return false;
    } catch (EvermindException | InterruptedException e) {
      throw failure("extend", grant.key(), e);
    }
  }

  private void cover(Duration minHold) throws InterruptedException {
    // The client's deadline does not show earlier extensions, which would otherwise add up. The
    // shortest extension reports the remaining lease.
    Duration left = client.extend(grant.key(), grant.uuid(), Duration.ofMillis(1));
    if (minHold.compareTo(left) > 0) {
      client.extend(grant.key(), grant.uuid(), minHold.minus(left));
    }
  }

  /** Releases the grant once the work has ended, with the delay that {@code after} then returns. */
  void release(Supplier<Duration> after) {
    registration.clear();
    if (work.isDone()) {
      releaseNow(after.get());
      return;
    }
    work.whenComplete((_, _) -> {
      try {
        releaseNow(after.get());
      } catch (LockException e) {
        LOG.log(Level.WARNING, e.getMessage(), e);
      }
    });
  }

  /** Releases the grant from any thread, even if it was interrupted, as at shutdown. */
  private void releaseNow(Duration after) {
    try {
      if (!client.release(grant, after)) {
        throw new LockException("the release of lock \"" + grant.key() + "\" is not confirmed yet");
      }
    } catch (NotOwnerException | LockNotFoundException | LockLostException e) {
      // ShedLock unlocks in a finally block, where an exception would replace the task's outcome.
      // The client logs the loss of a lock that it renews.
      if (!(grant instanceof HeldLock)) {
        LOG.log(
            Level.WARNING,
            "lock \"{0}\" was lost before its task ended, so the task may have run twice: {1}\n"
                + "hint: increase lockAtMostFor, or use EvermindLockProvider.renewing",
            grant.key(),
            e.getMessage());
      }
    } catch (EvermindException e) {
      throw failure("release", grant.key(), e);
    }
  }

  /** Returns ShedLock's exception for a failed request, and restores the interrupt status. */
  static LockException failure(String operation, String name, Exception cause) {
    if (cause instanceof InterruptedException) {
      Thread.currentThread().interrupt();
    }
    return new LockException("failed to " + operation + " lock \"" + name + "\": " + cause, cause);
  }
}
