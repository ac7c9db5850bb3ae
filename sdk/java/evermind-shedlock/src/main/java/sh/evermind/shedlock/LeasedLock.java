package sh.evermind.shedlock;

import java.time.Duration;
import java.util.Optional;
import net.javacrumbs.shedlock.core.AbstractSimpleLock;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;

/** A grant, from its acquire or last extension to its release or next extension. */
final class LeasedLock extends AbstractSimpleLock {
  /** The cluster's limit for the remaining time of a lease. */
  private static final Duration MAX_LEASE = Duration.ofDays(366);

  /** The shortest lease, because the API counts whole milliseconds. */
  private static final Duration MIN_LEASE = Duration.ofMillis(1);

  /** The most by which a lock opens before the end of {@code lockAtLeastFor}. */
  private static final Duration MAX_MARGIN = Duration.ofSeconds(1);

  private final TaskGrant grant;

  /** The moment before the request, from which {@code lockAtLeastFor} counts. */
  private final long startNanos;

  LeasedLock(TaskGrant grant, LockConfiguration configuration, long startNanos) {
    super(configuration);
    this.startNanos = startNanos;
    this.grant = grant;
  }

  @Override
  protected void doUnlock() {
    grant.release(() -> {
      Duration rest = minHold(lockConfiguration).minusNanos(System.nanoTime() - startNanos);
      return rest.isNegative() ? Duration.ZERO : rest;
    });
  }

  @Override
  protected Optional<SimpleLock> doExtend(LockConfiguration next) {
    long nowNanos = System.nanoTime();
    return grant.extend(lockAtMostFor(next), next.getLockAtLeastFor())
        ? Optional.of(new LeasedLock(grant, next, nowNanos))
        : Optional.empty();
  }

  /**
   * Returns {@code lockAtLeastFor} less a margin. If the task's period is {@code lockAtLeastFor},
   * the scheduler's jitter and the latency of the release would otherwise keep the next tick out.
   */
  static Duration minHold(LockConfiguration configuration) {
    Duration value = configuration.getLockAtLeastFor();
    Duration margin = value.dividedBy(10);
    return value.minus(margin.compareTo(MAX_MARGIN) < 0 ? margin : MAX_MARGIN);
  }

  /** Returns {@code lockAtMostFor}. A shorter lease would let a task overlap, so none is cut. */
  static Duration lockAtMostFor(LockConfiguration configuration) {
    Duration value = configuration.getLockAtMostFor();
    if (value.compareTo(MIN_LEASE) < 0 || value.compareTo(MAX_LEASE) > 0) {
      throw new IllegalArgumentException(
          ("lockAtMostFor of \"%s\" must be between 1 ms and %d days, not %s\n"
                  + "hint: for a longer task, use EvermindLockProvider.renewing")
              .formatted(configuration.getName(), MAX_LEASE.toDays(), value));
    }
    return value;
  }
}
