package sh.evermind.internal.lease;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import sh.evermind.internal.runtime.Monitor;
import sh.evermind.internal.runtime.Pools;
import sh.evermind.internal.runtime.Reporter;

/**
 * The thread that signals losses, and starts the recovery from a fault. Thread-safe.
 *
 * <p>It never takes the client's monitor. It is no executor's thread, because that needs memory to
 * wait, and dies if the heap is full. A loss stays in the list until it has been delivered.
 *
 * <p>The thread exits while the client is idle, so a client that is never closed can be collected.
 */
final class Watchdog {
  private static final long PAUSE_MIN_NANOS = TimeUnit.MILLISECONDS.toNanos(10);
  private static final long PAUSE_MAX_NANOS = TimeUnit.MILLISECONDS.toNanos(500);
  private static final long RETRY_NANOS = TimeUnit.MILLISECONDS.toNanos(100);
  private static final int CALLBACK_THREADS = 16;

  final Reporter reporter;
  private final List<Loss> watched = new ArrayList<>();
  private final Monitor monitor;
  private final Runnable recovery;
  private final Executor callbacks;

  /** Null while no thread is running. */
  private Thread thread;

  private long usedAtNanos;
  private volatile boolean isStopped;

  Watchdog(Monitor monitor, Reporter reporter, Runnable recovery) {
    this.monitor = monitor;
    this.reporter = reporter;
    this.recovery = recovery;
    callbacks = monitor.pools.fixed("callback", CALLBACK_THREADS, Integer.MAX_VALUE);
  }

  /** Makes sure that the thread is running, because the client is in use. */
  synchronized void start() {
    usedAtNanos = System.nanoTime();
    if (thread == null && !isStopped) {
      Thread started = monitor.pools.newThread("watchdog", this::run);
      started.start();
      thread = started;
    }
  }

  /** Delivers the pending losses, and waits for the thread to exit. */
  void stop() {
    Thread running;
    synchronized (this) {
      isStopped = true;
      running = thread;
    }
    if (running != null) {
      LockSupport.unpark(running);
      Pools.join(List.of(running));
    }
  }

  /** Starts watching a signal, or takes note of its change. */
  synchronized void watch(Loss loss) {
    if (loss.index < 0) {
      watched.add(loss);
      loss.index = watched.size() - 1;
    }
    start();
    if (loss.dueInNanos() < PAUSE_MAX_NANOS) {
      LockSupport.unpark(thread);
    }
  }

  /** Moves the last entry into the gap, so a pass from the end to the start misses no entry. */
  synchronized void forget(Loss loss) {
    if (loss.index >= 0) {
      Loss last = watched.removeLast();
      if (last != loss) {
        watched.set(loss.index, last);
        last.index = loss.index;
      }
      loss.index = -1;
    }
  }

  private void run() {
    boolean isLast = false;
    long pauseNanos = 0;
    while (!isLast) {
      try {
        // An interrupt would make every later park return at once.
        Thread.interrupted();
        LockSupport.parkNanos(this, isStopped ? 0 : pauseNanos);
        isLast = isStopped;
        pauseNanos = interruptLost();
        deliverLost();
        if (monitor.fault() != null) {
          monitor.schedule(Duration.ZERO, recovery);
          monitor.pools.revive();
        } else if (leaveIfIdle()) {
          return;
        }
      } catch (Throwable e) {
        // There may be no memory even for a log message.
        pauseNanos = RETRY_NANOS;
      }
    }
  }

  /** Any other thread of the client may still cause a fault, so this thread is the last to exit. */
  private synchronized boolean leaveIfIdle() {
    if (watched.isEmpty()
        && System.nanoTime() - usedAtNanos > PAUSE_MAX_NANOS
        && monitor.pools.isIdle()) {
      thread = null;
    }
    return thread == null;
  }

  /** Does the part that works with a full heap, and returns the time until the next deadline. */
  private long interruptLost() {
    long pauseNanos = PAUSE_MAX_NANOS;
    for (int i = size() - 1; i >= 0; i--) {
      Loss loss = get(i);
      if (loss != null && loss.check()) {
        loss.interrupt();
      } else if (loss != null) {
        pauseNanos = Math.min(pauseNanos, loss.dueInNanos());
      }
    }
    return Math.max(pauseNanos, PAUSE_MIN_NANOS);
  }

  private void deliverLost() {
    for (int i = size() - 1; i >= 0; i--) {
      Loss loss = get(i);
      if (loss != null && loss.check()) {
        loss.deliver(callbacks, reporter);
        forget(loss);
      }
    }
  }

  private synchronized int size() {
    return watched.size();
  }

  private synchronized Loss get(int index) {
    return index < watched.size() ? watched.get(index) : null;
  }
}
