package sh.evermind;

import com.grack.nanojson.JsonArray;
import com.grack.nanojson.JsonObject;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Queue;
import sh.evermind.errors.AuthenticationException;
import sh.evermind.events.LockEvent;
import sh.evermind.events.LockWatcher;
import sh.evermind.events.WatchRequest;
import sh.evermind.internal.http.CallSpec;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.lease.Core;
import sh.evermind.internal.lease.Outages;
import sh.evermind.internal.runtime.Moment;

/** Reads events by long polling, which also works through proxies that buffer responses. */
final class Feed implements LockWatcher {
  /**
   * The duration of a long poll. A poll has no heartbeats, so only its response shows that a node
   * is alive. It is short enough that two unanswered polls fit into the default lease.
   */
  private static final Duration POLL = Duration.ofSeconds(3);

  /** The time limit of a long poll. It leaves time for the response after the poll's window. */
  private static final Duration POLL_MAX = POLL.plusMillis(1_500);

  /** A watcher has no time limit. It logs a warning after each such period of failures. */
  private static final Duration WARN_AFTER = Duration.ofSeconds(30);

  private final Core core;
  private final WatchRequest request;
  private final Queue<LockEvent> unread = new ArrayDeque<>();

  /** The fencing tokens in the latest snapshot, by key. */
  private final Map<String, List<Long>> listed = new HashMap<>();

  private String cursor;
  private CallSpec previous;

  Feed(Core core, WatchRequest request) throws InterruptedException {
    this.core = core;
    this.request = request;
    cursor = request.cursor().orElse(null);
    if (cursor == null) {
      restart();
    }
  }

  @Override
  public LockEvent next() throws InterruptedException {
    while (unread.isEmpty()) {
      JsonObject page;
      try {
        page = poll(POLL);
      } catch (AuthenticationException e) {
        // A token can expire during a poll. Only the refusal of a read that does not wait is final.
        page = poll(Duration.ZERO);
      }
      if (page == null) {
        restart();
      } else {
        List<JsonObject> events = objects(page, "events");
        cursor = cursorOf(page);
        events.stream().map(this::event).filter(this::isAfterSnapshot).forEach(unread::add);
      }
    }
    return unread.remove();
  }

  private JsonObject poll(Duration wait) throws InterruptedException {
    var query = Map.of("after", cursor, "wait", String.valueOf(wait.toMillis()));
    return read("/v1/events", query, "cursor_gone");
  }

  /** Starts at the present. The state changes only after all reads, which may be interrupted. */
  private void restart() throws InterruptedException {
    // The cursor comes first, so that no change after `lagged` or the snapshot is missed.
    String now = cursorOf(read("/v1/events", Map.of("wait", "0"), ""));
    List<JsonObject> locks = request.hasSnapshot() ? readLocks() : List.of();
    if (cursor != null) {
      unread.add(event(new JsonObject(Map.of("type", "lagged"))));
    }
    cursor = now;
    listed.clear();
    // A lock with `delay` has expired, and has no holder.
    locks.stream().filter(lock -> !lock.has("delay")).forEach(this::list);
    if (request.hasSnapshot()) {
      unread.add(event(new JsonObject(Map.of("type", "progress", "cursor", now))));
    }
  }

  private List<JsonObject> readLocks() throws InterruptedException {
    if (!request.isPrefix()) {
      return Optional.ofNullable(read("/v1/locks", Map.of(), "lock_not_found")).stream().toList();
    }
    List<JsonObject> locks = new ArrayList<>();
    Map<String, String> query = new HashMap<>(Map.of("limit", "1000"));
    do {
      JsonObject page = read("/v1/locks", query, "");
      locks.addAll(objects(page, "locks"));
      query.put("cursor", page.getString("cursor"));
    } while (query.get("cursor") != null);
    return locks;
  }

  private void list(JsonObject lock) {
    String key = lock.getString("key", "");
    for (JsonObject holder : lock.has("holders") ? objects(lock, "holders") : List.of(lock)) {
      holder.put("type", "held");
      holder.put("key", key);
      unread.add(event(holder));
      listed
          .computeIfAbsent(core.withoutPrefix(key), any -> new ArrayList<>())
          .add(holder.getLong("fencingToken"));
    }
  }

  /** Returns false for an event that the snapshot reflects, which is newer than its cursor. */
  private boolean isAfterSnapshot(LockEvent event) {
    List<Long> tokens = listed.get(event.key().orElse(null));
    long token = event.fencingToken();
    return tokens == null
        || token == 0
        || token > Collections.max(tokens)
        || (!event.type().equals("granted") && tokens.contains(token));
  }

  /** Reads until it succeeds. Returns null after the error code {@code absent}. */
  private JsonObject read(String path, Map<String, String> parameters, String absent)
      throws InterruptedException {
    Map<String, String> query = new HashMap<>(parameters);
    String name = core.prefix + request.name();
    if (!name.isEmpty()) {
      query.put(request.isPrefix() ? "prefix" : "key", name);
    }
    return Outages.retry(() -> {
      CallSpec spec = CallSpec.get(path, query).until(Moment.after(WARN_AFTER));
      if (previous != null) {
        // Any node has the events, so watchers do not follow their client to the leader.
        spec.stayWith(previous);
      }
      previous = spec;
      boolean isPoll = query.containsKey("after");
      Reply reply = core.call(isPoll ? spec.longPoll(POLL_MAX) : spec);
      return reply.failedWith(absent) ? null : reply.orThrow();
    });
  }

  private static String cursorOf(JsonObject page) {
    if (page.get("cursor") instanceof String cursor) {
      return cursor;
    }
    throw Failure.NOT_UNDERSTOOD.toException();
  }

  private static List<JsonObject> objects(JsonObject parent, String name) {
    if (parent.get(name) instanceof JsonArray items
        && items.stream().allMatch(JsonObject.class::isInstance)) {
      return items.stream().map(JsonObject.class::cast).toList();
    }
    throw Failure.NOT_UNDERSTOOD.toException();
  }

  private static LockEvent.Forced forced(JsonObject forced) {
    return new LockEvent.Forced(
        forced.getString("by", ""), Optional.ofNullable(forced.getString("reason")));
  }

  private LockEvent event(JsonObject event) {
    return new LockEvent(
        event.getString("type", ""),
        Optional.ofNullable(event.getString("key")).map(core::withoutPrefix),
        event.getLong("fencingToken"),
        Optional.ofNullable(event.getString("owner")),
        LockInfo.metadata(event),
        event.getBoolean("released"),
        Optional.ofNullable(core.freezeOf(event)),
        Optional.ofNullable(event.getString("outcome"))
            .map(name -> new Outcome(name.equals("success"), event.getString("outcomeMessage"))),
        Optional.ofNullable(event.getObject("forced")).map(Feed::forced),
        Duration.ofMillis(event.getLong("waitedMs")),
        Optional.ofNullable(event.getString("cursor")));
  }
}
