package sh.evermind.shedlock;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Optional;
import net.javacrumbs.shedlock.core.AbstractSimpleLock;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import sh.evermind.Evermind;
import sh.evermind.errors.EvermindException;
import sh.evermind.errors.LockLostException;
import sh.evermind.errors.LockNotFoundException;
import sh.evermind.errors.NotOwnerException;

/** A grant, from its acquire or last extension to its release or next extension. */
final class LeasedLock extends AbstractSimpleLock {
  /** The cluster's limit for the remaining time of a lease. */
  static final Duration MAX_LEASE = Duration.ofHours(24);

  /**
   * An extension overshoots, because the client underestimates the remaining lease: by its 1 %
   * margin for clock drift, and by any time without a leader. The sum must stay within the limit.
   */
  private static final Duration MAX_EXTENDED_LEASE = Duration.ofHours(23);

  private static final Duration MIN_LEASE = Duration.ofMillis(1);
  private static final System.Logger LOG = System.getLogger(EvermindLockProvider.class.getName());

  private final Evermind client;
  private final String uuid;
  private final Duration lease;
  private final long startNanos = System.nanoTime();

  /** Takes the time for which the client can rely on the grant, from now, as {@code lease}. */
  LeasedLock(Evermind client, LockConfiguration configuration, String uuid, Duration lease) {
    super(configuration);
    this.client = client;
    this.uuid = uuid;
    this.lease = lease;
  }

  @Override
  protected void doUnlock() {
    String name = lockConfiguration.getName();
    // A task that was interrupted, as at shutdown, must not keep its lock for the whole lease.
    boolean wasInterrupted = Thread.interrupted();
    try {
      client.release(name, uuid, restOf(lockConfiguration.getLockAtLeastFor()));
    } catch (NotOwnerException | LockNotFoundException | LockLostException e) {
      // ShedLock unlocks in a finally block, where an exception would replace the task's outcome.
      LOG.log(
          Level.WARNING,
          "lock \"{0}\" was lost before its task ended, so the task may have run twice: {1}\n"
              + "hint: set lockAtMostFor well above the longest run",
          name,
          e.getMessage());
    } catch (EvermindException | InterruptedException e) {
      throw failure("release", name, e);
    } finally {
      if (wasInterrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  @Override
  protected Optional<SimpleLock> doExtend(LockConfiguration next) {
    // ShedLock counts from now, but the cluster adds to the lease. If the lease is long enough
    // already, the smallest extension still confirms that the lock is held.
    Duration missing = lockAtMostFor(next, MAX_EXTENDED_LEASE).minus(restOf(lease));
    try {
      Duration extended = client.extend(next.getName(), uuid, max(missing, MIN_LEASE));
      return Optional.of(new LeasedLock(client, next, uuid, extended));
    } catch (NotOwnerException | LockNotFoundException | LockLostException e) {
      return Optional.empty();
    } catch (EvermindException | InterruptedException e) {
      throw failure("extend", next.getName(), e);
    }
  }

  /** Returns {@code lockAtMostFor}. A shorter lease would let a task overlap, so none is cut. */
  static Duration lockAtMostFor(LockConfiguration configuration, Duration limit) {
    Duration value = configuration.getLockAtMostFor();
    if (value.compareTo(MIN_LEASE) < 0 || value.compareTo(limit) > 0) {
      throw new IllegalArgumentException(
          ("lockAtMostFor of \"%s\" must be between 1 ms and %d h, not %s\n"
                  + "hint: for a longer task, use a short lockAtMostFor with KeepAliveLockProvider")
              .formatted(configuration.getName(), limit.toHours(), value));
    }
    return value;
  }

  /** Returns ShedLock's exception for a failed request, and restores the interrupt status. */
  static LockException failure(String operation, String name, Exception cause) {
    if (cause instanceof InterruptedException) {
      Thread.currentThread().interrupt();
    }
    return new LockException("failed to " + operation + " lock \"" + name + "\"", cause);
  }

  /** Returns the rest of a period that began when this object was created, or zero. */
  private Duration restOf(Duration period) {
    return max(period.minusNanos(System.nanoTime() - startNanos), Duration.ZERO);
  }

  private static Duration max(Duration a, Duration b) {
    return a.compareTo(b) > 0 ? a : b;
  }
}
