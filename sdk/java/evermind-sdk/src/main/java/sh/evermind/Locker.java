package sh.evermind;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Flow;
import java.util.concurrent.Future;
import java.util.stream.Stream;
import sh.evermind.events.Freeze;
import sh.evermind.internal.Arguments;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.lease.Acquisition;
import sh.evermind.internal.lease.Acquisition.Kind;
import sh.evermind.internal.lease.Core;
import sh.evermind.internal.lease.KeptSession;

/** The {@link LockSource} that {@link Evermind} and {@link Session} have in common. Thread-safe. */
public abstract sealed class Locker implements LockSource permits Evermind, Session {
  /** The default wait equals the server's default: 10 retries of 500 ms. */
  static final Duration DEFAULT_WAIT = Duration.ofSeconds(5);

  private static final Failure UNFINISHED =
      Failure.of(
          "lock_lost",
          "the routine of withLock returned an incomplete future or a publisher"
              + "; hint: wait for the work in the routine, or use lockAsync");

  final Core core;

  /** The session of the locks, or null. */
  final KeptSession session;

  /** The freeze of the last warning, so that a caller that polls does not fill the log. */
  private volatile String loggedFreezeId;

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

  @Override
  public final HeldLock lock(String key) throws InterruptedException {
    return lock(LockRequest.of(key));
  }

  @Override
  public final HeldLock lock(LockRequest request) throws InterruptedException {
    return prepareBlocking(request, DEFAULT_WAIT, Kind.RENEWED).await(HeldLock::new);
  }

  @Override
  public final Optional<HeldLock> tryLock(String key) throws InterruptedException {
    return tryLock(LockRequest.of(key));
  }

  @Override
  public final Optional<HeldLock> tryLock(LockRequest request) throws InterruptedException {
    return prepareBlocking(request, Duration.ZERO, Kind.RENEWED).await(this::unlessRefused);
  }

  @Override
  public final <T, E extends Exception> T withLock(String key, Routine<T, E> routine)
      throws E, InterruptedException {
    return withLock(LockRequest.of(key), routine);
  }

  @Override
  public final <T, E extends Exception> T withLock(LockRequest request, Routine<T, E> routine)
      throws E, InterruptedException {
    Objects.requireNonNull(routine, "routine");
    Acquisition acquisition = prepareBlocking(request, DEFAULT_WAIT, Kind.RENEWED);
    acquisition.outlastsClose = true;
    HeldLock lock = acquisition.await(HeldLock::new);
    T result;
    Optional<Outcome> outcome;
    try {
      result = new Scope(core, session, request, lock).run(routine);
      outcome = outcomeOf(result);
    } catch (Throwable e) {
      try (lock) {
        lock.recordOutcome(Outcome.failure(e));
        throw e;
      }
    }
    if (outcome.isEmpty()) {
      lock.hold.leaveToExpire(UNFINISHED);
      throw new IllegalStateException(
          "the lock \"" + lock.key() + "\" is left to expire: " + UNFINISHED.message());
    }
    try (lock) {
      lock.recordOutcome(lock.hold.loss.failure() == null ? outcome.get() : Outcome.FAILURE);
      return result;
    }
  }

  @Override
  public final EvermindLock reentrantLock(String key) {
    return reentrantLock(LockRequest.of(key));
  }

  @Override
  public final EvermindLock reentrantLock(LockRequest request) {
    return new EvermindLock(this, request);
  }

  @Override
  public final EvermindReadWriteLock readWriteLock(String key) {
    return readWriteLock(LockRequest.of(key));
  }

  @Override
  public final EvermindReadWriteLock readWriteLock(LockRequest request) {
    return new EvermindReadWriteLock(this, request);
  }

  @Override
  public final CompletableFuture<HeldLock> lockAsync(LockRequest request) {
    return prepare(request, DEFAULT_WAIT, Kind.RENEWED).submit(HeldLock::new);
  }

  @Override
  public final CompletableFuture<Optional<HeldLock>> tryLockAsync(LockRequest request) {
    return prepare(request, Duration.ZERO, Kind.RENEWED).submit(this::unlessRefused);
  }

  /** Acquires a lock within the request's wait, and preserves the interrupt status. */
  final HeldLock lockUninterruptibly(LockRequest request) {
    return prepareBlocking(request, DEFAULT_WAIT, Kind.RENEWED).awaitUninterruptibly(HeldLock::new);
  }

  /**
   * Acquires a lock if it is free within the request's wait, and preserves the interrupt status.
   */
  final Optional<HeldLock> tryLockUninterruptibly(LockRequest request) {
    return prepareBlocking(request, Duration.ZERO, Kind.RENEWED)
        .awaitUninterruptibly(this::unlessRefused);
  }

  /** Only a blocking call is certain to wait for a routine of its own thread. */
  final Acquisition prepareBlocking(LockRequest request, Duration defaultWait, Kind kind) {
    if (core.checksReentry) {
      Scope.refuseDeadlock(core, request);
    }
    return prepare(request, defaultWait, kind);
  }

  private Acquisition prepare(LockRequest request, Duration defaultWait, Kind kind) {
    if (request.isAdoption()) {
      Arguments.require(
          session == null && kind != Kind.CANDIDATE,
          "a session or a candidate cannot adopt a lock; hint: use the client's lock or withLock");
    } else if (request.uuid != null) {
      Arguments.token("the uuid of a lock that renews itself", request.uuid, 91);
    }
    if (session != null) {
      Arguments.require(
          !request.fields.containsKey("lease") && !request.fields.containsKey("noExpiry"),
          "the lock of a session has no lease; hint: use withMaxHold to limit it");
    }
    return new Acquisition(core, session, request.terms(defaultWait), kind);
  }

  /** Returns the outcome of a routine that has returned, or nothing if its work is unfinished. */
  private static Optional<Outcome> outcomeOf(Object result) {
    // A minimal stage is a Future too, but does not support isDone.
    Object work = result instanceof CompletionStage<?> stage ? stage.toCompletableFuture() : result;
    if (work instanceof Future<?> future) {
      return switch (future.state()) {
        case RUNNING -> Optional.empty();
        case SUCCESS -> Optional.of(Outcome.SUCCESS);
        case FAILED -> Optional.of(Outcome.failure(future.exceptionNow()));
        case CANCELLED -> Optional.of(new Outcome(false, "cancelled"));
      };
    }
    boolean isLazy = work != null && isPublisher(work.getClass());
    return isLazy ? Optional.empty() : Optional.of(Outcome.SUCCESS);
  }

  /** A publisher, such as a {@code Mono}, does its work only when the caller subscribes. */
  private static boolean isPublisher(Class<?> type) {
    return type != null
        && (type == Flow.Publisher.class
            || type.getName().equals("org.reactivestreams.Publisher")
            || isPublisher(type.getSuperclass())
            || Stream.of(type.getInterfaces()).anyMatch(Locker::isPublisher));
  }

  private Optional<HeldLock> unlessRefused(Acquisition acquisition, Reply reply) {
    if (!reply.failedWith("lock_held")) {
      return Optional.of(new HeldLock(acquisition, reply));
    }
    // An empty result would pass for another holder.
    Freeze freeze = reply.failure().freeze();
    if (freeze != null && !freeze.id().equals(loggedFreezeId)) {
      loggedFreezeId = freeze.id();
      core.reporter.warn("tryLock fails because of a freeze: " + reply.failure().message());
    }
    return Optional.empty();
  }
}
