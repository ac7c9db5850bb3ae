package sh.evermind.events;

import java.util.Objects;
import java.util.Optional;
import sh.evermind.internal.Arguments;

/**
 * The locks to watch. Start with {@link #key} or {@link #prefix}.
 *
 * @param name the key or the prefix, without the client's prefix
 * @param isPrefix true to watch all locks whose keys start with the name
 * @param hasSnapshot true to list the current holders first
 * @param cursor the position after which to resume, if any
 */
public record WatchRequest(
    String name, boolean isPrefix, boolean hasSnapshot, Optional<String> cursor) {
  /** Throws {@link IllegalArgumentException} if the name cannot be a key or the start of one. */
  public WatchRequest {
    Objects.requireNonNull(cursor, "cursor");
    if (!isPrefix || !name.isEmpty()) {
      Arguments.text(isPrefix ? "prefix" : "key", name, 512);
    }
  }

  /** Watches one lock. */
  public static WatchRequest key(String key) {
    return new WatchRequest(key, false, false, Optional.empty());
  }

  /** Watches all locks whose keys start with the prefix, which may be empty. */
  public static WatchRequest prefix(String prefix) {
    return new WatchRequest(prefix, true, false, Optional.empty());
  }

  /**
   * Begins with a {@code held} event for each current holder (at most 100 per lock), and then one
   * {@code progress} event. The same follows each {@code lagged} event.
   */
  public WatchRequest withSnapshot() {
    return new WatchRequest(name, isPrefix, true, cursor);
  }

  /** Resumes after the {@link LockEvent#cursor} of an earlier event, without a first snapshot. */
  public WatchRequest after(String cursor) {
    return new WatchRequest(name, isPrefix, hasSnapshot, Optional.of(cursor));
  }
}
