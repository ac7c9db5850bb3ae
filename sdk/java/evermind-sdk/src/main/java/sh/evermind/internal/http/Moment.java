package sh.evermind.internal.http;

import java.time.Duration;

/**
 * A point in time on both clocks, in ms. The monotonic clock stops while the machine sleeps, and
 * the wall clock can be set, so neither is enough.
 */
public record Moment(double monotonic, double wall) {
  /** The margin for the different clock rates of two machines (docs/concepts/time.md). */
  private static final double DRIFT = 0.01;

  private static final long ORIGIN_NANOS = System.nanoTime();

  /** Returns the time of the monotonic clock. */
  public static double millis() {
    return (System.nanoTime() - ORIGIN_NANOS) / 1e6;
  }

  public static Moment now() {
    return new Moment(millis(), System.currentTimeMillis());
  }

  /** Converts a remaining time, and rounds a negative time up to zero. */
  public static Duration duration(double ms) {
    return Duration.ofNanos((long) (Math.max(0, ms) * 1e6));
  }

  /** Returns the local deadline for a span of cluster time that began after this moment. */
  public Moment deadline(double spanMs) {
    double safe = spanMs * (1 - DRIFT);
    return new Moment(monotonic + safe, wall + safe);
  }

  /** Returns the time until either clock reaches this moment, which is negative afterwards. */
  public double leftMs() {
    return Math.min(monotonic - millis(), wall - System.currentTimeMillis());
  }

  /** Returns true if the monotonic clock has reached this moment. */
  public boolean isPast() {
    return monotonic <= millis();
  }
}
