package sh.evermind;

import java.time.Duration;
import java.util.List;
import sh.evermind.internal.http.Moment;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.lease.Acquisition;

/** A granted lock. Unless it is a {@link HeldLock}, it expires with its lease. Thread-safe. */
public sealed class Grant permits HeldLock {
  private final List<String> keys;
  private final String uuid;
  private final long fencingToken;
  private final long fenceFrom;
  private final Moment deadline;

  Grant(Acquisition acquisition, Reply reply) {
    keys = acquisition.keys;
    uuid = acquisition.uuid;
    fencingToken = reply.body().getLong("fencingToken");
    boolean isSemaphore = reply.body().getObject("config").getLong("limit") > 0;
    fenceFrom = reply.body().getLong("fenceFrom", isSemaphore ? 0 : fencingToken);
    deadline = reply.deadline();
  }

  /** Returns the first key of the request, with the client's prefix. */
  public final String key() {
    return keys.get(0);
  }

  /** Returns all keys of the grant, with the client's prefix. */
  public final List<String> keys() {
    return keys;
  }

  /** Returns the holder's identifier. Keep it secret: it authorizes extending and releasing. */
  public final String uuid() {
    return uuid;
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
   * Evermind#extend}.
   */
  public Duration remaining() {
    return Moment.duration(deadline.leftMs());
  }

  @Override
  public final String toString() {
    return getClass().getSimpleName() + keys + " with fencing token " + fencingToken;
  }
}
