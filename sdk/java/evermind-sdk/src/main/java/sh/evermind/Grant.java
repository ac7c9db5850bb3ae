package sh.evermind;

import java.time.Duration;
import java.util.List;
import sh.evermind.internal.Arguments;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.lease.Acquisition;
import sh.evermind.internal.lease.Core;
import sh.evermind.internal.lease.Release;
import sh.evermind.internal.runtime.Moment;

/** A granted lock. Unless it is a {@link HeldLock}, it expires with its lease. Thread-safe. */
public sealed class Grant permits HeldLock {
  final Acquisition acquisition;
  private final long fencingToken;
  private final long fenceFrom;
  private final Moment deadline;
  private volatile Outcome outcome;

  Grant(Acquisition acquisition, Reply reply) {
    this.acquisition = acquisition;
    fencingToken = reply.orThrow().getLong("fencingToken");
    boolean isSemaphore = reply.body().getObject("config").getLong("limit") > 0;
    fenceFrom = reply.body().getLong("fenceFrom", isSemaphore ? 0 : fencingToken);
    deadline = reply.deadline();
  }

  /**
   * Returns the granted member of a pool, or else the first key of the request, without the
   * client's prefix.
   */
  public final String key() {
    return acquisition.keys.get(0);
  }

  /** Returns all keys of the grant, without the client's prefix. */
  public final List<String> keys() {
    return acquisition.keys;
  }

  /** Returns the holder's identifier. Keep it secret: it authorizes extending and releasing. */
  public final String uuid() {
    return acquisition.uuid;
  }

  /**
   * Returns the fencing token, which is higher than the token of every earlier grant. Send it with
   * each write, and let the resource reject tokens below the highest {@link #fenceFrom} that it has
   * seen. Only that stops a holder that was paused beyond its lease.
   */
  public final long fencingToken() {
    return fencingToken;
  }

  /**
   * Returns the lowest fencing token that the resource should still accept: the fencing token of an
   * exclusive lock, the token of the first holder of a shared lock, and 0 for a semaphore.
   */
  public final long fenceFrom() {
    return fenceFrom;
  }

  /**
   * Returns the time for which the lease is certain to last, or zero. It counts from the moment
   * before the acquire was sent, less 1 % for clock drift, and ignores later calls of {@link
   * Evermind#extend} and {@link Evermind#setLease}. It is below 24 h even for a longer lease.
   */
  public Duration remaining() {
    return deadline.certainAt(Moment.now());
  }

  /**
   * Sets the outcome that a later release of this object records in the lock's history. The first
   * outcome stays, except that a failure replaces a success. {@code withLock} calls this when its
   * routine ends.
   */
  public final void recordOutcome(Outcome result) {
    if (outcome == null || (outcome.isSuccess() && !result.isSuccess())) {
      acquisition.outcome = result.fields();
      outcome = result;
    }
  }

  boolean release(Duration after) {
    Duration delay = Arguments.after(after);
    Core core = acquisition.core;
    String traceparent = core.reporter.traceparent();
    Reply reply =
        core.callers.awaitUninterruptibly(
            done -> acquisition.release(delay, traceparent).await(done));
    if (Release.isRefused(reply) || (reply.failure() != null && reply.failure().endsGrant())) {
      throw reply.failure().toException();
    }
    return Release.isConfirmed(reply);
  }

  @Override
  public final String toString() {
    return getClass().getSimpleName() + keys() + " with fencing token " + fencingToken;
  }
}
