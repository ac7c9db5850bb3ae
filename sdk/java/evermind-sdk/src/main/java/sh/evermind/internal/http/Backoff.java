package sh.evermind.internal.http;

import java.util.concurrent.ThreadLocalRandom;

/** Decides whether and when a call is tried again: with full jitter, for at most 30 s. */
final class Backoff {
  private static final double TROUBLE_MAX_MS = 30_000;
  private static final double FIRST_MS = 50;
  private static final double MAX_MS = 2_000;

  private double troubleSince = Double.POSITIVE_INFINITY;
  private int failures;

  /** Starts again, because the call was waiting for its lock rather than failing. */
  void reset() {
    troubleSince = Double.POSITIVE_INFINITY;
    failures = 0;
  }

  /** Records the start of the trouble, unless it is already known. */
  void troubledSince(double time) {
    if (Double.isInfinite(troubleSince)) {
      troubleSince = time;
    }
  }

  /** Returns the delay before the next attempt, or a negative number to give up. */
  double nextDelayMs(double leastMs) {
    double ceiling = Math.min(FIRST_MS * Math.pow(2, failures++), MAX_MS);
    double delay = leastMs + ThreadLocalRandom.current().nextDouble(ceiling);
    return Moment.millis() + delay < troubleSince + TROUBLE_MAX_MS ? delay : -1;
  }
}
