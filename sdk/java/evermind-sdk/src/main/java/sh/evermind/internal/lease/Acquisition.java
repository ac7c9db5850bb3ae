package sh.evermind.internal.lease;

import com.grack.nanojson.JsonObject;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.BiFunction;
import java.util.function.Consumer;
import java.util.function.Supplier;
import sh.evermind.events.Telemetry;
import sh.evermind.internal.Arguments;
import sh.evermind.internal.http.CallSpec;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.runtime.Durations;
import sh.evermind.internal.runtime.Entropy;
import sh.evermind.internal.runtime.Moment;

/** One acquire. It releases its own uuid if it fails in a way that may have left a grant. */
public final class Acquisition {
  /** The server's limits on one wait. */
  private static final Duration WINDOW_MAX = Duration.ofMinutes(10);

  /** The longest window that the server allows for several keys. */
  private static final Duration MULTI_KEY_WINDOW_MAX = Duration.ofMinutes(1);

  /** The server's default, which only a plain acquire gets. */
  private static final long DEFAULT_LEASE_MS = 10_000;

  /** The default lease of a lock that renews itself. */
  private static final long DEFAULT_RENEWED_LEASE_MS = 30_000;

  /** The ways to keep a grant. */
  public enum Kind {
    PLAIN,
    RENEWED,
    CANDIDATE
  }

  /**
   * The caller's request.
   *
   * @param keys the keys, without the client's prefix
   * @param fields the fields of the request, with the client's own options {@code minHold}, {@code
   *     ignoreFreezes} and {@code outlastsClose}
   * @param hasOwnWait false if the wait is the default of the method
   * @param uuid the caller's uuid, or null
   */
  public record Terms(
      List<String> keys,
      boolean isPool,
      Map<String, Object> fields,
      Duration maxWait,
      boolean hasOwnWait,
      String uuid) {}

  /** The keys, without the client's prefix. Once a pool is granted, only its member. */
  public volatile List<String> keys;

  /** The fields that record an outcome with the release. Any thread may set them. */
  public volatile Map<String, String> outcome = Map.of();

  /** True if the lock stays held after the client is closed, until its release. */
  public volatile boolean outlastsClose;

  public final String uuid;
  public final Core core;

  /** The lock's session, or null. */
  final KeptSession session;

  /** The stage of an adoption that renews itself, or null. */
  final Stage stage;

  /** The time from the grant for which the lock stays closed, or zero. */
  final Duration minHold;

  final boolean isPool;
  final boolean isAdoption;
  final Duration wait;
  Moment waitEnd;

  /** The moment before the latest call. Earlier calls were refused. */
  Moment started;

  /** The thread that waits for the lock, or null for a future. */
  Thread acquirer = Thread.currentThread();

  /** True if the caller has got an error, so that a grant would have no holder. */
  volatile boolean isAbandoned;

  /** Cancels the request or the pause in progress, before the caller has its result. */
  Runnable cancelStep = () -> {};

  private final Moment created = Moment.now();
  private final Kind kind;
  private final boolean ownsUuid;
  private final JsonObject body;
  private final Telemetry.Acquire span;
  private final String traceparent;
  private final Duration lease;
  private CallSpec spec;
  private Hold hold;

