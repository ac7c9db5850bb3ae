package sh.evermind.internal.http;

import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import sh.evermind.internal.runtime.Moment;
import sh.evermind.internal.runtime.TimerGroup;

/**
 * A queue of attempts for one endpoint, and a bounded number of workers that send them. A worker
 * takes all attempts that are ready, so batches grow with the load.
 */
final class Lane implements TimerGroup.Member {
  /** The classes of traffic, which never wait for each other. */
  enum Kind {
    RENEWALS(4),
    RELEASES(4),
    OTHERS(16);

    final int size;

    Kind(int size) {
      this.size = size;
    }
  }

  /**
   * A request that may wait for a lock leaves a full lane after this time. If it left at once, a
   * burst of acquires of free locks would open a connection for each.
   */
  private static final Duration DETACH_AFTER = Duration.ofMillis(50);

  /**
   * While this many recent requests are in flight, operations wait and share the next request.
   * Threads do not call in step, so most batches would otherwise be tiny.
   */
  private static final int RECENT_MAX = 2;

  /** A request is recent for this long, so that a stalled request holds nothing back. */
  private static final Duration RECENT_FOR = Duration.ofMillis(10);

  /** The time without batches after a refused batch, since the next would be refused too. */
  private static final Duration SINGLES_FOR = Duration.ofSeconds(10);

  final Endpoint endpoint;
  final Kind kind;
  final Set<Attempt> queue = new LinkedHashSet<>();
  private final Transport transport;
  private final List<Worker> workers = new ArrayList<>();
  private Moment batchesFrom = Moment.now();

  /** The latest request that was withdrawn while its connection was opening, or null. */
  Exchange withdrawn;

  Lane(Transport transport, Endpoint endpoint, Kind kind) {
    this.transport = transport;
    this.endpoint = endpoint;
    this.kind = kind;
  }

  void add(Attempt attempt) {
    queue.add(attempt);
    if (endpoint.route == null) {
      transport.endpoints.resolve(endpoint.url);
    } else if (attempt.skipsQueue()) {
      transport.monitor.offload(open(Batch.of(attempt))::run);
    } else {
      dispatch();
    }
  }

  /** Starts a worker for the queue, unless the lane is full or a worker is about to take it. */
  void dispatch() {
    if (queue.isEmpty()) {
      return;
    }
    for (Worker worker : workers) {
      if (worker.exchange == null) {
        return;
      }
    }
    if (workers.size() < kind.size && !isGathering()) {
      Worker worker = new Worker();
      workers.add(worker);
      transport.monitor.offload(worker);
    } else {
      dispatchLater();
    }
  }

  @Override
  public Moment tick(Moment now) {
    transport.blockedLanes.remove(this);
    workers.removeIf(Worker::leavesLane);
    dispatch();
    return Moment.NEVER;
  }

  boolean hasHandshakeYoungerThan(Duration age) {
    return workers.stream()
        .anyMatch(
            worker -> worker.exchange != null && worker.exchange.hasHandshakeYoungerThan(age));
  }

  void pauseBatches() {
    batchesFrom = Moment.after(SINGLES_FOR);
  }

  private boolean isGathering() {
    int recent = 0;
    for (Worker worker : workers) {
      if (worker.isRecent()) {
        recent++;
      }
    }
    return recent >= RECENT_MAX
        && batchesFrom.isPast()
        && Batch.accepts(queue.iterator().next().spec);
  }

  private void dispatchLater() {
    transport.blockedLanes.add(this, Moment.after(RECENT_FOR));
  }

  /** Returns the next request, or null if no attempt may be sent now. */
  private Exchange take() {
    Batch batch = new Batch(batchesFrom.isPast());
    boolean hasToken = transport.budget.hasToken();
    boolean needsToken = false;
    for (Attempt attempt : queue) {
      if ((hasToken || !attempt.needsToken)
          && !attempt.spec.deadline.isPast()
          && batch.offer(attempt)) {
        needsToken |= attempt.needsToken;
      }
      if (batch.isFull()) {
        break;
      }
    }
    if (needsToken) {
      transport.budget.spend();
    }
    return batch.attempts.isEmpty() ? null : open(batch);
  }

  private Exchange open(Batch batch) {
    batch.attempts.forEach(queue::remove);
    return Exchange.open(transport, this, endpoint.borrow(batch), batch);
  }

  /** Sends requests in an I/O thread until the queue is empty. */
  private final class Worker implements Runnable {
    private Exchange exchange;

    @Override
    public void run() {
      transport.monitor.run(this::advance);
      while (exchange != null) {
        exchange.run();
        transport.monitor.run(this::advance);
      }
    }

    /** An accepted request does not count: the next release would wait for its commit. */
    boolean isRecent() {
      return exchange != null && !exchange.isAccepted && !exchange.sent.plus(RECENT_FOR).isPast();
    }

    boolean leavesLane() {
      return exchange != null
          && (exchange.isLate || (exchange.mayWait && exchange.sent.plus(DETACH_AFTER).isPast()));
    }

    private void advance() {
      exchange = null;
      if (!queue.isEmpty() && workers.contains(this) && !isGathering()) {
        exchange = take();
      }
      if (exchange != null) {
        dispatch();
      } else if (workers.remove(this) && !queue.isEmpty()) {
        dispatchLater();
      }
    }
  }
}
