package sh.evermind.internal.http;

import java.io.IOException;
import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import sh.evermind.internal.runtime.Moment;

/** The addresses of all URLs, best first. Slow nodes are last, the least recently marked first. */
final class Endpoints {
  private static final int ADDRESSES_MAX = 16;

  /** The other nodes may be unreachable, so a busy node is left at most this often. */
  private static final Duration MOVE_INTERVAL = Duration.ofMinutes(1);

  final LeaderSearch leaderSearch;
  private final Transport transport;
  private final List<Endpoint> order = new ArrayList<>();
  private final Set<URI> resolving = new HashSet<>();
  private Moment mayMoveAt = Moment.now();

  Endpoints(Transport transport, List<URI> urls) {
    this.transport = transport;
    leaderSearch = new LeaderSearch(transport.monitor, transport.sender, this);
    urls.forEach(url -> order.add(new Endpoint(transport, url, null)));
    // Otherwise all clients with the same list would start at one node, and fail over to one node.
    Collections.shuffle(order);
  }

  int count() {
    return order.size();
  }

  List<Endpoint> all() {
    return List.copyOf(order);
  }

  Endpoint best() {
    return order.get(0);
  }

  /** Returns the URL of an endpoint, with its address if the URL has several. */
  String name(Endpoint endpoint) {
    return of(endpoint.url).size() > 1
        ? endpoint.url + " at " + endpoint.route.address().getAddress().getHostAddress()
        : endpoint.url.toString();
  }

  /** Returns an endpoint, or the best endpoint if that is null, slow or no longer in use. */
  Endpoint orBest(Endpoint endpoint) {
    return endpoint != null && !endpoint.isSlow && order.contains(endpoint) ? endpoint : best();
  }

  /** Moves all calls away from a node after a late or failed request. */
  void markSlow(Endpoint endpoint) {
    endpoint.isSlow = true;
    if (order.remove(endpoint)) {
      order.add(endpoint);
    }
    if (endpoint != best()) {
      endpoint.queued().forEach(attempt -> attempt.call.move());
    }
    if (endpoint.route != null) {
      resolve(endpoint.url);
    }
  }

  void markHealthy(Endpoint endpoint) {
    if (endpoint.isSlow) {
      endpoint.isSlow = false;
      sort();
    }
  }

  /** Sends new calls to a node, unless a lookup has removed it. */
  void prefer(Endpoint endpoint) {
    if (order.remove(endpoint)) {
      endpoint.isSlow = false;
      order.add(0, endpoint);
    }
  }

  void leaveBusyNode() {
    if (mayMoveAt.isPast()) {
      mayMoveAt = Moment.after(MOVE_INTERVAL);
      // If the busy node is the leader, a search would bring the client back, and it could not
      // leave again for a minute. So the search pauses.
      leaderSearch.pauseUntil(mayMoveAt);
      markSlow(best());
    }
  }

  /** Returns true if the first lookup of the endpoint's name has not ended. */
  boolean awaitsLookup(Endpoint endpoint) {
    return endpoint.needsLookup() && resolving.contains(endpoint.url);
  }

  /** Starts a lookup, unless one is in progress. */
  void resolve(URI url) {
    if (resolving.add(url)) {
      Endpoint first = of(url).get(0);
      // If an address or an earlier lookup has failed, this lookup must bypass the JVM's cache,
      // which also keeps failures.
      boolean isInDoubt = first.route != null || first.isSlow;
      transport.monitor.offload(() -> lookUp(url, isInDoubt));
    }
  }

  /** Starts a lookup for each URL that has no address yet, so that a failover needs none. */
  void resolveMissing() {
    for (Endpoint endpoint : order) {
      if (endpoint.route == null) {
        resolve(endpoint.url);
      }
    }
  }

  void retire() {
    leaderSearch.stop();
    order.forEach(Endpoint::retire);
  }

  /** Runs in an I/O thread. */
  private void lookUp(URI url, boolean isInDoubt) {
    List<Route> routes;
    try {
      routes = Route.resolve(url, isInDoubt);
    } catch (IOException | RuntimeException e) {
      transport.monitor.run(() -> failUnresolved(url, NetworkErrors.explain(url.toString(), e)));
      return;
    }
    transport.monitor.run(() -> update(url, routes));
  }

  private void update(URI url, List<Route> routes) {
    resolving.remove(url);
    List<Route> added = new ArrayList<>(routes);
    Collections.shuffle(added);
    for (Endpoint endpoint : of(url)) {
      if (endpoint.route == null) {
        endpoint.resolved(added.remove(0));
      } else if (!added.remove(endpoint.route)) {
        order.remove(endpoint);
        endpoint.retire();
      }
    }
    int room = ADDRESSES_MAX - of(url).size();
    for (Route route : added.subList(0, Math.min(room, added.size()))) {
      order.add(new Endpoint(transport, url, route));
    }
    sort();
    of(url).forEach(leaderSearch::include);
  }

  /**
   * Fails the attempts that await the first address of a name. If an earlier lookup succeeded, its
   * addresses stay in use.
   */
  private void failUnresolved(URI url, Failure failure) {
    resolving.remove(url);
    Endpoint endpoint = of(url).get(0);
    if (endpoint.route == null) {
      endpoint.queued().forEach(attempt -> attempt.complete(Reply.failed(failure)));
      markSlow(endpoint);
    }
  }

  private List<Endpoint> of(URI url) {
    return order.stream().filter(endpoint -> endpoint.url.equals(url)).toList();
  }

  private void sort() {
    order.sort((a, b) -> Boolean.compare(a.isSlow, b.isSlow));
  }
}