  /** Prepares the request, in the application's thread. */
  public Acquisition(Core core, KeptSession session, Terms terms, Kind kind) {
    this.core = core;
    this.session = session;
    this.kind = kind;
    keys = terms.keys;
    isPool = terms.isPool;
    isAdoption = terms.fields.containsKey("adopt");
    // An adoption continues an existing grant, so only its stage waits. With a wait, the call would
    // keep retrying through the hold-off of a restore, and after grant_ended, which is final for an
    // adoption.
    wait = isAdoption ? Duration.ZERO : terms.maxWait;
    waitEnd = created.plus(wait);
    ownsUuid = terms.uuid == null || (kind != Kind.PLAIN && !isAdoption);
    uuid = ownsUuid ? (terms.uuid == null ? "" : terms.uuid + ".") + Entropy.uuid() : terms.uuid;
    body = new JsonObject(terms.fields);
    body.keySet().removeAll(List.of("minHold", "ignoreFreezes", "outlastsClose"));
    outlastsClose = terms.fields.containsKey("outlastsClose");
    Arguments.require(
        !outlastsClose || (kind != Kind.PLAIN && session == null),
        "only a lock that renews its own lease can outlast a close; hint: use the client's lock");
    minHold = Duration.ofMillis((long) terms.fields.getOrDefault("minHold", 0L));
    Arguments.require(
        kind != Kind.PLAIN || minHold.isZero(),
        "a plain acquire has no minimum hold time; hint: use withLease, and release with a delay");
    Arguments.require(
        isAdoption || !terms.fields.containsKey("ignoreFreezes"),
        "only a stage can ignore a freeze; hint: add adopting to the request");
    body.put("uuid", uuid);
    if (keys.size() > 1) {
      body.put(
          isPool ? "anyOf" : "keys",
          keys.stream().map(key -> Arguments.key(core.prefix, key)).toList());
    } else {
      body.put("key", Arguments.key(core.prefix, keys.get(0)));
    }
    if (session != null) {
      body.put("session", session.id);
    } else if (core.owner != null) {
      body.putIfAbsent("owner", core.owner);
    }
    if (kind == Kind.CANDIDATE) {
      // The cluster tells a standby from a stuck waiter by this member.
      JsonObject metadata = new JsonObject(Map.of("election", true));
      metadata.putAll(body.getObject("metadata", new JsonObject()));
      body.put("metadata", metadata);
    }
    if (kind != Kind.PLAIN && session == null && !body.has("noExpiry")) {
      long maxHoldMs = body.getLong("maxHold", Long.MAX_VALUE);
      body.putIfAbsent("lease", Math.min(DEFAULT_RENEWED_LEASE_MS, maxHoldMs));
    }
    lease =
        session == null && !body.has("noExpiry")
            ? Duration.ofMillis(body.getLong("lease", DEFAULT_LEASE_MS))
            : Durations.FOREVER;
    // The first lease keeps the lock for its minimum hold time even if the holder crashes.
    long coveredMs = Math.min(minHold.toMillis(), body.getLong("maxHold", Long.MAX_VALUE));
    if (coveredMs > lease.toMillis()) {
      body.put("lease", coveredMs);
    }
    stage =
        isAdoption && kind != Kind.PLAIN ? new Stage(this, terms, body.getString("owner")) : null;
    span = core.reporter.ask(hook -> hook.acquireStarted(keys.get(0)));
    traceparent =
        core.reporter.traceparent(
            hook -> span == null ? hook.traceparent() : span.traceparent().or(hook::traceparent));
  }

  /** Acquires in an application thread. An interrupt cancels the acquire. */
  public <T> T await(BiFunction<Acquisition, Reply, T> result) throws InterruptedException {
    if (Thread.interrupted()) {
      report(Failure.CANCELLED);
      throw new InterruptedException();
    }
    try {
      return result.apply(this, core.callers.await(this::start));
    } catch (Throwable e) {
      isAbandoned = true;
      throw e;
    }
  }

  /** Acquires in an application thread, and preserves its interrupt status. */
  public <T> T awaitUninterruptibly(BiFunction<Acquisition, Reply, T> result) {
    return handOver(() -> result.apply(this, core.callers.awaitUninterruptibly(this::start)));
  }

  /** Starts the acquire from an application thread. A grant that is not delivered is released. */
  public <T> CompletableFuture<T> submit(BiFunction<Acquisition, Reply, T> result) {
    acquirer = null;
    return core.callers.submit(
        this::start, reply -> handOver(() -> result.apply(this, reply)), this::cleanUp);
  }

  /** Returns the held lock after a success, unless the acquire is plain. */
  public Hold hold() {
    return hold;
  }

  /** Starts the release of the grant. */
  public Release release(Duration after, String trace) {
    core.plainGrants.remove(uuid);
    // The caller may have extended a plain grant, and may use its own uuid again.
    Duration longest = kind == Kind.PLAIN ? Durations.max(lease, Duration.ofDays(1)) : firstLease();
    Duration limit = ownsUuid ? longest : Duration.ZERO;
    if (stage != null) {
      stage.setOmitted(false);
    }
    return Release.start(
        core, () -> releaseCall(after).traced(trace), keys.get(0), limit, session, stage);
  }

