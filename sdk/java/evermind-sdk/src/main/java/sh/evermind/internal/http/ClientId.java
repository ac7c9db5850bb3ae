package sh.evermind.internal.http;

import java.security.SecureRandom;
import java.util.HexFormat;
import java.util.TreeSet;

/** A random id and its sequence numbers, by which the cluster deduplicates retries. */
final class ClientId {
  /** The header lists the settled numbers between the open ones, in at most 16 ranges. */
  private static final int OPEN_MAX = 16;

  /** The cluster drops its record after 60 s. */
  private static final double IDLE_MAX_MS = 30_000;

  private static final SecureRandom RANDOM = new SecureRandom();

  final String hex;
  private final TreeSet<Long> open = new TreeSet<>();
  private long next = 1;
  private boolean isKnown;
  private Moment heard = Moment.now();

  ClientId() {
    byte[] bytes = new byte[16];
    RANDOM.nextBytes(bytes);
    hex = HexFormat.of().formatHex(bytes);
  }

  boolean hasRoomFor(int count) {
    return open.size() + count <= OPEN_MAX;
  }

  boolean isIdle() {
    return open.isEmpty() && heard.leftMs() < -IDLE_MAX_MS;
  }

  long begin() {
    open.add(next);
    return next++;
  }

  void settle(long sequence) {
    open.remove(sequence);
  }

  /** Records that the cluster has seen this id, so that requests no longer have {@code open}. */
  void markKnown() {
    isKnown = true;
    heard = Moment.now();
  }

  /** Returns the value of {@code Evermind-Operation} (docs/reference/clients.md). */
  String header(long sequence) {
    StringBuilder header = new StringBuilder().append(sequence).append('/').append(open.first());
    char separator = ';';
    for (long number : open) {
      Long higher = open.higher(number);
      long last = (higher == null ? next : higher) - 1;
      if (number < last) {
        header.append(separator).append(number + 1).append('-').append(last);
        separator = ',';
      }
    }
    return header.append(isKnown ? "" : ";open").toString();
  }
}
