package sh.evermind.internal.http;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;

/** Chooses the endpoints for the requests of one call. */
final class Itinerary {
  private final Endpoints endpoints;
  private final Failures failures;

  /** The endpoint for new calls when this call began. */
  private final Endpoint origin;

  /** The endpoints that a waiting acquire has tried since it was last heard, the latest last. */
  private final List<Endpoint> tried = new ArrayList<>();

  private final Throttles throttles = new Throttles();

  Itinerary(Endpoints endpoints, Failures failures) {
    this.endpoints = endpoints;
    this.failures = failures;
    origin = endpoints.best();
  }

  /** Returns the endpoint for the attempt after the latest, given the call's open attempts. */
  Endpoint next(Attempt latest, List<Attempt> open) {
    if (latest.isWait()) {
      tried.remove(latest.lane.endpoint);
      tried.add(latest.lane.endpoint);
    }
    Comparator<Endpoint> order = Comparator.comparing(throttles::remaining);
    if (latest.isWait() && latest.mayWait()) {
      // A wait that was not heard marks no node as slow, so the endpoints take turns.
      order = order.thenComparingInt(tried::indexOf);
    } else {
      order =
          order.thenComparing(
              e -> failures.excludes(e) || open.stream().anyMatch(a -> a.lane.endpoint == e));
    }
    return Collections.min(endpoints.all(), order);
  }

  /** Records the {@code Retry-After} of a proxy, which applies only to its endpoint. */
  void recordFailure(Endpoint endpoint, Failure failure) {
    if (failure.isForeign()) {
      throttles.add(endpoint, failure.requestedDelay());
    }
  }

  /** Returns the time until the proxy of any endpoint accepts another request. */
  Duration leastDelay() {
    return Collections.min(endpoints.all().stream().map(throttles::remaining).toList());
  }

  /** Records that a waiting acquire was heard or answered. New calls follow it to that node. */
  void recordResponse(Endpoint endpoint) {
    tried.clear();
    // A call from before a move must not undo the move.
    if (endpoint != origin && origin == endpoints.best()) {
      endpoints.prefer(endpoint);
    }
  }
}
