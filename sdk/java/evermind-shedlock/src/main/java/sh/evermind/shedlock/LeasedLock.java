package sh.evermind.shedlock;

import java.time.Duration;
import java.util.Optional;
import net.javacrumbs.shedlock.core.AbstractSimpleLock;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;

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

  private final TaskGrant grant;
  private final Duration lease;
  private final long startNanos = System.nanoTime();

  /** Takes the time for which the client can rely on the grant, from now, as {@code lease}. */
  LeasedLock(TaskGrant grant, LockConfiguration configuration, Duration lease) {
    super(configuration);
    this.grant = grant;
    this.lease = lease;
  }

  @Override
  protected void doUnlock() {
    grant.release(restOf(lockConfiguration.getLockAtLeastFor()));
  }

  @Override
  protected Optional<SimpleLock> doExtend(LockConfiguration next) {
    // ShedLock counts from now, but the cluster adds to the lease. If the lease is long enough
    // already, the smallest extension still confirms that the lock is held.
    Duration missing = lockAtMostFor(next, MAX_EXTENDED_LEASE).minus(restOf(lease));
    return grant.extend(max(missing, MIN_LEASE)).map(left -> new LeasedLock(grant, next, left));
  }

  /** Returns {@code lockAtMostFor}. A shorter lease would let a task overlap, so none is cut. */
  static Duration lockAtMostFor(LockConfiguration configuration, Duration limit) {
    Duration value = configuration.getLockAtMostFor();
    if (value.compareTo(MIN_LEASE) < 0 || value.compareTo(limit) > 0) {
      throw new IllegalArgumentException(
          ("lockAtMostFor of \"%s\" must be between 1 ms and %d h, not %s\n"
                  + "hint: for a longer task, use EvermindLockProvider.renewing")
              .formatted(configuration.getName(), limit.toHours(), value));
    }
    return value;
  }

  /** Returns the rest of a period that began when this object was created, or zero. */
  private Duration restOf(Duration period) {
    return max(period.minusNanos(System.nanoTime() - startNanos), Duration.ZERO);
  }

  private static Duration max(Duration a, Duration b) {
    return a.compareTo(b) > 0 ? a : b;
  }
}
