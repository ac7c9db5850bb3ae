package sh.evermind.internal.http;

import static sh.evermind.internal.runtime.Durations.clamp;
import static sh.evermind.internal.runtime.Durations.min;
import static sh.evermind.internal.runtime.Durations.scale;

import java.time.Duration;
import sh.evermind.internal.runtime.Moment;

/** Decides when a call sends its next request: a hedge, the successor of a wait, or a retry. */
final class Pacing {
  /** Caps the first hedge delay, so that a long timeout does not slow down a failover. */
  private static final Duration HEDGE_MAX = Duration.ofSeconds(1);

  /** A release is hedged early, because the next holder may be waiting for it. */
  private static final Duration RELEASE_HEDGE = Duration.ofMillis(400);

  /** The first ceiling of a retry delay. It is low, so that a brief failure costs little time. */
  private static final Duration BACKOFF_MIN = Duration.ofMillis(50);

  /** Caps the backoff, so that a call resumes soon after an outage. */
  private static final Duration BACKOFF_MAX = Duration.ofSeconds(2);

  /** Caps the backoff of a waiter, whose position the cluster keeps for only 3 s. */
  private static final Duration BACKOFF_QUEUED_MAX = Duration.ofMillis(250);

  /**
   * A node sends a heartbeat each second. It is left after this silence, and up to a fifth more.
   */
  private static final Duration SILENCE_MAX = Duration.ofMillis(2_500);

  /** The first limit on silence if no node was heard, as behind a proxy that buffers. */
  private static final Duration BUFFERED_SILENCE = Duration.ofSeconds(4);

  private static final int BUFFERED_DOUBLINGS_MAX = 2;

  /** An acquire that was disconnected after this time was probably queued, and has not failed. */
  private static final Duration WAITING_MIN = Duration.ofSeconds(1);

  /** The time for which the cluster keeps the position of a disconnected acquire. */
  private static final Duration POSITION_KEPT = Duration.ofSeconds(3);

  /** The longest pause of a waiting acquire in a hold-off, which an operator may end early. */
  private static final Duration HOLD_OFF_POLL = Duration.ofSeconds(5);

  final Moment waitEnd;
  private final CallSpec spec;
  private final Duration timeout;
  private final Duration firstHedge;
  private Duration backoff = BACKOFF_MIN;

  /** Null if the call has never been queued. */
  private Moment positionEnd;

  /** The hedges since the call was last heard. */
  private int hedges;

  Pacing(CallSpec spec, Duration timeout) {
    this.spec = spec;
    this.timeout = timeout;
    waitEnd = Moment.after(spec.wait);
    boolean isRelease = spec.lane() == Lane.Kind.RELEASES;
    firstHedge = isRelease ? RELEASE_HEDGE : min(HEDGE_MAX, scale(timeout, 1.0 / 3));
  }

  /** Returns the time at which an attempt that is queued in the client tries another node. */
  Moment moveAt() {
    return Moment.after(hedgeDelay());
  }

  /**
   * Returns the time of the next request if this request is silent until then.
   *
   * @param hasSpare true if an endpoint has no request of this call
   */
  Moment hedgeAt(Exchange request, boolean hasSpare, int endpoints) {
    // Each request of a watcher counts against the server's limit on watchers.
    if (spec.isOnce || spec.isPoll()) {
      return Moment.NEVER;
    }
    if (!request.mayWait) {
      return request.sent.plus(hasSpare ? hedgeDelay() : scale(firstHedge, 2));
    }
    int doublings = Math.min(hedges - Math.max(1, endpoints - 1), BUFFERED_DOUBLINGS_MAX);
    Duration usual = endpoints > 1 ? hedgeDelay() : scale(firstHedge, 2);
    return waitLateAt(request, doublings < 0 ? usual : scale(BUFFERED_SILENCE, 1 << doublings));
  }

  void recordHedge() {
    hedges++;
  }

  /** Records a heartbeat of a waiting request, and returns the time at which it is late. */
  Moment recordHeard(Exchange request) {
    hedges = 0;
    recordWaiting(request);
    return waitLateAt(request, scale(SILENCE_MAX, 1 + request.jitter / 5));
  }

  /** Records that the call is probably in the lock's queue, rather than failing. */
  void recordWaiting(Exchange request) {
    // A proxy may end each response right after its head.
    if (request.sent.plus(WAITING_MIN).isPast()) {
      backoff = BACKOFF_MIN;
    }
    positionEnd = Moment.after(POSITION_KEPT);
  }

  /** Returns true if a wrong configuration is more likely than a proxy that restarts. */
  boolean isNew() {
    return positionEnd == null && !spec.created.plus(timeout).isPast();
  }

  /** Returns true if the next request continues a queued acquire. */
  boolean hasPosition() {
    return positionEnd != null && !positionEnd.isPast();
  }

  /** Returns true if the time until the retry counts as waiting for the lock. */
  boolean isHeldOff(Failure failure) {
    return failure.is("restoring") && !waitEnd.isPast();
  }

  /** Returns the delay that the cluster asks for. Other errors are about one node. */
  Duration leastDelay(Failure failure) {
    if (isHeldOff(failure)) {
      return min(clamp(failure.retryAfter(), WAITING_MIN, HOLD_OFF_POLL), waitEnd.remaining());
    }
    return failure.requestedDelay();
  }

  /** Returns the time of the retry: with exponential backoff and full jitter. */
  Moment retryAt(Attempt failed, Failure failure, Duration leastDelay) {
    if (isHeldOff(failure)) {
      backoff = BACKOFF_MIN;
    } else if (failed.mayWait() && !waitEnd.isPast() && wasQueued(failed.exchange, failure)) {
      recordWaiting(failed.exchange);
    }
    if (hasPosition()) {
      backoff = min(backoff, BACKOFF_QUEUED_MAX);
    }
    // A long delay would waste the rest of a short time limit.
    Duration ceiling = clamp(scale(spec.deadline.remaining(), 0.5), scale(BACKOFF_MIN, 4), backoff);
    backoff = min(scale(backoff, 2), BACKOFF_MAX);
    double jitter = failed.exchange == null ? 1 : failed.exchange.jitter;
    return Moment.after(leastDelay.plus(scale(ceiling, jitter)));
  }

  private Duration hedgeDelay() {
    return hedges == 0 || spec.lane() == Lane.Kind.RELEASES ? firstHedge : scale(firstHedge, 0.5);
  }

  /** The response is due at the end of the wait, whatever the limit on silence is. */
  private Moment waitLateAt(Exchange request, Duration silence) {
    Moment due = waitEnd.isAfter(request.sent) ? waitEnd : request.sent;
    return Moment.earlier(Moment.after(silence), due.plus(firstHedge));
  }

  private static boolean wasQueued(Exchange request, Failure failure) {
    boolean wasHeld = request.sent.plus(WAITING_MIN).isPast();
    return request.isAccepted || (wasHeld && request.isConnected() && !failure.looksPermanent());
  }
}
