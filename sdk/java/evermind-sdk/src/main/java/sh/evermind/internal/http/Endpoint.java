package sh.evermind.internal.http;

import java.net.URI;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.EnumMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import sh.evermind.internal.runtime.Moment;

/** One address of a URL, with its lanes and the idle connections that they share. */
final class Endpoint {
  /** The requests that all lanes together can have in flight. */
  private static final int IDLE_MAX = 24;

  private static final Pattern IP_LITERAL = Pattern.compile("([\\d.]+|\\[.*])(:\\d*)?");

  final URI url;

  /** Null until the name is resolved. Attempts wait in the lanes until then. */
  Route route;

  boolean isSlow;

  /** The late requests that were kept open. Some may have ended since. */
  final Deque<Exchange> late = new ArrayDeque<>();

  private final Map<Lane.Kind, Lane> lanes = new EnumMap<>(Lane.Kind.class);
  private final Deque<Connection> idle = new ArrayDeque<>();
  private boolean isRetired;
  private Moment reconnectAt = Moment.now();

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

  /** An IP literal also has no route at first, until a thread has asked for its proxy. */
  boolean needsLookup() {
    return route == null && !IP_LITERAL.matcher(url.getRawAuthority()).matches();
  }

  void resolved(Route first) {
    route = first;
    lanes.values().forEach(Lane::dispatch);
  }

  /** Returns the connection that was used last, or else a new one. It never waits. */
  Connection borrow(Batch batch) {
    if (!idle.isEmpty()
        && idle.peek().needsCheck()
        && batch.attempts.stream().anyMatch(attempt -> attempt.spec.deliveries > 0)) {
      // A NAT gateway that dropped the connection of the earlier request has dropped these too.
      closeIdle();
    }
    return idle.isEmpty() ? new Connection(route) : idle.pop();
  }

  void giveBack(Connection connection) {
    if (connection.isReusable() && !isRetired && idle.size() < IDLE_MAX) {
      idle.push(connection);
    } else {
      connection.close();
    }
  }

  void closeIdle() {
    idle.forEach(Connection::close);
    idle.clear();
  }

  /** Closes the idle connections, at most once in each interval. */
  void reconnect(Duration interval) {
    if (reconnectAt.isPast()) {
      reconnectAt = Moment.after(interval);
      closeIdle();
    }
  }

  /** Closes each connection as soon as it is idle. */
  void retire() {
    isRetired = true;
    closeIdle();
  }
}
