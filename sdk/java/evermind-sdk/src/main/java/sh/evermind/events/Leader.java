package sh.evermind.events;

import java.util.Map;
import java.util.Optional;

/**
 * The leader of an election.
 *
 * @param fencingToken the token of the term, which is higher than the token of every earlier term
 * @param value the owner label of the leader's request, such as its address
 * @param metadata the metadata of the leader's request, which may be empty
 */
public record Leader(long fencingToken, Optional<String> value, Map<String, Object> metadata) {}
