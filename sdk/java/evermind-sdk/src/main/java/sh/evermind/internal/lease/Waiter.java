package sh.evermind.internal.lease;

import java.time.Duration;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.runtime.Moment;
import sh.evermind.internal.runtime.Monitor;
import sh.evermind.internal.runtime.TimerGroup;

/**
 * An acquire that may wait. A wait in the cluster takes up to three connections and threads, which
 * renewals need too, so it needs a slot. Without one the acquire tries once, and then waits here.
 */
final class Waiter implements TimerGroup.Member {
  private static final int SLOTS = 256;

  /** One contended lock must leave slots for others. */
  private static final int SLOTS_PER_LOCK = 64;

  /**
   * The interval at which the first waiter polls a lock that has no slot. The waiters for other
   * locks may keep all slots until this waiter has got its lock and finished its work, so waiting
   * for a slot could deadlock.
   */
  private static final Duration POLL = Duration.ofSeconds(1);

  private final Acquisition acquisition;
  private final Consumer<Reply> done;
  private final Queues queues;
  private final Name name;
  private final Queue queue;

  private boolean hasSlot;

  /** Cancels the request in progress. It is null between requests. */
  private Runnable cancelRequest;

  private Moment wakeAt;

  /** The generated methods of a record are linked on first use, which delays the first lock. */
  private record Name(List<String> keys, boolean isPool) {
    @Override
    public boolean equals(Object other) {
      return other instanceof Name name && keys.equals(name.keys) && isPool == name.isPool;
    }

    @Override
    public int hashCode() {
      return keys.hashCode();
    }
  }

  /** The waiters of one client. */
  static final class Queues {
    private final Map<Name, Queue> byName = new HashMap<>();
    private final TimerGroup<Waiter> sleeping;
    private int slotsUsed;

    Queues(Monitor monitor) {
      sleeping = new TimerGroup<>(monitor);
    }

    /** Fails the waiters that have no request in progress. */
    void fail(Failure failure) {
      sleeping.snapshot().forEach(waiter -> waiter.abort(failure));
    }
  }

  /** The waiters for one lock. */
  private static final class Queue {
    /** The waiters without a slot, oldest first. */
    final Set<Waiter> local = new LinkedHashSet<>();

    int slotsUsed;
  }

  private Waiter(Acquisition acquisition, Consumer<Reply> done) {
    this.acquisition = acquisition;
    this.done = done;
    queues = acquisition.core.waiters;
    name = new Name(acquisition.keys, acquisition.isPool);
    queue = queues.byName.computeIfAbsent(name, any -> new Queue());
  }

  /** Starts the acquire, and returns the task that cancels it. */
  static Runnable start(Acquisition acquisition, Duration wait, Consumer<Reply> done) {
    Waiter waiter = new Waiter(acquisition, done);
    waiter.queue.local.add(waiter);
    waiter.send(wait);
    return () -> waiter.abort(Failure.CANCELLED);
  }

  private void send(Duration rest) {
    if (!rest.isZero() && canTakeSlot()) {
      hasSlot = true;
      queue.slotsUsed++;
      queues.slotsUsed++;
      leaveQueue();
    }
    cancelRequest =
        acquisition.send(
            hasSlot ? rest : Duration.ZERO,
            reply -> {
              cancelRequest = null;
              if (!hasSlot && !rest.isZero() && reply.failedWith("lock_held")) {
                sleep(canTakeSlot() ? Duration.ZERO : POLL);
              } else {
                finish(reply);
              }
            });
  }

  private void sleep(Duration delay) {
    wakeAt = Moment.earlier(Moment.after(delay), acquisition.waitEnd);
    queues.sleeping.add(this, wakeAt);
  }

  @Override
  public Moment tick(Moment now) {
    if (wakeAt.isAfter(now)) {
      return wakeAt;
    }
    queues.sleeping.remove(this);
    wake();
    return Moment.NEVER;
  }

  private void wake() {
    Duration rest = acquisition.waitEnd.remaining();
    KeptSession session = acquisition.session;
    if (session != null && session.loss.failure() != null) {
      finish(Reply.failed(session.loss.failure()));
    } else if (rest.isZero() || canTakeSlot() || (isFirst() && queue.slotsUsed == 0)) {
      send(rest);
    } else {
      sleep(POLL);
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
      if (queues.sleeping.remove(first)) {
        first.sleep(Duration.ZERO);
      }
    } else if (queue.slotsUsed == 0) {
      queues.byName.remove(name);
    }
  }

  private void abort(Failure failure) {
    if (queues.sleeping.remove(this)) {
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