  @Override
  public String toString() {
    return "the lock \"" + keys.get(0) + '"';
  }

  Duration lease() {
    return lease;
  }

  /** Returns the lease of the acquire, which may be longer for a minimum hold time. */
  Duration firstLease() {
    return Durations.max(lease, Duration.ofMillis(body.getLong("lease")));
  }

  /** Returns the lease that each renewal asks for. Without expiry, a day changes nothing. */
  Duration renewedLease() {
    return lease.equals(Durations.FOREVER) ? Reply.TRUST_MAX : lease;
  }

  /** Returns the body that makes the remaining lease of the grant at least this long. */
  JsonObject renewalBody(long fencingToken, Duration atLeast) {
    JsonObject renewal = new JsonObject();
    renewal.put("key", core.prefix + keys.get(0));
    renewal.put("uuid", uuid);
    renewal.put("atLeast", atLeast.toMillis());
    renewal.put("fencingToken", fencingToken);
    return renewal;
  }

  Moment deadline() {
    return waitEnd.plus(core.transport.timeout);
  }

  /** Sends the acquire, as a step that the caller can cancel. */
  void obtain(Consumer<Reply> done) {
    if (isAdoption) {
      // Each try of a stage has the whole timeout.
      waitEnd = Moment.now();
    }
    cancelStep =
        core.acceptedReleases.acquire(
            this,
            reply -> {
              if (Release.isRefused(reply)
                  && firstLease().compareTo(Durations.max(lease, Reply.TRUST_MAX)) > 0) {
                // The API key or the kind of lock allows no long lease for the minimum hold time.
                body.put("lease", Durations.max(lease, Reply.TRUST_MAX).toMillis());
                obtain(done);
              } else {
                done.accept(reply);
              }
            });
  }

  /** Sends a call that precedes the work, as a step that the caller can cancel. */
  void call(CallSpec step, Consumer<Reply> done) {
    cancelStep = core.transport.start(step.traced(traceparent), done);
  }

  /** Tries to get the lock within this time, and returns the task that cancels that. */
  Runnable attempt(Duration time, Consumer<Reply> done) {
    return time.isZero() ? send(time, done) : Waiter.start(this, time, done);
  }

  /** Sends a call that waits in the cluster for this time, and returns the task that cancels it. */
  Runnable send(Duration window, Consumer<Reply> done) {
    started = Moment.now();
    spec = CallSpec.post(CallSpec.ACQUIRE, body).traced(traceparent);
    spec.waitFor(window, body.has("keys") ? MULTI_KEY_WINDOW_MAX : WINDOW_MAX);
    spec.until(deadline());
    if (!ownsUuid) {
      // If the application chose the uuid, it may have held the lock before this call, so the
      // client must not release it after a cancellation. The server knows whether the grant is new,
      // and revokes a new grant when the connection closes.
      spec.alone().withoutCleanUp();
    }
    return core.transport.start(spec, reply -> done.accept(conclude(reply)));
  }

  Runnable downgrade(Consumer<Reply> done) {
    body.put("mode", "shared");
    spec = CallSpec.post(CallSpec.ACQUIRE, body).waitFor(Duration.ZERO, WINDOW_MAX);
    return core.transport.start(spec, reply -> done.accept(reply.requireNumbers("fencingToken")));
  }

  private Runnable start(Consumer<Reply> done) {
    int gaps = session == null ? 0 : session.gaps();
    Consumer<Reply> keep =
        reply -> {
          Failure failure = reply.failure();
          if (failure == null && kind != Kind.PLAIN) {
            hold =
                session == null ? new LeasedHold(this, reply) : new SessionHold(this, reply, gaps);
            failure = hold.begin(reply);
          } else if (failure == null && acquirer != null) {
            core.plainGrants.add(uuid, acquirer, reply.deadline());
          }
          report(failure);
          done.accept(failure == null ? reply : Reply.failed(failure));
        };
    if (session != null && session.loss.check()) {
      keep.accept(Reply.failed(session.loss.failure()));
      return () -> {};
    }
    if (stage != null) {
      stage.start(keep);
    } else {
      obtain(reply -> renewIfTokenHasExpired(reply, keep));
    }
    return () -> cancelStep.run();
  }

