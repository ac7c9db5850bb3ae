package sh.evermind;

import com.grack.nanojson.JsonObject;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import javax.net.ssl.SSLContext;
import sh.evermind.errors.EvermindException;
import sh.evermind.errors.LockLostException;
import sh.evermind.errors.LockNotAcquiredException;
import sh.evermind.errors.LockNotFoundException;
import sh.evermind.errors.NotOwnerException;
import sh.evermind.errors.OutcomeUnknownException;
import sh.evermind.events.LeaderObserver;
import sh.evermind.events.LockWatcher;
import sh.evermind.events.WatchRequest;
import sh.evermind.internal.Arguments;
import sh.evermind.internal.Settings;
import sh.evermind.internal.http.Call;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Moment;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.http.Transport;
import sh.evermind.internal.lease.Acquisition;
import sh.evermind.internal.lease.Core;
import sh.evermind.internal.lease.KeptSession;
import sh.evermind.internal.lease.Outages;

/**
 * A client of one Evermind cluster. It is thread-safe: share one client, and close it at the end.
 *
 * <pre>{@code
 * try (Evermind evermind = Evermind.create();
 *     HeldLock lock = evermind.lock("report")) {
 *   database.write(report, lock.fencingToken());
 * }
 * }</pre>
 *
 * <p>A call moves to the next node if one fails or is silent, and is retried for about 30 s before
 * it throws an {@link EvermindException}. Each operation takes effect at most once. Concurrent
 * calls share requests.
 */
public final class Evermind extends Locker implements AutoCloseable {
  private Evermind(Core core) {
    super(core, null);
  }

  /**
   * Creates a client from the variables {@code EVERMIND_API_KEY}, {@code EVERMIND_BASE_URL} and
   * {@code EVERMIND_CA_FILE}. It connects with the first call.
   *
   * @throws IllegalArgumentException if the API key is missing, or a variable is invalid
   */
  public static Evermind create() {
    return builder().build();
  }

  /** Returns a builder, whose defaults come from the environment. */
  public static Builder builder() {
    return new Builder();
  }

  /**
   * Opens a session, which the client keeps alive until it is closed.
   *
   * @param ttl the time for which the locks of a crashed client stay held: 1 s to 24 h
   */
  public Session openSession(Duration ttl) throws InterruptedException {
    long ttlMs = Arguments.millis("ttl", ttl, 1_000, Arguments.DAY_MS);
    KeptSession kept = new KeptSession(core);
    core.await(done -> kept.open(ttlMs, done)).orThrow();
    return new Session(core, kept);
  }

  /**
   * Waits until this candidate leads an election, through outages of any length. The term lasts
   * until the lock is lost or closed. An interrupt withdraws the candidate.
   *
   * @param request its key names the election, its owner is the value that observers see, and its
   *     wait is ignored
   * @throws LockNotAcquiredException if an operator evicted the candidate
   */
  public HeldLock campaign(LockRequest request) throws InterruptedException {
    return Outages.outlast(() -> lock(request.withUnlimitedWait()));
  }

  /** Starts observing an election. It waits for the cluster through outages of any length. */
  public LeaderObserver observeLeader(String key) throws InterruptedException {
    return new Leaders(watch(WatchRequest.key(key).withSnapshot()));
  }

  /**
   * Starts watching locks. No change after the return is missed without a {@code lagged} event. It
   * waits for the cluster through outages of any length.
   */
  public LockWatcher watch(WatchRequest request) throws InterruptedException {
    return new Feed(core, request);
  }

  /**
   * Acquires a lock for one lease, which is not renewed. Prefer {@link #lock(LockRequest)}. Check
   * {@link Grant#remaining}: after a slow response it may already be zero.
   *
   * <p>After an interrupt or a failure the client releases a possible grant in the background,
   * unless the request has a uuid, which may have held the lock before.
   *
   * @throws LockNotAcquiredException if the lock is still held after the wait (default: 5 s)
   */
  public Grant acquire(LockRequest request) throws InterruptedException {
    double waitMs = Objects.requireNonNullElse(request.waitMs, DEFAULT_WAIT_MS);
    List<String> keys = request.keys(core.prefix);
    var acquisition =
        new Acquisition(core, null, keys, request.fields, waitMs, request.uuid, false);
    Reply reply = core.await(acquisition::start);
    reply.orThrow();
    return new Grant(acquisition, reply);
  }

  /**
   * Adds time to the lease of a grant. The remaining lease may not exceed 24 h.
   *
   * @param key any key of the grant, without the client's prefix
   * @return the time for which the lease is now certain to last
   * @throws LockNotFoundException if the lock is free
   * @throws NotOwnerException if the uuid does not hold the lock
   * @throws LockLostException if the grant was force-released, or ended during the call
   * @throws OutcomeUnknownException if the lease may or may not have been extended
   */
  public Duration extend(String key, String uuid, Duration by) throws InterruptedException {
    JsonObject body = new JsonObject();
    body.put("key", Arguments.key(core.prefix, key));
    body.put("uuid", Arguments.token("uuid", uuid, 128));
    body.put("extendBy", Arguments.millis("by", by, 1, Arguments.DAY_MS));
    Reply reply = core.call(Call.post(Call.EXTEND, body)).requireNumbers("expiresIn");
    reply.orThrow();
    return Moment.duration(reply.deadline().leftMs());
  }

