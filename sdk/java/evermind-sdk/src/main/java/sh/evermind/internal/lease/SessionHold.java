package sh.evermind.internal.lease;

import com.grack.nanojson.JsonObject;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Loop;
import sh.evermind.internal.http.Moment;
import sh.evermind.internal.http.Reply;

/** A lock that lasts until it is released, reaches its {@code maxHold}, or its session ends. */
final class SessionHold extends Hold {
  /** The earliest moment at which {@code maxHold} can end the grant, or null. */
  private final Moment end;

  /** The value of {@link KeptSession#gaps} before the acquire. */
  private final int gaps;

  private Loop.Timer timer;

  SessionHold(Acquisition acquisition, Reply grant, int gaps) {
    super(acquisition, grant);
    this.gaps = gaps;
    end = maxHoldEnd(grant, acquisition.started);
  }

  @Override
  double leftMs() {
    return Math.min(session().remainingMs(), end == null ? Double.MAX_VALUE : end.leftMs());
  }

  @Override
  void start() {
    session().holds.put(fencingToken, this);
    check();
  }

  @Override
  void check() {
    cancelTimer();
    session().check();
    if (session().loss.failure() != null) {
      lose(session().loss.failure());
    } else if (session().gaps() > gaps) {
      lose(Failure.of("force_released", "it may be among many that were released by force"));
    } else if (end != null && end.leftMs() <= 0) {
      lose(Failure.of("lock_lost", "its maxHold has passed"));
    } else if (end != null && loss.failure() == null) {
      timer = acquisition.core.loop.after(Math.min(end.leftMs(), Renewal.TICK_MS), this::check);
    }
  }

  @Override
  void stop() {
    cancelTimer();
    session().holds.remove(fencingToken);
  }

  private void cancelTimer() {
    if (timer != null) {
      timer.cancel();
    }
  }

  private static Moment maxHoldEnd(Reply grant, Moment started) {
    JsonObject body = grant.body();
    if (!(body.getObject("config").get("maxHold") instanceof Number maxHold)) {
      return null;
    }
    double waited = body.getDouble("waited");
    if (waited > 0) {
      return grant.sent().deadline(waited + maxHold.doubleValue());
    }
    // An earlier request may have got the grant. `expiresIn` never reaches beyond `maxHold`.
    Moment counted = started.deadline(maxHold.doubleValue());
    return counted.monotonic() > grant.deadline().monotonic() ? counted : grant.deadline();
  }
}
