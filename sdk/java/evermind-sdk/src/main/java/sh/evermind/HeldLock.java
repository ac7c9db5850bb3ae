package sh.evermind;

import java.time.Duration;
import java.util.Objects;
import java.util.function.Consumer;
import sh.evermind.errors.LockLostException;
import sh.evermind.internal.Arguments;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Moment;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.lease.Acquisition;
import sh.evermind.internal.lease.Core;
import sh.evermind.internal.lease.Hold;

/**
 * A lock that the client renews until it is closed. Any thread may use and close it.
 *
 * <p>The lock is lost if it cannot be renewed before its deadline, if it is force-released, if it
 * reaches its {@code maxHold}, or if its session or client is closed. A loss is final.
 */
public final class HeldLock extends Grant implements AutoCloseable {
  private final Core core;
  private final Hold hold;

  HeldLock(Core core, Acquisition acquisition, Reply reply) {
    super(acquisition, reply);
    this.core = core;
    hold = acquisition.hold();
  }

  /**
   * Returns the time for which the lock is certain to be held without a further renewal. It is zero
   * once the lock is lost or released, and for up to 1 s while the client confirms the lock after a
   * jump of the wall clock.
   */
  @Override
  public Duration remaining() {
    return Moment.duration(hold.remainingMs());
  }

  /** Returns true if {@link #remaining} is positive. It reads the clocks, and sends no request. */
  public boolean isHeld() {
    return hold.remainingMs() > 0;
  }

  /**
   * Checks the lock before a step of the work. It reads the clocks, and sends no request.
   *
   * @throws LockLostException if the lock is lost, released, or past its deadline
   */
  public void ensureHeld() {
    if (!isHeld()) {
      throwIfLost();
      throw Failure.of("lock_lost", "the lock \"" + key() + "\" is no longer held").toException();
    }
  }

  /**
   * Adds a callback that runs once if the lock is lost, in a thread of the client. An expiry is
   * signalled within 200 ms and without the network, unless the process is paused. If the lock is
   * already lost, the callback runs at once in the calling thread. Its exceptions are logged.
   */
  public void onLost(Consumer<? super LockLostException> callback) {
    hold.loss.listen(Objects.requireNonNull(callback, "callback"));
  }

  /**
   * Releases the lock within 2 s, even if the thread is interrupted. Later calls send no request.
   *
   * @return true if a node confirmed the release. Otherwise the lease expires by itself, and the
   *     release of a session's lock is repeated in the background.
   * @throws LockLostException if the lock was lost before the release
   */
  public boolean release() {
    return release(Duration.ZERO);
  }

  /**
   * Like {@link #release()}, but no client can acquire the lock for the time {@code after}, for
   * example so that a short cron job does not run twice. The call does not wait for that.
   *
   * @param after 0 to 24 h. It ends early with the remaining lease, or with the session.
   */
  public boolean release(Duration after) {
    long afterMs = Arguments.millis("after", after, 0, Arguments.DAY_MS);
    Failure failure = core.awaitUninterruptibly(done -> hold.release(afterMs, done)).failure();
    throwIfLost();
    return failure == null || failure == Failure.ALREADY_RELEASED;
  }

  /**
   * Releases the lock within 2 s, even if the thread is interrupted.
   *
   * @throws LockLostException if the lock was lost, so that the work may have overlapped with
   *     another holder
   */
  @Override
  public void close() {
    release();
  }

  /** Releases the lock if the thread that acquired it exits. */
  void endWithAcquirer() {
    core.loop.execute(hold::endWithAcquirer);
  }

  private void throwIfLost() {
    Failure loss = hold.loss.failure();
    if (loss != null) {
      throw loss.toException();
    }
  }
}