  /** A wait outlives its token. Work that started with that token would lose its lock halfway. */
  private void renewIfTokenHasExpired(Reply grant, Consumer<Reply> done) {
    if (grant.failure() != null || kind == Kind.PLAIN || !core.transport.hasExpiredToken()) {
      done.accept(grant);
      return;
    }
    long token = grant.body().getLong("fencingToken");
    call(
        session == null
            ? CallSpec.post(CallSpec.EXTEND, renewalBody(token, renewedLease())).idempotent()
            : session.request(),
        raw -> {
          Reply reply = raw.requireNumbers("expiresIn");
          Failure failure = reply.failure();
          if (failure == null) {
            done.accept(session == null ? grant.renewedBy(reply) : grant);
            return;
          }
          cleanUp();
          String effect =
              "; the token had expired when the lock was granted, so the work was not started";
          done.accept(Reply.failed(failure.withMessage(failure.message() + effect)));
        });
  }

  private <T> T handOver(Supplier<T> result) {
    try {
      return result.get();
    } catch (Throwable e) {
      isAbandoned = true;
      throw e;
    }
  }

  private void report(Failure failure) {
    if (span != null) {
      Duration waited = created.elapsed();
      String result = failure == null ? "granted" : failure.code();
      core.reporter.emit(hook -> span.ended(keys.get(0), waited, result));
    }
  }

  private void cleanUp() {
    if (hold != null) {
      isAbandoned = true;
      hold.release();
    } else if (ownsUuid) {
      Release.start(core, () -> releaseCall(Duration.ZERO), null, firstLease(), session, null);
    }
  }

  private CallSpec releaseCall(Duration after) {
    Map<String, Object> fields = new HashMap<>(outcome);
    if (isAdoption) {
      // The uuid may hold a later grant by now.
      fields.put("fencingToken", body.get("fencingToken"));
    }
    if (stage != null) {
      stage.addTo(fields);
    }
    return Release.call(core.prefix + keys.get(0), uuid, after, fields).settling(spec);
  }

  private Reply conclude(Reply raw) {
    Reply reply = raw.requireNumbers("expiresIn", "waited", "fencingToken");
    JsonObject body = reply.body();
    List<String> granted = grantedKeys(body);
    Failure failure =
        reply.failure() == null && granted.isEmpty() ? Failure.NOT_UNDERSTOOD : reply.failure();
    if (failure == null) {
      // The operation is decided, so the release has nothing to settle.
      spec = null;
      keys = granted;
      return reply;
    }
    if (spec.mayHaveSucceeded(failure)) {
      // If the acquire was in a batch, the request stays open for its other calls. The server does
      // not notice the cancellation, and may still grant the lock, so a late success is released
      // too.
      spec.onLateSuccess(this::cleanUp);
      cleanUp();
    }
    return Reply.failed(named(failure, body));
  }

  /** Returns no key unless the body is a grant of this request. */
  private List<String> grantedKeys(JsonObject body) {
    if (!body.getBoolean("acquired") || !(body.get("config") instanceof JsonObject config)) {
      return List.of();
    }
    return isPool
        ? keys.stream().filter(key -> (core.prefix + key).equals(config.get("key"))).toList()
        : keys;
  }

  /** Adds the lock and the cause to a refusal. Other failures stay as they are. */
  Failure named(Failure failure, JsonObject body) {
    if (failure.status() != 423) {
      return failure;
    }
    JsonObject holder = body.getObject("holder", new JsonObject());
    String key =
        holder.get("key") instanceof String held
            ? core.withoutPrefix(held)
            : String.join(", ", keys);
    return failure
        .withRefusal(body.getString("blockedBy"), core.freezeOf(body))
        .withMessage(failure.message() + " (lock \"" + key + "\")");
  }
}
