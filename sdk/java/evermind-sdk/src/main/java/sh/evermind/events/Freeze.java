package sh.evermind.events;

import java.time.Duration;
import java.util.Optional;

/**
 * A freeze, which stops new grants on one key or on every key with a prefix.
 *
 * @param id the id, by which an operator changes or removes the freeze
 * @param key the frozen key without the client's prefix, unless a prefix is frozen
 * @param prefix the frozen prefix, without the client's prefix. The empty string covers all keys.
 * @param reason the explanation that the operator has given
 * @param owner the label of the operator, if any
 * @param expiresIn the time until the freeze ends; empty if it lasts until it is removed
 */
public record Freeze(
    String id,
    Optional<String> key,
    Optional<String> prefix,
    String reason,
    Optional<String> owner,
    Optional<Duration> expiresIn) {}
