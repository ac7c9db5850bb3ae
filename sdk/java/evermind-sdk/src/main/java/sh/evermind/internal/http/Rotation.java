package sh.evermind.internal.http;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.StringJoiner;

/** Chooses the endpoints for the attempts of one renewal, and records the last result of each. */
final class Rotation {
  /** A handshake is not repeated for this long, because a fleet's handshakes overload a node. */
  private static final Duration HANDSHAKE_PATIENCE = Duration.ofSeconds(3);

  private final Endpoints endpoints;

  /** The endpoints that have had an attempt, the latest last. */
  private final List<Endpoint> tried = new ArrayList<>();

  private final Map<Endpoint, Failure> failedAt = new HashMap<>();
  private final Throttles throttles = new Throttles();
  private Throwable lastCause;

  Rotation(Endpoints endpoints) {
    this.endpoints = endpoints;
  }

  /**
   * Returns the best untried endpoint, or else the least recently tried, unless all are skipped.
   */
  Optional<Endpoint> next() {
    return endpoints.all().stream()
        .filter(endpoint -> !isSkipped(endpoint))
        .min(Comparator.comparingInt(tried::indexOf));
  }

  boolean isUntried(Endpoint endpoint) {
    return !tried.contains(endpoint);
  }

  void recordAttempt(Endpoint endpoint) {
    tried.remove(endpoint);
    tried.add(endpoint);
    failedAt.putIfAbsent(endpoint, Failure.UNANSWERED);
  }

  void recordFailure(Endpoint endpoint, Failure failure, Duration skipFor) {
    failedAt.put(endpoint, failure);
    throttles.add(endpoint, skipFor);
    if (failure.cause() != null) {
      lastCause = failure.cause();
    }
  }

  /** Returns a failure whose message has the last result of each endpoint. */
  Failure report() {
    StringJoiner message = new StringJoiner("; ");
    for (Endpoint endpoint : endpoints.all()) {
      message.add(endpoints.name(endpoint) + ": " + lastResult(endpoint));
    }
    return new Failure("unreachable", message.toString(), 0, Duration.ZERO, lastCause);
  }

  private String lastResult(Endpoint endpoint) {
    if (failedAt.containsKey(endpoint)) {
      return failedAt.get(endpoint).summary();
    }
    return endpoint.needsLookup() ? "the DNS lookup has not succeeded" : "not tried";
  }

  /** An endpoint without an address is skipped, so that a slow lookup delays no renewal. */
  private boolean isSkipped(Endpoint endpoint) {
    return endpoint.route == null
        || !throttles.remaining(endpoint).isZero()
        || (endpoints.count() > 1
            && endpoint.lane(Lane.Kind.RENEWALS).hasHandshakeYoungerThan(HANDSHAKE_PATIENCE));
  }
}
