package sh.evermind.internal.lease;

import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Loop;
import sh.evermind.internal.http.Moment;
import sh.evermind.internal.http.Reply;

/**
 * An acquire that may wait. A wait in the cluster takes up to three connections and threads, which
 * renewals need too, so it needs a slot. Without one the acquire tries once, and then waits here.
 */
final class Waiter {
  private static final int SLOTS = 256;

  /** One contended lock must leave slots for others. */
  private static final int SLOTS_PER_LOCK = 64;

  /** The interval for trying a lock that has no slot. The holder of another may be awaiting it. */
  private static final double POLL_MS = 1_000;

  private final Acquisition acquisition;
  private final Consumer<Reply> done;
  private final Queues queues;
  private final Queue queue;
  private final double until;
  private boolean hasSlot;

  /** Cancels the request in progress. It is null between requests. */
  private Runnable cancelRequest;

  private Loop.Timer timer;

  /** The waiters of one client. */
  static final class Queues {
    private final Map<List<String>, Queue> byKeys = new HashMap<>();
    private int slotsUsed;

    /** Fails the waiters that have no request in progress. */
    void close() {
      byKeys.values().stream()
          .flatMap(queue -> queue.local.stream())
          .toList()
          .forEach(waiter -> waiter.abort(Failure.CLOSED));
    }
  }

  /** The waiters for one lock. */
  private static final class Queue {
    /** The waiters without a slot, oldest first. */
    final Set<Waiter> local = new LinkedHashSet<>();

    int slotsUsed;
  }

  private Waiter(Acquisition acquisition, double waitMs, Consumer<Reply> done) {
    this.acquisition = acquisition;
    this.done = done;
    queues = acquisition.core.waiters;
    queue = queues.byKeys.computeIfAbsent(acquisition.keys, keys -> new Queue());
    until = Moment.millis() + waitMs;
  }

  /** Starts the acquire, and returns the task that cancels it. */
  static Runnable start(Acquisition acquisition, double waitMs, Consumer<Reply> done) {
    Waiter waiter = new Waiter(acquisition, waitMs, done);
    waiter.queue.local.add(waiter);
    waiter.send(waitMs);
    return () -> waiter.abort(Failure.CANCELLED);
  }

  private void send(double restMs) {
    if (restMs > 0 && canTakeSlot()) {
      hasSlot = true;
      queue.slotsUsed++;
      queues.slotsUsed++;
      leaveQueue();
    }
    cancelRequest =
        acquisition.send(
            hasSlot ? restMs : 0,
            reply -> {
              cancelRequest = null;
              if (!hasSlot && restMs > 0 && reply.failedWith("lock_held")) {
                sleep(canTakeSlot() ? 0 : POLL_MS);
              } else {
                finish(reply);
              }
            });
  }

  private void sleep(double delayMs) {
    timer = acquisition.core.loop.after(Math.min(delayMs, until - Moment.millis()), this::wake);
  }

  private void wake() {
    double restMs = until - Moment.millis();
    KeptSession session = acquisition.session;
    if (session != null && session.loss.failure() != null) {
      finish(Reply.failed(session.loss.failure()));
    } else if (restMs <= 0 || canTakeSlot() || (isFirst() && queue.slotsUsed == 0)) {
      send(restMs);
    } else {
      sleep(POLL_MS);
    }
  }

  private boolean isFirst() {
    return queue.local.iterator().next() == this;
  }

  private boolean canTakeSlot() {
    return isFirst() && queue.slotsUsed < SLOTS_PER_LOCK && queues.slotsUsed < SLOTS;
  }

  /** Leaves the local queue, and wakes its first waiter. */
  private void leaveQueue() {
    queue.local.remove(this);
    if (!queue.local.isEmpty()) {
      Waiter first = queue.local.iterator().next();
      if (first.timer != null && first.timer.cancel()) {
        first.sleep(0);
      }
    } else if (queue.slotsUsed == 0) {
      queues.byKeys.remove(acquisition.keys);
    }
  }

  private void abort(Failure failure) {
    if (timer != null && timer.cancel()) {
      finish(Reply.failed(failure));
    } else if (cancelRequest != null) {
      cancelRequest.run();
    }
  }

  private void finish(Reply reply) {
    if (hasSlot) {
      queue.slotsUsed--;
      queues.slotsUsed--;
    }
    leaveQueue();
    done.accept(reply);
  }
}
