package sh.evermind.events;

import java.util.Map;
import java.util.Optional;

/**
 * A change of a lock, or a message about the stream.
 *
 * @param type {@code granted}, {@code released}, {@code expired}, {@code force_released}, {@code
 *     queued}, {@code wait_ended}, {@code delay_ended}, {@code downgraded}, {@code limit_changed},
 *     {@code frozen} or {@code unfrozen}; {@code held} and {@code progress} in a snapshot; {@code
 *     lagged} after events were missed. Newer servers may add types.
 * @param key the key without the client's prefix; empty for {@code frozen}, {@code unfrozen},
 *     {@code progress} and {@code lagged}
 * @param fencingToken the token of the grant that the event is about, or 0
 * @param owner the label of the holder or waiter, if it has one
 * @param metadata the metadata of the holder or waiter, which may be empty
 * @param released true for a {@code held} event after a delayed or a forced release
 * @param freeze the freeze of a {@code frozen} or {@code unfrozen} event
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
    Optional<String> cursor) {}
