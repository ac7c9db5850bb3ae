package sh.evermind.internal.lease;

import com.grack.nanojson.JsonArray;
import com.grack.nanojson.JsonObject;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import sh.evermind.internal.http.Call;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Reply;

/** A session that the client keeps alive. */
public final class KeptSession implements Renewal.Target {
  static final Failure CLOSED = Failure.of("lock_lost", "the session was closed");

  public final Loss loss;

  /** The secret that authorizes use of the session. */
  String id;

  /** The held locks, by fencing token. */
  final Map<Long, Hold> holds = new HashMap<>();

  private final Core core;
  private Renewal renewal;

  /** The forced releases that the last keep-alive listed, and the number that it counted. */
  private Set<Long> listed = Set.of();

  private long forcedCount;
  private int gaps;
  private boolean isClosed;

  public KeptSession(Core core) {
    this.core = core;
    loss = new Loss(core.loop);
  }

  /** Opens the session, and returns the task that cancels the request. */
  public Runnable open(long ttlMs, Consumer<Reply> done) {
    JsonObject body = new JsonObject(Map.of("ttl", ttlMs));
    if (core.owner != null) {
      body.put("owner", core.owner);
    }
    return core.transport.start(
        Call.post(Call.OPEN_SESSION, body), reply -> done.accept(begin(reply, ttlMs)));
  }

  /** Returns the time for which the session is certain to last. Any thread may call this. */
  public double remainingMs() {
    return loss.failure() == null ? renewal.leftMs() : 0;
  }

  /** Ends the session and its locks. A second call has no effect. It cannot be cancelled. */
  public Runnable close(Consumer<Reply> done) {
    lose(CLOSED);
    if (isClosed) {
      done.accept(Reply.failed(CLOSED));
    } else {
      isClosed = true;
      core.transport.start(post("/v1/sessions/close").cleanUp(), done);
    }
    return () -> {};
  }

  @Override
  public Call renewal(boolean isConfirmation) {
    return post(Call.KEEP_ALIVE);
  }

  @Override
  public void accept(Reply reply) {
    if (reply.failedWith("session_not_found")) {
      lose(reply.failure());
      return;
    }
    renewal.record(reply);
    if (reply.failure() == null) {
      if (reply.body().getBoolean("preferOtherNode")) {
        core.transport.leaveBusyNode();
      }
      noteForcedReleases(reply.body());
    }
  }

  @Override
  public void lose(Failure cause) {
    renewal.stop();
    core.sessions.remove(this);
    loss.signal("the session has ended", cause);
    List.copyOf(holds.values()).forEach(hold -> hold.lose(cause));
  }

  /** Signals the loss if the deadline has passed. */
  void check() {
    renewal.check();
  }

  /** Returns the number of keep-alives that counted more forced releases than they listed. */
  int gaps() {
    return gaps;
  }

  private Reply begin(Reply raw, long ttlMs) {
    Reply reply = raw.requireNumbers("expiresIn");
    if (reply.failure() != null) {
      return reply;
    }
    id = reply.body().getString("id");
    if (id == null) {
      return Reply.failed(Failure.NOT_UNDERSTOOD);
    }
    core.sessions.add(this);
    renewal = new Renewal(core, this, ttlMs, reply.deadline());
    renewal.tick();
    return loss.failure() == null ? reply : Reply.failed(loss.failure());
  }

  private void noteForcedReleases(JsonObject body) {
    Set<Long> tokens = new HashSet<>();
    for (Object item : body.getArray("forceReleased", new JsonArray())) {
      if (item instanceof JsonObject release) {
        long token = release.getLong("fencingToken");
        tokens.add(token);
        if (holds.containsKey(token)) {
          String why = "it was released by force: " + release.getString("reason", "");
          holds.get(token).lose(Failure.of("force_released", why));
        }
      }
    }
    long count = body.getLong("forceReleaseCount");
    if (count - forcedCount > tokens.stream().filter(token -> !listed.contains(token)).count()) {
      gaps++;
      List.copyOf(holds.values()).forEach(Hold::check);
    }
    if (count >= forcedCount) {
      forcedCount = count;
      listed = tokens;
    }
  }

  private Call post(String path) {
    return Call.post(path, new JsonObject(Map.of("session", id)));
  }
}