  /**
   * Releases a grant, or cancels the wait of the uuid.
   *
   * @param key any key of the grant, without the client's prefix
   * @throws LockNotFoundException if the lock is free
   * @throws NotOwnerException if another uuid holds the lock
   * @throws LockLostException if the grant was force-released
   */
  public void release(String key, String uuid) throws InterruptedException {
    release(key, uuid, Duration.ZERO);
  }

  /**
   * Like {@link #release(String, String)}, but no client can acquire the lock for the time {@code
   * after}: 0 to 24 h, and at most the remaining lease. The call does not wait for that.
   */
  public void release(String key, String uuid, Duration after) throws InterruptedException {
    JsonObject body =
        Acquisition.releaseBody(
            Arguments.key(core.prefix, key),
            Arguments.token("uuid", uuid, 128),
            Arguments.millis("after", after, 0, Arguments.DAY_MS));
    Reply reply = core.call(Call.post(Call.RELEASE, body));
    if (reply.failure() != Failure.ALREADY_RELEASED) {
      reply.orThrow();
    }
  }

  /** Returns the current holder of a lock, or empty if it is free. The read is linearizable. */
  public Optional<LockInfo> get(String key) throws InterruptedException {
    Reply reply = core.call(Call.get("/v1/locks", Map.of("key", Arguments.key(core.prefix, key))));
    return reply.failedWith("lock_not_found")
        ? Optional.empty()
        : Optional.of(LockInfo.of(reply.requireNumbers("fencingToken").orThrow()));
  }

  /**
   * Closes the client, and stops its threads. Calls in progress and later calls fail with the code
   * {@code client_closed}, and all locks and sessions signal their loss.
   *
   * <p>Locks that the calling thread acquired are released. Other threads may still be working, so
   * they get 2 s to close their locks, which otherwise expire. Releases may take 2 s more.
   */
  @Override
  public void close() {
    core.close();
  }

  /** The options of a client. Invalid values throw {@link IllegalArgumentException}. */
  public static final class Builder {
    private final Settings settings = new Settings();

    private Builder() {}

    /** Like {@link #endpoints(List)}. */
    public Builder endpoints(String... urls) {
      return endpoints(List.of(urls));
    }

    /**
     * Sets the nodes, as {@code http://host:port} or {@code https://host:port}. The default is the
     * comma-separated {@code EVERMIND_BASE_URL}, or else the nodes of {@code evermind dev}.
     */
    public Builder endpoints(List<String> urls) {
      settings.endpoints = Settings.parseEndpoints(urls);
      return this;
    }

    /** Sets the API key. The default is {@code EVERMIND_API_KEY}. */
    public Builder apiKey(String apiKey) {
      settings.apiKey = Arguments.token("apiKey", apiKey, 1_024);
      return this;
    }

    /**
     * Trusts only the certificates in this PEM file. The default is {@code EVERMIND_CA_FILE}, or
     * else the JVM's trust store.
     */
    public Builder caFile(Path file) {
      return sslContext(Settings.trusting(file));
    }

    /** Sets the TLS context, for example with a client certificate. It replaces a CA file. */
    public Builder sslContext(SSLContext context) {
      settings.tls = Objects.requireNonNull(context, "context");
      return this;
    }

    /** Sets a text that is prepended to every key, such as {@code billing:}. */
    public Builder prefix(String prefix) {
      settings.prefix = prefix.isEmpty() ? "" : Arguments.text("prefix", prefix, 511);
      return this;
    }

    /** Sets the label that other clients see: 1 to 128 bytes. The default is user@host:pid. */
    public Builder owner(String owner) {
      settings.owner = Arguments.text("owner", owner, 128);
      return this;
    }

    /**
     * Creates the client, which connects with its first call.
     *
     * @throws IllegalArgumentException if the API key is missing, or a variable is invalid
     */
    public Evermind build() {
      String owner = settings.resolveOwner();
      Transport transport = settings.connect(settings.resolveApiKey());
      return new Evermind(new Core(transport, settings.prefix, owner));
    }

    /**
     * Creates an API key at the builder's endpoints, and returns its secret. The server shows it
     * only once, so a request that may have succeeded is not repeated.
     *
     * @param licenceKey the key that the cluster's operator has issued
     * @throws OutcomeUnknownException if a key may have been created, whose secret is lost
     */
    public String createApiKey(String licenceKey) throws InterruptedException {
      var body = Map.of("licenceKey", Arguments.token("licenceKey", licenceKey, 1_024));
      Core core = new Core(settings.connect(null), "", null);
      try {
        Reply reply = core.call(Call.post("/api-key", new JsonObject(body)).once());
        if (reply.body().get("apiKey") instanceof String apiKey) {
          return apiKey;
        }
        Failure failure = Objects.requireNonNullElse(reply.failure(), Failure.NOT_UNDERSTOOD);
        String message = "an API key may or may not have been created: " + failure.message();
        throw failure.isUnsure() && !failure.hadNoEffect()
            ? Failure.of("outcome_unknown", message).toException()
            : failure.toException();
      } finally {
        core.close();
      }
    }
  }
}
