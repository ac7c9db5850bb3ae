package sh.evermind.internal.runtime;

import java.time.Duration;

/** The operations that {@link Duration} lacks. */
public final class Durations {
  /** An unlimited time. Twice this time still fits into a {@code long} of nanoseconds. */
  public static final Duration FOREVER = Duration.ofDays(36_500);

  private Durations() {}

  public static Duration min(Duration a, Duration b) {
    return a.compareTo(b) <= 0 ? a : b;
  }

  public static Duration max(Duration a, Duration b) {
    return a.compareTo(b) >= 0 ? a : b;
  }

  public static Duration clamp(Duration value, Duration least, Duration most) {
    return min(max(value, least), most);
  }

  /**
   * Multiplies without the {@code BigDecimal} of {@link Duration#multipliedBy} and {@link
   * Duration#negated}, whose initialization is slow.
   */
  public static Duration scale(Duration value, double factor) {
    return Duration.ofNanos((long) (value.toNanos() * factor));
  }

  /** Converts a number from a response, which may be negative or huge. */
  public static Duration ofMillis(double ms) {
    return clamp(Duration.ofNanos((long) (ms * 1e6)), Duration.ZERO, FOREVER);
  }
}
