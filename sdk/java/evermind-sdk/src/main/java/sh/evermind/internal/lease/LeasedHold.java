package sh.evermind.internal.lease;

import static sh.evermind.internal.runtime.Durations.min;

import com.grack.nanojson.JsonObject;
import java.time.Duration;
import java.util.Map;
import sh.evermind.internal.Arguments;
import sh.evermind.internal.http.CallSpec;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.runtime.Durations;
import sh.evermind.internal.runtime.Moment;

/** A lock whose lease is extended until it is released. */
final class LeasedHold extends Hold implements Renewal.Target {
  /** An extension stays this far below the server's limit on the remaining lease. */
  private static final Duration LIMIT_MARGIN = Duration.ofMinutes(1);

  private final Renewal renewal;
  private final Duration lease;

  /** The estimated end of the lease. It determines the next extension, never the deadline. */
  private Moment expiry;

  private long askedMs;

  LeasedHold(Acquisition acquisition, Reply grant) {
    super(acquisition, grant);
    Duration expiresIn = grant.time("expiresIn");
    lease =
        Durations.ofMillis(
            grant.body().getObject("config").getDouble("lease", expiresIn.toMillis()));
    if (lease.toSeconds() == 0) {
      // Its unit is probably wrong.
      loss.hint = "; hint: its lease is only " + lease.toMillis() + " ms";
    }
    expiry = Moment.after(expiresIn);
    renewal = new Renewal(core.transport, this, loss, lease, grant);
  }

  @Override
  public CallSpec renewal(boolean isConfirmation) {
    Duration limit =
        Duration.ofMillis(renewal.isLong() ? Arguments.LEASE_MAX_MS : Arguments.DAY_MS);
    // Add only the time used, so that a crashed holder never blocks others for more than a lease.
    Duration used = min(lease, limit.minus(LIMIT_MARGIN)).minus(expiry.remaining());
    return extend(isConfirmation ? 1 : used.toMillis());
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
    } else if (reply.failedWith("max_hold") && renewal.isLong()) {
      // Only the holder gets this refusal.
      renewal.confirm(reply.sent());
    } else {
      renewal.record(reply);
      if (failure == null) {
        expiry = estimateExpiry(reply);
      }
    }
  }

  @Override
  Duration left() {
    return renewal.remaining();
  }

  @Override
  Moment keep(Moment now) {
    return renewal.tick(now);
  }

  @Override
  void stop() {
    renewal.stop();
  }

  /** A reply only bounds the end. Counting from its arrival would shorten the next lease. */
  private Moment estimateExpiry(Reply reply) {
    Duration expiresIn = reply.time("expiresIn");
    Moment earliest = reply.sent().plus(expiresIn);
    Moment latest = Moment.after(expiresIn);
    Moment expected = expiry.plus(Duration.ofMillis(askedMs));
    return earliest.isAfter(expected) ? earliest : Moment.earlier(expected, latest);
  }

  private CallSpec extend(long byMs) {
    askedMs = Math.max(1, byMs);
    String key = core.prefix + acquisition.keys.get(0);
    var body = Map.of("key", key, "uuid", acquisition.uuid, "extendBy", askedMs);
    return CallSpec.post(CallSpec.EXTEND, new JsonObject(body));
  }
}
