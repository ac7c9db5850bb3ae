package sh.evermind.internal.lease;

import static sh.evermind.internal.runtime.Durations.min;
import static sh.evermind.internal.runtime.Durations.scale;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import sh.evermind.internal.http.CallSpec;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.http.Transport;
import sh.evermind.internal.runtime.Moment;

/** Renews a lease or a session in time, and moves the deadline of its {@link Loss}. */
final class Renewal {
  /**
   * The longest pause of the shared timer. It stops while the machine sleeps, but leases do not.
   */
  static final Duration TICK = Duration.ofMillis(200);

  /** The pause after a failed renewal, so that a prompt error causes no tight loop. */
  private static final Duration AGAIN = Duration.ofMillis(500);

  /** The interval for a long lease, so that its holder learns of a forced release. */
  private static final Duration CONFIRM_INTERVAL = Duration.ofMinutes(1);

  /** The time for the cluster to confirm a deadline that only the wall clock has passed. */
  private static final Duration DOUBT_MAX = Duration.ofSeconds(1);

  /** The lock or session that is renewed. */
  interface Target {
    /** Returns the request. A confirmation only has to show that the target still exists. */
    CallSpec renewal(boolean isConfirmation);

    /** Handles the reply, and calls {@link Renewal#record} unless it ends the renewal. */
    void accept(Reply reply);
  }

  private final Transport transport;
  private final Target target;
  private final Loss loss;
  private final Duration length;

  /** The calls in progress, with the tasks that cancel them. */
  private final Map<CallSpec, Runnable> pending = new HashMap<>();

  private volatile Moment deadline;
  private Moment leaseEnd;
  private Moment confirmAt;
  private Moment againAt;
  private boolean isDoubted;
  private boolean isStopped;

  Renewal(Transport transport, Target target, Loss loss, Duration length, Reply first) {
    this.transport = transport;
    this.target = target;
    this.loss = loss;
    this.length = length;
    againAt = first.sent();
    record(first);
  }

  /** Returns the time until the deadline. Any thread may call this. */
  Duration remaining() {
    return deadline.certainAt(Moment.now());
  }

  boolean isLong() {
    return length.compareTo(Reply.TRUST_MAX) > 0;
  }

  Moment tick(Moment now) {
    Duration left = deadline.certainAt(now);
    if (left.isZero() && !isDoubted) {
      // The wall clock was set, or the machine slept. Only the cluster can tell.
      Moment confirmBy = Moment.earlier(deadline, now.plus(DOUBT_MAX));
      loss.expireAt(confirmBy);
      send(target.renewal(true).renewBy(confirmBy));
    } else if (!left.isZero() && isDoubted) {
      loss.expireAt(deadline);
    }
    isDoubted = left.isZero();
    if (isDue(now, left) && pending.isEmpty() && !againAt.isAfter(now)) {
      renew(target.renewal(false));
    }
    return now.plus(min(TICK, scale(length, 0.05)));
  }

  void renew(CallSpec spec) {
    send(spec.renewBy(Moment.after(remaining())));
  }

  /** Moves the deadline after a success, or delays the next request after a failure. */
  void record(Reply reply) {
    loss.trouble = reply.failure();
    if (reply.failure() != null) {
      againAt = Moment.after(AGAIN);
      return;
    }
    leaseEnd = reply.leaseEnd();
    moveDeadline(reply.deadline());
  }

  /** Records that a long lease, which could not be extended, was still held after this moment. */
  void confirm(Moment sent) {
    Moment trusted = sent.deadline(Reply.TRUST_MAX);
    moveDeadline(
        new Moment(
            Moment.earlier(leaseEnd, trusted).nanos(),
            Math.min(leaseEnd.wallMs(), trusted.wallMs())));
  }

  private boolean isDue(Moment now, Duration left) {
    if (isLong() && !isDoubted) {
      return confirmAt.certainAt(now).isZero();
    }
    // The last two thirds leave time for further attempts.
    return left.compareTo(scale(length, 2.0 / 3)) <= 0;
  }

  private void moveDeadline(Moment time) {
    deadline = time;
    confirmAt = Moment.after(CONFIRM_INTERVAL);
    // A request from before the machine slept confirms nothing.
    isDoubted &= remaining().isZero();
    if (!isDoubted) {
      loss.expireAt(deadline);
    }
  }

  void stop() {
    isStopped = true;
    List.copyOf(pending.values()).forEach(Runnable::run);
  }

  private void send(CallSpec spec) {
    spec.until(deadline).onFailure(failure -> loss.trouble = failure);
    Runnable cancel =
        transport.start(
            spec,
            reply -> {
              pending.remove(spec);
              if (!isStopped && !loss.check()) {
                target.accept(reply.requireNumbers("expiresIn"));
              }
            });
    pending.put(spec, cancel);
  }
}
