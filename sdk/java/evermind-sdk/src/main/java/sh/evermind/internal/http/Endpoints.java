package sh.evermind.internal.http;

import java.util.List;
import java.util.concurrent.ThreadLocalRandom;

/**
 * The endpoints in round-robin order. A turn is a counter whose value modulo the number of
 * endpoints is the index, so a slow call cannot undo the choice of a more recent call.
 */
final class Endpoints {
  /** The other nodes may be unreachable, so a busy node is left at most this often. */
  private static final double MOVE_EVERY_MS = 60_000;

  private final List<String> urls;
  private long current;
  private double movedAt = Double.NEGATIVE_INFINITY;

  Endpoints(List<String> urls) {
    this.urls = urls;
    // Otherwise all clients with the same list would use its first node.
    current = ThreadLocalRandom.current().nextInt(urls.size());
  }

  int count() {
    return urls.size();
  }

  long current() {
    return current;
  }

  String url(long turn) {
    return urls.get((int) (turn % urls.size()));
  }

  /** Returns the turn to try after a failure at this turn. */
  long after(long turn) {
    return Math.max(turn + 1, current);
  }

  void stay(long turn) {
    current = Math.max(current, turn);
  }

  void leave(long turn) {
    if (current == turn) {
      current++;
    }
  }

  void leaveBusyNode() {
    if (Moment.millis() - movedAt >= MOVE_EVERY_MS) {
      movedAt = Moment.millis();
      current++;
    }
  }
}
