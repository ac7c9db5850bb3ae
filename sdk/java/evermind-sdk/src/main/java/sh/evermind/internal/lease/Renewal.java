package sh.evermind.internal.lease;

import static sh.evermind.internal.runtime.Durations.clamp;
import static sh.evermind.internal.runtime.Durations.min;
import static sh.evermind.internal.runtime.Durations.scale;

import com.grack.nanojson.JsonObject;
import java.time.Duration;
import sh.evermind.internal.http.CallSpec;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.http.Transport;
import sh.evermind.internal.runtime.Moment;

/** Renews a lease or a session in time, and moves the deadline of its {@link Loss}. */
final class Renewal {
  /**
   * The longest pause of the shared timer. It stops while the machine sleeps, but leases do not.
   */
  static final Duration TICK = Duration.ofMillis(200);

  /** The bounds of the time between unanswered attempts. */
  private static final Duration INTERVAL_MIN = Duration.ofMillis(100);

  private static final Duration INTERVAL_MAX = Duration.ofSeconds(2);

  /** The time before the deadline in which a slow handshake no longer delays the next attempt. */
  private static final Duration RESERVE = Duration.ofSeconds(10);

  /** The interval for a long lease, so that its holder learns of a forced release. */
  private static final Duration CONFIRM_INTERVAL = Duration.ofMinutes(1);

  /** The time for the cluster to confirm a deadline that only the wall clock has passed. */
  private static final Duration DOUBT_MAX = Duration.ofSeconds(1);

  /** The lock or session that is renewed. */
  interface Target {
    CallSpec request();

    /** Returns true if the body of a success names this grant or session. */
    boolean isRenewedBy(JsonObject body);

    /** Returns true if the failure is the cluster's report that the target has ended. */
    boolean isEndedBy(Failure failure);

    void onRenewed(Reply reply);

    void onEnded(Failure failure);
  }

  private final Transport transport;
  private final Target target;
  private final Loss loss;
  private final Duration lease;
  private final boolean isLong;

  /** True if the deadline is at most one lease away, however long the grant lasts. */
  private final boolean trustsOneLease;

  /** The task that cancels the call in progress, or null. */
  private Runnable pending;

  private volatile Moment deadline;
  private Moment dueAt;
  private boolean isDoubted;

  Renewal(
      Transport transport,
      Target target,
      Loss loss,
      Reply grant,
      Duration lease,
      boolean trustsOneLease) {
    this.trustsOneLease = trustsOneLease;
    this.transport = transport;
    this.target = target;
    this.loss = loss;
    this.lease = lease;
    isLong = lease.compareTo(Reply.TRUST_MAX) > 0;
    moveDeadline(deadlineOf(grant));
    // An adopted grant may have hours left although its lease is 30 s. Its holder learns of a
    // forced release only from a renewal, so the first renewal is due after a third of the lease at
    // the latest.
    dueAt =
        isLong
            ? Moment.after(CONFIRM_INTERVAL)
            : Moment.earlier(
                deadline.plus(scale(margin(), -1)), Moment.after(scale(lease, 1.0 / 3)));
    // By the time that a node fails, the name server may be down too.
    transport.resolveMissing();
  }

  /** Returns the time until the deadline. Any thread may call this. */
  Duration remaining() {
    return deadline.certainAt(Moment.now());
  }

  /** Returns true after a loss. A close signals a loss too, but the lease can still be renewed. */
  boolean isTooLate() {
    return loss.check() && (!loss.isCausedByClose() || deadline.isPast());
  }

  Moment tick(Moment now) {
    // If only the wall clock has passed the deadline, either it was set forward, and the lease is
    // intact, or the machine slept, and the lease has expired. Only the cluster can tell which, so
    // a renewal gets DOUBT_MAX to confirm the lease.
    boolean wasDoubted = isDoubted;
    isDoubted = deadline.certainAt(now).isZero();
    if (isDoubted && !wasDoubted && deadline.isAfter(now.plus(DOUBT_MAX))) {
      loss.expireAt(now.plus(DOUBT_MAX));
      stop();
    } else if (wasDoubted && !isDoubted) {
      loss.expireAt(deadline);
    }
    if (pending == null && (isDoubted || dueAt.certainAt(now).isZero())) {
      send(isDoubted ? DOUBT_MAX : margin());
    }
    return now.plus(min(TICK, scale(lease, 0.05)));
  }

  /** Cancels the call in progress. */
  void stop() {
    if (pending != null) {
      pending.run();
    }
  }

  /** Returns the time between a punctual renewal and the deadline. */
  private Duration margin() {
    return scale(lease, 2.0 / 3);
  }

  /** Starts a call whose pace reaches three endpoints within this time. */
  private void send(Duration time) {
    Duration interval = clamp(scale(time, 1.0 / 3), INTERVAL_MIN, INTERVAL_MAX);
    Duration handshakeTimeout = deadline.certainAt(Moment.now()).minus(RESERVE);
    CallSpec spec = target.request().renewal(interval, handshakeTimeout, this::isFinal);
    spec.onFailure(failure -> loss.lastFailure = failure);
    pending = transport.start(spec, this::onReply);
  }

  private boolean isFinal(Reply reply) {
    Failure failure = reply.requireNumbers("expiresIn").failure();
    return failure == null ? target.isRenewedBy(reply.body()) : target.isEndedBy(failure);
  }

  private void onReply(Reply reply) {
    pending = null;
    // If a reset of the client has aborted the call, the next tick starts another.
    if (!isFinal(reply) || isTooLate()) {
      return;
    }
    if (reply.failure() != null) {
      target.onEnded(reply.failure());
      return;
    }
    moveDeadline(deadlineOf(reply));
    loss.lastFailure = Loss.NOT_SENT;
    dueAt = reply.sent().plus(isLong ? CONFIRM_INTERVAL : scale(lease, 1.0 / 3));
    target.onRenewed(reply);
  }

  private Moment deadlineOf(Reply reply) {
    if (!trustsOneLease) {
      return reply.deadline();
    }
    Moment start = reply.time("waited").isZero() ? reply.sent() : Moment.now();
    return Moment.earlier(reply.deadline(), start.deadline(lease));
  }

  private void moveDeadline(Moment time) {
    deadline = time;
    // If the request was sent before the machine slept, its deadline has passed on the wall clock
    // too, and the doubt remains.
    isDoubted &= remaining().isZero();
    if (!isDoubted) {
      loss.expireAt(deadline);
    }
  }
}
