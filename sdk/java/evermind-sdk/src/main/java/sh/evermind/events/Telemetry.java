package sh.evermind.events;

import java.time.Duration;
import java.util.Optional;

/**
 * The hook for metrics and traces. Keys do not have the client's prefix.
 *
 * <p>{@link #acquireStarted} and the {@code traceparent} methods run in the thread that makes the
 * call. The other methods run in order in one thread of the client, which drops events while 8,192
 * are waiting. An exception affects no call and no lock.
 */
public interface Telemetry {
  /** An acquire in progress. */
  @FunctionalInterface
  interface Acquire {
    /**
     * Reports the end of the acquire.
     *
     * @param waited the duration of the whole call
     * @param outcome {@code granted}, or an error code such as {@code lock_held} or {@code
     *     cancelled}
     */
    void ended(Duration waited, String outcome);

    /**
     * Reports the end of the acquire with its key, which is the granted member of a pool, or else
     * the first key. By default it calls {@link #ended(Duration, String)}.
     */
    default void ended(String key, Duration waited, String outcome) {
      ended(waited, outcome);
    }

    /** Returns the W3C {@code traceparent} of the acquire, or empty to use the caller's. */
    default Optional<String> traceparent() {
      return Optional.empty();
    }
  }

  /** Reports the start of an acquire, with its first key. */
  default Acquire acquireStarted(String key) {
    return (waited, outcome) -> {};
  }

  /** Returns the W3C {@code traceparent} of the calling thread. An invalid value is ignored. */
  default Optional<String> traceparent() {
    return Optional.empty();
  }

  /** Reports a lost lock, or a lost session, which has no key. */
  default void lost(Optional<String> key, String reason) {}

  /** Reports that an operation is sent again, after an error code or {@code late} for a hedge. */
  default void retried(String reason) {}

  /** Reports that a release was confirmed or given up. */
  default void released(String key, boolean isConfirmed) {}
}
