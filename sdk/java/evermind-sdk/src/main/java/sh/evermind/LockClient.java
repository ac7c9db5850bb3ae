package sh.evermind;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import sh.evermind.errors.InvalidRequestException;
import sh.evermind.errors.LockLostException;
import sh.evermind.errors.LockNotAcquiredException;
import sh.evermind.errors.LockNotFoundException;
import sh.evermind.errors.NotOwnerException;
import sh.evermind.errors.OutcomeUnknownException;
import sh.evermind.events.LeaderObserver;
import sh.evermind.events.LockWatcher;
import sh.evermind.events.WatchRequest;

/**
 * The calls of {@link Evermind}, as an interface for mocks and decorators. Later releases may add
 * methods.
 */
public interface LockClient extends LockSource, AutoCloseable {
  /** Like {@link #openSession(Duration)}, with a time-to-live of 30 s. */
  default Session openSession() throws InterruptedException {
    return openSession(Duration.ofSeconds(30));
  }

  /**
   * Opens a session, which the client keeps alive until it is closed.
   *
   * @param ttl the time for which the locks of a crashed client stay held: 1 s to 24 h
   */
  Session openSession(Duration ttl) throws InterruptedException;

  /**
   * Waits until this candidate leads an election, through outages of any length. The term lasts
   * until the lock is lost or closed. An interrupt withdraws the candidate.
   *
   * @param request its key names the election, its owner is the value that observers see, and its
   *     wait is ignored. Its metadata gets the member {@code "election": true}, unless it has that
   *     name already, so that a standby raises no alert.
   * @throws LockNotAcquiredException if an operator evicted the candidate
   */
  HeldLock campaign(LockRequest request) throws InterruptedException;

  /** Starts observing an election. It waits for the cluster through outages of any length. */
  LeaderObserver observeLeader(String key) throws InterruptedException;

  /**
   * Starts watching locks. No change after the return is missed without a {@code lagged} event. It
   * waits for the cluster through outages of any length.
   */
  LockWatcher watch(WatchRequest request) throws InterruptedException;

  /**
   * Acquires a lock for one lease, which is not renewed. Prefer {@link #lock(LockRequest)}. Check
   * {@link Grant#remaining}: after a slow response it may already be zero.
   *
   * <p>After an interrupt or a failure the client releases a possible grant in the background,
   * unless the request has a uuid, which may have held the lock before.
   *
   * @throws LockNotAcquiredException if the lock is held or frozen after the wait (default: 5 s)
   */
  Grant acquire(LockRequest request) throws InterruptedException;

  /** Like {@link #acquire}, with a future as from {@link #lockAsync}. */
  CompletableFuture<Grant> acquireAsync(LockRequest request);

  /**
   * Adds time to the lease of a grant. The remaining lease has the bounds of {@link
   * LockRequest#withLease}.
   *
   * @param key any key of the grant, without the client's prefix
   * @return the time for which the lease is now certain to last: less than 24 h
   * @throws LockNotFoundException if the lock is free
   * @throws NotOwnerException if the uuid does not hold the lock
   * @throws LockLostException if the grant was force-released, or ended during the call
   * @throws OutcomeUnknownException if the lease may or may not have been extended
   */
  Duration extend(String key, String uuid, Duration by) throws InterruptedException;

  /** Like {@link #extend}, without blocking. */
  CompletableFuture<Duration> extendAsync(String key, String uuid, Duration by);

  /**
   * Sets the remaining lease of a grant, shorter or longer. It fails like {@link #extend}.
   *
   * <p>The request may take effect without a response: from the start of the call, rely only on the
   * shorter of the old and the new time.
   *
   * @param lease 1 ms to 366 days, or {@link LockRequest#NO_EXPIRY}. Above 24 h, the API key needs
   *     the permission {@code long_lease}.
   * @return the time for which the lease is now certain to last: less than 24 h
   * @throws InvalidRequestException if the lease is finite, and the uuid belongs to a {@link
   *     HeldLock} of this client, which would not notice a shorter lease
   */
  Duration setLease(String key, String uuid, Duration lease) throws InterruptedException;

  /** Like {@link #setLease}, without blocking. */
  CompletableFuture<Duration> setLeaseAsync(String key, String uuid, Duration lease);

  /**
   * Releases a grant, or cancels the wait of the uuid. After the timeout it is not repeated,
   * because the uuid may acquire the lock again.
   *
   * <p>If a stage of the grant lives, the call succeeds, and the lock stays held until that stage
   * ends. {@link Evermind#releaseWithResult} reports that.
   *
   * @param key any key of the grant, without the client's prefix
   * @throws LockNotFoundException if the lock is free
   * @throws NotOwnerException if another uuid holds the lock
   * @throws LockLostException if the grant was force-released
   */
  void release(String key, String uuid) throws InterruptedException;

  /**
   * Like {@link #release(String, String)}, but no client can acquire the lock for the time {@code
   * after}: 0 to 366 days, whatever the lease is, but not beyond {@code maxHold}. The call does not
   * wait for that. More than 24 h needs an exclusive lock, and the permission {@code long_lease}.
   *
   * @return the time for which the lock stays closed
   */
  Duration release(String key, String uuid, Duration after) throws InterruptedException;

  /**
   * Like {@link #release(String, String, Duration)}, and records an outcome in the lock's history.
   */
  Duration release(String key, String uuid, Duration after, Outcome outcome)
      throws InterruptedException;

  /**
   * Releases a grant within the client's timeout, even if the thread is interrupted.
   *
   * @param after the time for which no client can acquire the lock, with the bounds of {@link
   *     HeldLock#release(Duration)}. The call throws if the cluster refuses that time.
   * @return true if a node confirmed the release. Otherwise it is repeated in the background for up
   *     to 24 h or a longer lease, unless the caller chose the uuid.
   * @throws LockNotFoundException if the lock is free
   * @throws NotOwnerException if another uuid holds the lock
   * @throws LockLostException if the grant was force-released
   */
  boolean release(Grant grant, Duration after);

  /** Like {@link #release(String, String)}, without blocking. */
  CompletableFuture<Void> releaseAsync(String key, String uuid);

  /** Returns the current holder of a lock, or empty if it is free. The read is linearizable. */
  Optional<LockInfo> get(String key) throws InterruptedException;

  /** Like {@link #get}, without blocking. */
  CompletableFuture<Optional<LockInfo>> getAsync(String key);

  /**
   * Closes the client. Calls in progress and later calls fail with the code {@code client_closed},
   * and all locks and sessions signal their loss.
   *
   * <p>It releases no lock, because the holder may still be working. It waits for at most the
   * client's timeout until the holders have released their locks. If a routine of {@code withLock}
   * runs for longer, its lock or session is renewed until it ends, and the lock is then released.
   * So is a lock with {@link LockRequest#outlastingClose}. Any other lock is left to expire, with
   * its session. A warning names each lock that is still held.
   *
   * <p>The client's threads stop with this call, or after the last such release. They are daemons.
   */
  @Override
  void close();
}
