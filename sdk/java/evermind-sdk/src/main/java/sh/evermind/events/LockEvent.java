package sh.evermind.events;

import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import sh.evermind.Outcome;

/**
 * A change of a lock, or a message about the stream.
 *
 * @param type {@code granted}, {@code released}, {@code expired}, {@code force_released}, {@code
 *     queued}, {@code wait_ended}, {@code delay_ended}, {@code downgraded}, {@code limit_changed},
 *     {@code frozen} or {@code unfrozen}; {@code held} and {@code progress} in a snapshot; {@code
 *     lagged} after events were missed. Newer servers may add types. {@code finished} reports the
 *     outcome of work whose lock is not free yet.
 * @param key the key without the client's prefix; empty for {@code frozen}, {@code unfrozen},
 *     {@code progress} and {@code lagged}
 * @param fencingToken the token of the grant that the event is about, or 0
 * @param owner the label of the holder or waiter, if it has one
 * @param metadata the metadata of the holder or waiter, which may be empty
 * @param released true for a {@code held} event after a delayed or a forced release
 * @param freeze the freeze of a {@code frozen} or {@code unfrozen} event
 * @param outcome the result that the holder reported with {@code finished} or {@code released}
 * @param forced the operator and the reason of a {@code force_released} event
 * @param waited the time in the queue before {@code granted} or {@code wait_ended}, or zero
 * @param cursor the position for {@link WatchRequest#after}; empty for {@code held} and {@code
 *     lagged}
 */
public record LockEvent(
    String type,
    Optional<String> key,
    long fencingToken,
    Optional<String> owner,
    Map<String, Object> metadata,
    boolean released,
    Optional<Freeze> freeze,
    Optional<Outcome> outcome,
    Optional<Forced> forced,
    Duration waited,
    Optional<String> cursor) {
  /**
   * The details of a forced release.
   *
   * @param by the name of the caller that released the lock
   * @param reason the caller's explanation; empty if the lock's session was closed by force
   */
  public record Forced(String by, Optional<String> reason) {}
}
