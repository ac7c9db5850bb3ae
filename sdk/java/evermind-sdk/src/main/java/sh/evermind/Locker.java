package sh.evermind;

import java.util.List;
import java.util.Objects;
import java.util.Optional;
import sh.evermind.errors.EvermindException;
import sh.evermind.errors.LockLostException;
import sh.evermind.errors.LockNotAcquiredException;
import sh.evermind.internal.Arguments;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.lease.Acquisition;
import sh.evermind.internal.lease.Core;
import sh.evermind.internal.lease.KeptSession;

/**
 * Acquires locks that stay held until they are closed: by their own lease ({@link Evermind}), or by
 * a {@link Session}. Thread-safe.
 *
 * <p>An interrupt cancels a wait, and the client releases a late grant in the background. Failures
 * throw an {@link EvermindException}. Only {@link #reentrantLock} is reentrant.
 */
public abstract sealed class Locker permits Evermind, Session {
  static final double DEFAULT_WAIT_MS = 5_000;

  final Core core;

  /** The session of the locks, or null. */
  final KeptSession session;

  /**
   * Work that runs under a lock.
   *
   * @param <T> the result
   * @param <E> the checked exception of the work
   */
  @FunctionalInterface
  public interface Routine<T, E extends Exception> {
    /** Does the work. The thread is interrupted if the lock is lost. */
    T run(HeldLock lock) throws E, InterruptedException;
  }

  Locker(Core core, KeptSession session) {
    this.core = core;
    this.session = session;
  }

  /**
   * Acquires an exclusive lock, and waits for up to 5 s if it is held.
   *
   * @throws LockNotAcquiredException if the lock is still held after the wait
   */
  public final HeldLock lock(String key) throws InterruptedException {
    return lock(LockRequest.of(key));
  }

  /**
   * Acquires a lock, and waits for the request's wait (default: 5 s) if it is held.
   *
   * @throws LockNotAcquiredException if the lock is still held after the wait
   */
  public final HeldLock lock(LockRequest request) throws InterruptedException {
    Acquisition acquisition = prepare(request, DEFAULT_WAIT_MS);
    return held(acquisition, core.await(acquisition::startAndKeep));
  }

  /** Acquires an exclusive lock if it is free, or else returns empty without waiting. */
  public final Optional<HeldLock> tryLock(String key) throws InterruptedException {
    return tryLock(LockRequest.of(key));
  }

  /** Acquires a lock, or returns empty if it is held after the request's wait (default: none). */
  public final Optional<HeldLock> tryLock(LockRequest request) throws InterruptedException {
    Acquisition acquisition = prepare(request, 0);
    return unlessRefused(acquisition, core.await(acquisition::startAndKeep));
  }

  /** Like {@link #withLock(LockRequest, Routine)}, for an exclusive lock and a wait of 5 s. */
  public final <T, E extends Exception> T withLock(String key, Routine<T, E> routine)
      throws E, InterruptedException {
    return withLock(LockRequest.of(key), routine);
  }

  /**
   * Acquires a lock, runs the routine in this thread, and releases the lock. If the lock is lost,
   * the thread is interrupted. An acquire within the routine that would wait for this lock throws
   * {@link IllegalStateException} at once.
   *
   * @return the routine's result
   * @throws E the routine's own exception, which takes precedence over a loss
   * @throws LockNotAcquiredException if the lock is still held after the wait
   * @throws LockLostException if the lock was lost, even if the routine returned
   */
  public final <T, E extends Exception> T withLock(LockRequest request, Routine<T, E> routine)
      throws E, InterruptedException {
    Objects.requireNonNull(routine, "routine");
    try (HeldLock lock = lock(request)) {
      return new Scope(core, request, lock).run(routine);
    }
  }

  /** Returns a {@link java.util.concurrent.locks.Lock} for an exclusive lock. Sends no request. */
  public final EvermindLock reentrantLock(String key) {
    return reentrantLock(LockRequest.of(key));
  }

  /**
   * Returns a {@link java.util.concurrent.locks.Lock} for the request, whose wait is ignored. Sends
   * no request.
   */
  public final EvermindLock reentrantLock(LockRequest request) {
    return new EvermindLock(this, request);
  }

  /** Acquires a lock within the request's wait, and preserves the interrupt status. */
  final HeldLock lockUninterruptibly(LockRequest request) {
    Acquisition acquisition = prepare(request, DEFAULT_WAIT_MS);
    return held(acquisition, core.awaitUninterruptibly(acquisition::startAndKeep));
  }

  /**
   * Acquires a lock if it is free within the request's wait, and preserves the interrupt status.
   */
  final Optional<HeldLock> tryLockUninterruptibly(LockRequest request) {
    Acquisition acquisition = prepare(request, 0);
    return unlessRefused(acquisition, core.awaitUninterruptibly(acquisition::startAndKeep));
  }

  private Acquisition prepare(LockRequest request, double defaultWaitMs) {
    if (request.uuid != null) {
      Arguments.token("the uuid of a lock that renews itself", request.uuid, 91);
    }
    if (session != null) {
      Arguments.require(
          !request.fields.containsKey("lease"),
          "the lock of a session has no lease; hint: use withMaxHold to limit it");
      if (session.loss.failure() != null) {
        throw session.loss.failure().toException();
      }
    }
    List<String> keys = request.keys(core.prefix);
    Scope.refuseDeadlock(core, request, keys);
    double waitMs = Objects.requireNonNullElse(request.waitMs, defaultWaitMs);
    return new Acquisition(core, session, keys, request.fields, waitMs, request.uuid, true);
  }

  private Optional<HeldLock> unlessRefused(Acquisition acquisition, Reply reply) {
    return reply.failedWith("lock_held") ? Optional.empty() : Optional.of(held(acquisition, reply));
  }

  private HeldLock held(Acquisition acquisition, Reply reply) {
    reply.orThrow();
    return new HeldLock(core, acquisition, reply);
  }
}
