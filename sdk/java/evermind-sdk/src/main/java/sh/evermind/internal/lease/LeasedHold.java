package sh.evermind.internal.lease;

import com.grack.nanojson.JsonObject;
import java.util.Map;
import sh.evermind.internal.http.Call;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Moment;
import sh.evermind.internal.http.Reply;

/** A lock whose lease is extended until it is released. */
final class LeasedHold extends Hold implements Renewal.Target {
  /** The longest remaining lease to extend to: 1 min below the server's limit of 24 h. */
  private static final double FILL_MAX_MS = 86_340_000;

  private final Renewal renewal;
  private final double leaseMs;

  /** The latest time at which the lease expires, counted from the arrival of the last reply. */
  private double expiresBy;

  private long askedMs;

  LeasedHold(Acquisition acquisition, Reply grant) {
    super(acquisition, grant);
    double expiresIn = grant.body().getDouble("expiresIn");
    leaseMs = grant.body().getObject("config").getDouble("lease", expiresIn);
    expiresBy = Moment.millis() + expiresIn;
    renewal = new Renewal(acquisition.core, this, leaseMs, grant.deadline());
  }

  @Override
  public Call renewal(boolean isConfirmation) {
    // Add only the time used, so that a crashed holder never blocks others for more than a lease.
    double unusedMs = Math.max(0, expiresBy - Moment.millis());
    return extend(isConfirmation ? 1 : (long) (Math.min(leaseMs, FILL_MAX_MS) - unusedMs));
  }

  @Override
  public void accept(Reply raw) {
    Reply reply = raw.requireNumbers("fencingToken");
    Failure failure = reply.failure();
    long maxHoldLeft = reply.body().getLong("maxHoldLeft");
    if (failure != null && failure.endsGrant()) {
      lose(failure);
    } else if (failure == null && reply.body().getLong("fencingToken") != fencingToken) {
      lose(Failure.of("lock_lost", "its uuid has another grant"));
    } else if (failure != null && maxHoldLeft > 0 && maxHoldLeft < askedMs) {
      renewal.renew(extend(maxHoldLeft));
    } else {
      renewal.record(reply);
      if (failure == null) {
        expiresBy = Moment.millis() + reply.body().getDouble("expiresIn");
      }
    }
  }

  @Override
  double leftMs() {
    return renewal.leftMs();
  }

  @Override
  void start() {
    renewal.tick();
  }

  @Override
  void check() {
    renewal.check();
  }

  @Override
  void stop() {
    renewal.stop();
  }

  private Call extend(long byMs) {
    askedMs = Math.max(1, byMs);
    String key = acquisition.keys.get(0);
    var body = Map.of("key", key, "uuid", acquisition.uuid, "extendBy", askedMs);
    return Call.post(Call.EXTEND, new JsonObject(body));
  }
}
