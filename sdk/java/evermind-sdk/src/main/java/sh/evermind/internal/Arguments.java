package sh.evermind.internal;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.Map;
import java.util.Objects;

/** Checks arguments against the server's limits (docs/reference/spec.md). */
public final class Arguments {
  public static final long DAY_MS = 86_400_000;
  public static final long LEASE_MAX_MS = 366 * DAY_MS;

  private Arguments() {}

  public static void require(boolean condition, String message) {
    if (!condition) {
      throw new IllegalArgumentException(message);
    }
  }

  /** Returns the key with the client's prefix. */
  public static String key(String prefix, String key) {
    text("key", key, 512);
    return prefix.isEmpty() ? key : text("key with its prefix", prefix + key, 512);
  }

  public static String text(String name, String value, int bytesMax) {
    int bytes = Objects.requireNonNull(value, name).getBytes(StandardCharsets.UTF_8).length;
    boolean isValid = bytes >= 1 && bytes <= bytesMax;
    for (int i = 0; isValid && i < value.length(); i = value.offsetByCodePoints(i, 1)) {
      // A lone surrogate would be encoded as "?", and so name another lock.
      int type = Character.getType(value.codePointAt(i));
      isValid = type != Character.CONTROL && type != Character.SURROGATE;
    }
    if (!isValid) {
      throw new IllegalArgumentException(
          name + " must be 1 to " + bytesMax + " bytes of UTF-8 without control characters");
    }
    return value;
  }

  /** Checks a secret, which the message must not repeat. */
  public static String token(String name, String value, int lengthMax) {
    int length = Objects.requireNonNull(value, name).length();
    require(length > 0, name + " is empty");
    boolean isValid = length <= lengthMax;
    for (int i = 0; isValid && i < length; i++) {
      isValid = value.charAt(i) > ' ' && value.charAt(i) <= '~';
    }
    if (!isValid) {
      throw new IllegalArgumentException(
          name + " must be 1 to " + lengthMax + " visible ASCII characters");
    }
    return value;
  }

  /** Returns a duration of at most 24 h, rounded up to whole ms. */
  public static Duration upToADay(String name, Duration value, long minMs) {
    return Duration.ofMillis(millis(name, value, minMs, DAY_MS));
  }

  /** Returns the delay of a release, rounded up to whole ms. */
  public static Duration after(Duration value) {
    return Duration.ofMillis(millis("after", value, 0, LEASE_MAX_MS));
  }

  /** Returns the field of a request for a lease, which may have no expiry. */
  public static Map<String, Object> lease(Duration value) {
    return ChronoUnit.FOREVER.getDuration().equals(value)
        ? Map.of("noExpiry", true)
        : Map.of("lease", millis("lease", value, 1, LEASE_MAX_MS));
  }

  /** Returns the duration in ms, rounded up. */
  public static long millis(String name, Duration value, long min, long max) {
    Objects.requireNonNull(value, name);
    double ms = Math.ceil(value.getSeconds() * 1e3 + value.getNano() / 1e6);
    if (value.isNegative() || ms < min || (long) ms > max) {
      String range = max == Long.MAX_VALUE ? "at least " + min : min + " to " + max;
      throw new IllegalArgumentException(
          name + " must be " + range + " ms, not " + (long) ms + " ms (" + value + ")");
    }
    return (long) ms;
  }
}
