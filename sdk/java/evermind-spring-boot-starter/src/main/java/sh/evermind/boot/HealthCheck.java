package sh.evermind.boot;

import java.util.Map;
import java.util.Optional;
import sh.evermind.LockClient;
import sh.evermind.LockRequest;
import sh.evermind.errors.EvermindException;

/**
 * A linearizable read, which needs a reachable node, a valid API key and a leader with a quorum.
 */
record HealthCheck(LockClient client, String key) {
  HealthCheck {
    // An invalid key should fail the start of the application, not its first check.
    LockRequest.of(key);
  }

  /**
   * Returns the details of a failure, or empty if the read succeeds within the client's timeout.
   */
  Optional<Map<String, String>> failure() {
    try {
      client.get(key);
      return Optional.empty();
    } catch (EvermindException e) {
      return Optional.of(Map.of("code", e.code(), "error", e.getMessage()));
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      return Optional.of(Map.of("code", "cancelled", "error", "the check was interrupted"));
    }
  }
}
