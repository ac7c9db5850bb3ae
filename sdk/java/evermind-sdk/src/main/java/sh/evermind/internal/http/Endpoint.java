package sh.evermind.internal.http;

import java.net.URI;
import java.util.ArrayList;
import java.util.EnumMap;
import java.util.List;
import java.util.Map;

/** One address of a URL, with its lanes. */
final class Endpoint {
  final URI url;

  /** Null until the name is resolved. Attempts wait in the lanes until then. */
  Route route;

  boolean isSlow;
  private final Map<Lane.Kind, Lane> lanes = new EnumMap<>(Lane.Kind.class);

  Endpoint(Transport transport, URI url, Route route) {
    this.url = url;
    this.route = route;
    for (Lane.Kind kind : Lane.Kind.values()) {
      lanes.put(kind, new Lane(transport, this, kind));
    }
  }

  Lane lane(Lane.Kind kind) {
    return lanes.get(kind);
  }

  /** Returns the attempts that have not been sent. */
  List<Attempt> queued() {
    List<Attempt> attempts = new ArrayList<>();
    lanes.values().forEach(lane -> attempts.addAll(lane.queue));
    return attempts;
  }

  void resolved(Route first) {
    route = first;
    lanes.values().forEach(Lane::dispatch);
  }

  /** Closes each connection as soon as it is idle. */
  void retire() {
    lanes.values().forEach(Lane::retire);
  }
}
