package sh.evermind.internal.http;

import static sh.evermind.internal.runtime.Durations.clamp;
import static sh.evermind.internal.runtime.Durations.min;
import static sh.evermind.internal.runtime.Durations.scale;

import java.time.Duration;
import sh.evermind.internal.runtime.Moment;

/** Decides when a call sends its next request: a hedge, the successor of a wait, or a retry. */
final class Pacing {
  private static final Duration HEDGE_MAX = Duration.ofSeconds(1);
  private static final Duration RELEASE_HEDGE = Duration.ofMillis(400);
  private static final Duration BACKOFF_MIN = Duration.ofMillis(50);
  private static final Duration BACKOFF_MAX = Duration.ofSeconds(2);

  /** A sole endpoint has no other node to keep the queue position, so it gets half as many. */
  private static final Duration SUCCESSOR_AFTER = Duration.ofSeconds(12);

  /** An acquire that was disconnected after this time was probably queued, and has not failed. */
  private static final Duration WAITING_MIN = Duration.ofSeconds(1);

  /** A connection that breaks after this time may have hit a proxy's idle timeout. */
  private static final Duration IDLE_CUT_MIN = Duration.ofSeconds(4);

  /** The time for which the cluster keeps the position of a disconnected acquire. */
  private static final Duration POSITION_KEPT = Duration.ofSeconds(3);

  /** The longest pause of a waiting acquire in a hold-off, which an operator may end early. */
  private static final Duration HOLD_OFF_POLL = Duration.ofSeconds(5);

  final Moment waitEnd;
  private final Call call;
  private final Duration firstHedge;
  private final Duration nextHedge;
  private Duration successorMax;
  private Duration backoff = BACKOFF_MIN;
  private Moment positionEnd = Moment.now();
  private boolean hasHedged;
  private boolean wasCut;

  Pacing(Call call, Duration timeout) {
    this.call = call;
    waitEnd = Moment.after(call.wait);
    successorMax = call.successorMax;
    Duration fixed = call.lane() == Lane.Kind.RELEASES ? RELEASE_HEDGE : call.hedge;
    firstHedge = fixed != null ? fixed : min(HEDGE_MAX, scale(timeout, 1.0 / 3));
    nextHedge = fixed != null ? fixed : scale(firstHedge, 0.5);
  }

  /** Returns the time at which an attempt that is queued in the client tries another node. */
  Moment moveAt() {
    return Moment.after(hasHedged ? nextHedge : firstHedge);
  }

  /**
   * Returns the time of the next request if this request has no response by then.
   *
   * @param hasSpare true if an endpoint has no request of this call
   */
  Moment hedgeAt(Exchange request, boolean hasSpare, boolean isSoleEndpoint) {
    // Each request of a watcher counts against the server's limit on watchers.
    if (call.isOnce || call.isPoll()) {
      return Moment.NEVER;
    }
    if (!request.mayWait) {
      Duration delay = hasHedged ? nextHedge : firstHedge;
      return request.sent.plus(hasSpare ? delay : scale(firstHedge, 2));
    }
    Duration successor = min(successorMax, scale(SUCCESSOR_AFTER, isSoleEndpoint ? 2 : 1));
    Moment next = request.sent.plus(hasSpare && !hasHedged ? firstHedge : successor);
    // The response is due at the end of the wait.
    return waitEnd.isAfter(next) ? next : waitEnd.plus(firstHedge);
  }

  void recordHedge() {
    hasHedged = true;
  }

  /** Records that the call is probably in the lock's queue, rather than failing. */
  void recordWaiting() {
    backoff = BACKOFF_MIN;
    positionEnd = Moment.after(POSITION_KEPT);
  }

  /** Returns true if the next request continues a queued acquire. */
  boolean hasPosition() {
    return !positionEnd.isPast();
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
    return failure.is("restoring") || failure.status() == 429
        ? failure.retryAfter()
        : Duration.ZERO;
  }

  /** Returns the time of the retry: with exponential backoff and full jitter. */
  Moment retryAt(Attempt failed, Failure failure, boolean isSoleEndpoint) {
    if (isHeldOff(failure)) {
      backoff = BACKOFF_MIN;
    } else if (failed.mayWait() && !waitEnd.isPast()) {
      recordDisconnect(failed.exchange.sent.elapsed(), failure, isSoleEndpoint);
    }
    // A long delay would waste the rest of a short time limit.
    Duration ceiling = clamp(scale(call.deadline.remaining(), 0.5), scale(BACKOFF_MIN, 4), backoff);
    backoff = min(scale(backoff, 2), BACKOFF_MAX);
    double jitter = failed.exchange == null ? 1 : failed.exchange.jitter;
    return Moment.after(leastDelay(failure).plus(scale(ceiling, jitter)));
  }

  private void recordDisconnect(Duration age, Failure failure, boolean isSoleEndpoint) {
    if (age.compareTo(WAITING_MIN) < 0) {
      return;
    }
    recordWaiting();
    // A proxy that closes waiting requests will do so again, so the next successor starts earlier.
    // One cut among several endpoints is more likely a failed leader, which had all waiters.
    boolean isCut = failure.isBroken() && age.compareTo(IDLE_CUT_MIN) >= 0;
    if (failure.isForeign() || (isCut && (wasCut || isSoleEndpoint))) {
      successorMax = clamp(scale(age, 0.8), WAITING_MIN, successorMax);
    }
    wasCut |= isCut;
  }
}
