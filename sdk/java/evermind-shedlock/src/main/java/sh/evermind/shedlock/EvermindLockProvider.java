package sh.evermind.shedlock;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import sh.evermind.Evermind;
import sh.evermind.Grant;
import sh.evermind.LockRequest;
import sh.evermind.errors.EvermindException;
import sh.evermind.errors.LockNotAcquiredException;

/**
 * A ShedLock provider that keeps its locks in an Evermind cluster. It is thread-safe.
 *
 * <p>The name of a lock is its key, after the prefix of the client. {@code lockAtMostFor} is the
 * lease, which is not renewed: a task that runs longer loses its lock, and is not stopped. {@code
 * lockAtLeastFor} counts from the grant or the last extension. Neither depends on a wall clock.
 *
 * <p>{@link SimpleLock#extend} accepts a {@code lockAtMostFor} of up to 23 hours. It never shortens
 * the lease, and returns an empty result if the lock has expired or was force-released. {@link
 * SimpleLock#unlock} logs a warning in these cases. Both throw {@link LockException} if the request
 * fails, and can then be called again.
 */
public final class EvermindLockProvider implements ExtensibleLockProvider {
  private final Evermind client;

  /**
   * Creates a provider.
   *
   * @param client the client for all requests, which the provider never closes
   */
  public EvermindLockProvider(Evermind client) {
    this.client = Objects.requireNonNull(client, "client");
  }

  /**
   * Acquires the lock if it is free. Never waits for another holder.
   *
   * @param configuration the name of the lock and its durations
   * @return the lock, or an empty result if it is held, also by this process
   * @throws IllegalArgumentException if {@code lockAtMostFor} is not between 1 ms and 24 hours, or
   *     the name is not a valid key
   * @throws LockException if the cluster refuses the request or is unavailable for 30 seconds, the
   *     lease expires before the grant arrives, or the thread is interrupted
   */
  @Override
  public Optional<SimpleLock> lock(LockConfiguration configuration) {
    String name = configuration.getName();
    Duration lease = LeasedLock.lockAtMostFor(configuration, LeasedLock.MAX_LEASE);
    try {
      Grant grant = client.acquire(LockRequest.of(name).withLease(lease).withWait(Duration.ZERO));
      Duration remaining = grant.remaining();
      if (remaining.isZero()) {
        throw new LockException(
            "lock \"" + name + "\" expired before its grant arrived\nhint: increase lockAtMostFor");
      }
      return Optional.of(new LeasedLock(client, configuration, grant.uuid(), remaining));
    } catch (LockNotAcquiredException e) {
      return Optional.empty();
    } catch (EvermindException | InterruptedException e) {
      throw LeasedLock.failure("acquire", name, e);
    }
  }
}
