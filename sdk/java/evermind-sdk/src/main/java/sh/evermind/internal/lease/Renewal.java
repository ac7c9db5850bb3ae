package sh.evermind.internal.lease;

import java.util.HashMap;
import java.util.Map;
import sh.evermind.internal.http.Call;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Loop;
import sh.evermind.internal.http.Moment;
import sh.evermind.internal.http.Reply;

/** Renews a lease or a session in time, and detects its expiry without the network. */
final class Renewal {
  /** The longest timer. Timers pause while the machine sleeps, but leases keep running. */
  static final double TICK_MS = 200;

  private static final double AGAIN_MS = 500;

  /** The time for the cluster to confirm a deadline that only the wall clock has passed. */
  private static final double DOUBT_MAX_MS = 1_000;

  /** The shortest hedge delay, with which a confirmation reaches three nodes in time. */
  private static final double HEDGE_MIN_MS = 250;

  /** The lock or session that is renewed. */
  interface Target {
    /** Returns the request. A confirmation only has to show that the target still exists. */
    Call renewal(boolean isConfirmation);

    /** Handles the reply, and calls {@link Renewal#record} unless it ends the renewal. */
    void accept(Reply reply);

    void lose(Failure cause);
  }

  private final Core core;
  private final Target target;
  private final double lengthMs;

  /** The calls in progress, with the tasks that cancel them. */
  private final Map<Call, Runnable> pending = new HashMap<>();

  private volatile Moment deadline;
  private double againAt;
  private double doubtedAt = Double.NaN;
  private Failure trouble;
  private Loop.Timer timer;
  private boolean isStopped;

  Renewal(Core core, Target target, double lengthMs, Moment deadline) {
    this.core = core;
    this.target = target;
    this.lengthMs = lengthMs;
    this.deadline = deadline;
  }

  /** Returns the time until the deadline. Any thread may call this. */
  double leftMs() {
    return deadline.leftMs();
  }

  /** Signals the loss if the deadline has passed. */
  void check() {
    if (!isStopped && deadline.isPast()) {
      expire();
    }
  }

  void tick() {
    check();
    if (isStopped) {
      return;
    }
    double now = Moment.millis();
    double leftMs = leftMs();
    if (leftMs > 0) {
      doubtedAt = Double.NaN;
    } else if (Double.isNaN(doubtedAt)) {
      // The wall clock was set, or the machine slept. Only the cluster can tell.
      doubtedAt = now;
      send(target.renewal(true).hedgeAfter(HEDGE_MIN_MS));
    } else if (now - doubtedAt >= DOUBT_MAX_MS) {
      expire();
      return;
    }
    // The last two thirds leave time for further attempts.
    double dueInMs = Math.max(leftMs - lengthMs * 2 / 3, againAt - now);
    if (dueInMs <= 0 && pending.isEmpty()) {
      renew(target.renewal(false));
    }
    double pauseMs = Math.min(leftMs > 0 ? leftMs : TICK_MS, dueInMs > 0 ? dueInMs : lengthMs / 6);
    timer = core.loop.after(Math.max(1, Math.min(pauseMs, TICK_MS)), this::tick);
  }

  void renew(Call call) {
    // A node that hangs must leave time for the other two.
    send(call.hedgeAfter(Math.max(HEDGE_MIN_MS, Math.min(lengthMs / 10, 1_000))));
  }

  /** Moves the deadline after a success, or delays the next request after a failure. */
  void record(Reply reply) {
    trouble = reply.failure();
    if (trouble == null) {
      deadline = reply.deadline();
    } else {
      againAt = Moment.millis() + AGAIN_MS;
    }
  }

  void stop() {
    isStopped = true;
    if (timer != null) {
      timer.cancel();
    }
    Map.copyOf(pending).values().forEach(Runnable::run);
  }

  private void send(Call call) {
    Runnable cancel =
        core.transport.start(
            call,
            reply -> {
              pending.remove(call);
              // A reply after the deadline is too late: the holder may have seen the loss.
              check();
              if (!isStopped) {
                target.accept(reply.requireNumbers("expiresIn"));
              }
            });
    pending.put(call, cancel);
  }

  private void expire() {
    String late = "it was not renewed in time";
    target.lose(
        trouble == null
            ? Failure.of("lock_lost", late)
            : trouble.withMessage(late + ": " + trouble.message()));
  }
}
