package sh.evermind.spring;

import java.time.Duration;
import java.util.ConcurrentModificationException;
import java.util.Objects;
import org.springframework.dao.CannotAcquireLockException;
import org.springframework.integration.support.locks.DistributedLock;
import org.springframework.integration.support.locks.ExpirableLockRegistry;
import org.springframework.integration.support.locks.RenewableLockRegistry;
import sh.evermind.HeldLock;
import sh.evermind.LockClient;
import sh.evermind.LockRequest;
import sh.evermind.errors.LockLostException;

/**
 * A Spring Integration registry whose locks are held in an Evermind cluster. It is thread-safe.
 *
 * <p>Locks are exclusive and re-entrant by thread. The time-to-live of a lock is its lease, which
 * the client renews until the last {@code unlock()}, even if the client is closed. It therefore
 * bounds the time for which a failed process keeps the lock, not the duration of the work.
 *
 * <p>The exceptions are the same as in Spring's own registries, with the client's exception as the
 * cause. An acquire throws {@link CannotAcquireLockException} if the cluster refuses it or is
 * unavailable, or if the thread re-enters a lock that it has lost. {@code unlock()} throws {@link
 * ConcurrentModificationException} if the lock was lost. Conditions are not supported.
 *
 * <p>A standby of {@code LockRegistryLeaderInitiator} waits in the lock's queue for up to 10
 * minutes at a time, as the candidate of an election. Its errors are logged as warnings.
 *
 * <p>The registry has no cache: a key uses memory only while a thread holds or awaits its lock.
 */
public final class EvermindLockRegistry
    implements ExpirableLockRegistry<DistributedLock>, RenewableLockRegistry<DistributedLock> {
  private final LockClient client;

  /** Null for the client's default lease. */
  private final Duration ttl;

  /**
   * Creates a registry whose locks have the client's default lease of 30 s.
   *
   * @param client the client for all requests, which the registry never closes
   */
  public EvermindLockRegistry(LockClient client) {
    this.client = Objects.requireNonNull(client, "client");
    this.ttl = null;
  }

  /**
   * Creates a registry with a default time-to-live.
   *
   * @param client the client for all requests, which the registry never closes
   * @param ttl the lease of a lock that is acquired without a time-to-live: 1 ms to 366 days. Above
   *     24 h, the API key needs the permission {@code long_lease}.
   * @throws IllegalArgumentException if {@code ttl} is out of range
   */
  public EvermindLockRegistry(LockClient client, Duration ttl) {
    this.client = Objects.requireNonNull(client, "client");
    this.ttl = ttl;
    // A wrong value should fail the start of the application, not its first lock.
    LockRequest.of("any").withLease(ttl);
  }

  /**
   * Returns the lock of a key, without a request. All results for one key are interchangeable: a
   * thread can lock one and unlock another.
   *
   * @param lockKey a string of 1 to 512 bytes, including the prefix of the client
   * @throws IllegalArgumentException if {@code lockKey} is not a string or not a valid key
   */
  @Override
  public DistributedLock obtain(Object lockKey) {
    String key = key(lockKey);
    LockRequest request = LockRequest.of(key).outlastingClose();
    if (ttl != null) {
      request = request.withLease(ttl);
    }
    return CandidateLock.isForInitiator()
        ? new CandidateLock(client, key, request)
        : new RegistryLock(client, key, request);
  }

  /**
   * Returns the current thread's grant of a lock, which has the fencing token and signals the loss
   * of the lock. Release it only with {@code unlock()}.
   *
   * @param lockKey the key of the lock
   * @return the grant, which may have been lost
   * @throws IllegalMonitorStateException if the current thread has not locked the key
   */
  public HeldLock heldLock(Object lockKey) {
    return client
        .reentrantLock(key(lockKey))
        .heldLock()
        .orElseThrow(() ->
            new IllegalMonitorStateException(
                "the current thread does not hold lock \"" + lockKey + "\""));
  }

  /**
   * Checks that the current thread still holds a lock. Sends no request, because the client renews
   * the lease by itself.
   *
   * @param lockKey the key of the lock
   * @throws IllegalMonitorStateException if the current thread has not locked the key
   * @throws IllegalStateException if the lock was lost
   */
  @Override
  public void renewLock(Object lockKey) {
    try {
      heldLock(lockKey).ensureHeld();
    } catch (LockLostException e) {
      throw new IllegalStateException("failed to renew lock \"" + lockKey + "\"", e);
    }
  }

  /**
   * Checks that the current thread still holds a lock, as {@link #renewLock(Object)} does.
   *
   * @param lockKey the key of the lock
   * @param ttl ignored: the client keeps renewing the lease with which the lock was acquired
   * @throws IllegalMonitorStateException if the current thread has not locked the key
   * @throws IllegalStateException if the lock was lost
   */
  @Override
  public void renewLock(Object lockKey, Duration ttl) {
    renewLock(lockKey);
  }

  /**
   * Does nothing, because the registry keeps no unused locks.
   *
   * @param age ignored
   */
  @Override
  public void expireUnusedOlderThan(long age) {}

  private static String key(Object lockKey) {
    // The toString() of another type may differ between processes, which would then not exclude
    // each other.
    if (!(Objects.requireNonNull(lockKey, "lockKey") instanceof String key)) {
      throw new IllegalArgumentException(
          "lockKey must be a String, not a "
              + lockKey.getClass().getName()
              + "\nhint: convert it to a string that is the same in every process");
    }
    return key;
  }
}
