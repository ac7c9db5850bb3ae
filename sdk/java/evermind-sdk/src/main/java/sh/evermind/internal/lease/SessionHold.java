package sh.evermind.internal.lease;

import static sh.evermind.internal.runtime.Durations.min;

import java.time.Duration;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.runtime.Durations;
import sh.evermind.internal.runtime.Moment;

/** A lock that lasts until it is released, reaches its {@code maxHold}, or its session ends. */
final class SessionHold extends Hold {
  /** The earliest moment at which {@code maxHold} can end the grant. */
  private final Moment end;

  /** The value of {@link KeptSession#gaps} before the acquire. */
  private final int gaps;

  SessionHold(Acquisition acquisition, Reply grant, int gaps) {
    super(acquisition, grant);
    this.gaps = gaps;
    end = maxHoldEnd(grant, acquisition.started);
    loss.endsAtMaxHold = true;
    loss.expireAt(end);
    session().holds.put(fencingToken, this);
  }

  @Override
  Duration left() {
    return min(session().remaining(), end.certainAt(Moment.now()));
  }

  @Override
  Moment keep(Moment now) {
    if (session().gaps() > gaps) {
      lose(Failure.of("force_released", "it may be among many that were released by force"));
    } else if (end.certainAt(now).isZero()) {
      lose(Loss.MAX_HOLD);
    }
    return now.plus(Renewal.TICK);
  }

  @Override
  void stop() {
    session().holds.remove(fencingToken);
  }

  private static Moment maxHoldEnd(Reply grant, Moment started) {
    if (!(grant.body().getObject("config").get("maxHold") instanceof Number ms)) {
      return Moment.NEVER;
    }
    Duration maxHold = Durations.ofMillis(ms.doubleValue());
    Duration waited = grant.time("waited");
    if (!waited.isZero()) {
      return grant.sent().deadline(waited.plus(maxHold));
    }
    // An earlier request may have got the grant. `expiresIn` never reaches beyond `maxHold`.
    Moment counted = started.deadline(maxHold);
    Moment now = Moment.now();
    boolean isLonger = counted.certainAt(now).compareTo(grant.deadline().certainAt(now)) > 0;
    return isLonger ? counted : grant.deadline();
  }
}
