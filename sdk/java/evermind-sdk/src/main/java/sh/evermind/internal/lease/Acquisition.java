package sh.evermind.internal.lease;

import com.grack.nanojson.JsonObject;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.function.Consumer;
import sh.evermind.internal.http.Call;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Moment;
import sh.evermind.internal.http.Reply;

/** One acquire. It releases its own uuid if it fails in a way that may have left a grant. */
public final class Acquisition {
  /** The server's limits on one wait. */
  private static final double WINDOW_MAX_MS = 600_000;

  private static final double MULTI_KEY_WINDOW_MAX_MS = 60_000;
  private static final double RELEASE_AGAIN_MS = 500;

  /** The keys, with the client's prefix. */
  public final List<String> keys;

  public final String uuid;
  final Core core;

  /** The lock's session, or null. */
  final KeptSession session;

  /** The moment before the latest call. Earlier calls were refused. */
  Moment started;

  final Thread acquirer = Thread.currentThread();
  private final boolean ownsUuid;
  private final JsonObject body;
  private final double waitMs;
  private Call call;
  private Hold hold;

  /**
   * Prepares the request, in the application's thread.
   *
   * @param uuid the caller's uuid, or null
   * @param isRenewed true for a lock that renews itself, whose uuid is always made unique
   */
  public Acquisition(
      Core core,
      KeptSession session,
      List<String> keys,
      Map<String, Object> fields,
      double waitMs,
      String uuid,
      boolean isRenewed) {
    this.core = core;
    this.session = session;
    this.keys = keys;
    this.waitMs = waitMs;
    ownsUuid = uuid == null || isRenewed;
    this.uuid = ownsUuid ? (uuid == null ? "" : uuid + ".") + UUID.randomUUID() : uuid;
    body = new JsonObject(fields);
    body.put("uuid", this.uuid);
    boolean isMultiKey = keys.size() > 1;
    body.put(isMultiKey ? "keys" : "key", isMultiKey ? keys : keys.get(0));
    if (session != null) {
      body.put("session", session.id);
    } else if (core.owner != null) {
      body.putIfAbsent("owner", core.owner);
    }
  }

  /** Starts the acquire, and returns the task that cancels it. */
  public Runnable start(Consumer<Reply> done) {
    return waitMs > 0 ? Waiter.start(this, waitMs, done) : send(0, done);
  }

  /** Sends a call that waits in the cluster for this time, and returns the task that cancels it. */
  Runnable send(double windowMs, Consumer<Reply> done) {
    started = Moment.now();
    call = Call.post(Call.ACQUIRE, body);
    call.waitFor(windowMs, keys.size() > 1 ? MULTI_KEY_WINDOW_MAX_MS : WINDOW_MAX_MS);
    if (!ownsUuid) {
      // That uuid may have held the lock before, so the client must not release it after a
      // cancellation. The server can tell, and does so if the connection closes.
      call.alone();
    }
    return core.transport.start(call, reply -> done.accept(conclude(reply)));
  }

  /** Like {@link #start}, and keeps the grant alive as {@link #hold()}. */
  public Runnable startAndKeep(Consumer<Reply> done) {
    int gaps = session == null ? 0 : session.gaps();
    return start(
        reply -> {
          if (reply.failure() != null) {
            done.accept(reply);
            return;
          }
          hold = session == null ? new LeasedHold(this, reply) : new SessionHold(this, reply, gaps);
          Failure loss = hold.begin();
          done.accept(loss == null ? reply : Reply.failed(loss));
        });
  }

  /** Returns the held lock to the thread that has awaited {@link #startAndKeep}. */
  public Hold hold() {
    return hold;
  }

  /**
   * Releases the uuid within 2 s. The lock of a session has no lease that would end it, so its
   * release is repeated in the background until it is confirmed or the session ends.
   */
  void release(long afterMs, Consumer<Reply> done) {
    Call release = Call.post(Call.RELEASE, releaseBody(keys.get(0), uuid, afterMs)).cleanUp();
    core.transport.start(
        hold == null ? release.settling(call) : release,
        reply -> {
          if (session != null && reply.failure() != null && mayLeaveGrant(reply.failure())) {
            core.loop.after(RELEASE_AGAIN_MS, () -> releaseAgain(afterMs));
          }
          done.accept(reply);
        });
  }

  /** Returns the body of a release. One key is enough for a multi-key grant. */
  public static JsonObject releaseBody(String key, String uuid, long afterMs) {
    JsonObject body = new JsonObject(Map.of("key", key, "uuid", uuid));
    if (afterMs > 0) {
      body.put("after", afterMs);
    }
    return body;
  }

  /** A refusal by a proxy says nothing about the lock, or about earlier attempts. */
  private static boolean mayLeaveGrant(Failure failure) {
    return failure.isUnsure() || failure.isForeign();
  }

  private void releaseAgain(long afterMs) {
    if (session.loss.failure() == null) {
      release(afterMs, reply -> {});
    }
  }

  private Reply conclude(Reply raw) {
    Reply reply = raw.requireNumbers("expiresIn", "waited", "fencingToken");
    JsonObject body = reply.body();
    boolean isGrant = body.getBoolean("acquired") && body.getObject("config") != null;
    Failure failure =
        reply.failure() == null && !isGrant ? Failure.NOT_UNDERSTOOD : reply.failure();
    if (failure == null) {
      return reply;
    }
    if (ownsUuid && mayLeaveGrant(failure) && call.hasStarted()) {
      Runnable abandon = () -> release(0, ignored -> {});
      // A batch stays open for its other calls, so the server does not notice the cancellation.
      call.onLateSuccess(abandon);
      abandon.run();
    }
    return Reply.failed(failure.status() == 423 ? named(failure, body) : failure);
  }

  /** Adds the lock and its holder to the message of a refusal. */
  private Failure named(Failure failure, JsonObject body) {
    JsonObject holder = body.getObject("holder", new JsonObject());
    String key = holder.getString("key", String.join(", ", keys));
    String by = holder.has("owner") ? ", held by \"" + holder.getString("owner") + '"' : "";
    return failure.withMessage(failure.message() + " (lock \"" + key + '"' + by + ")");
  }
}
