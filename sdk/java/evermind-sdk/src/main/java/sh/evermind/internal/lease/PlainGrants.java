package sh.evermind.internal.lease;

import java.util.LinkedHashMap;
import java.util.Map;
import sh.evermind.internal.runtime.Moment;

/**
 * The latest grants that are not renewed and not released. At a shutdown, a framework interrupts
 * their threads and closes the client at once, so closing gives those threads time to release.
 */
public final class PlainGrants {
  private static final int COUNT_MAX = 1_024;

  private record Entry(Thread acquirer, Moment deadline) {}

  private final Map<String, Entry> byUuid = new LinkedHashMap<>();

  synchronized void add(String uuid, Thread acquirer, Moment deadline) {
    byUuid.put(uuid, new Entry(acquirer, deadline));
    if (byUuid.size() > COUNT_MAX) {
      byUuid.remove(byUuid.keySet().iterator().next());
    }
  }

  /** Records an extension. Any thread may call this. */
  public synchronized void extend(String uuid, Moment deadline) {
    byUuid.computeIfPresent(uuid, (key, old) -> new Entry(old.acquirer, deadline));
  }

  /** Records the start of a release. */
  public synchronized void remove(String uuid) {
    byUuid.remove(uuid);
  }

  synchronized boolean isAnyHeldByAnotherThread(Thread closer) {
    return byUuid.values().stream()
        .filter(entry -> entry.acquirer != closer)
        .anyMatch(entry -> entry.acquirer.isAlive() && !entry.deadline.isPast());
  }
}
