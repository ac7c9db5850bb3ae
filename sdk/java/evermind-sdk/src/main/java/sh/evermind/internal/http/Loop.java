package sh.evermind.internal.http;

import java.lang.System.Logger.Level;
import java.util.Collection;
import java.util.Queue;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/**
 * The threads of a client: one event loop, which never blocks, and workers for HTTP requests and
 * for the application's callbacks. So neither can delay a renewal or the signal of a loss.
 */
public final class Loop {
  /** The time for which closing waits for threads, which may be in a callback or a DNS lookup. */
  private static final double JOIN_MAX_MS = 2_000;

  /** The number of messages that may wait for a slow log handler. Later ones are dropped. */
  private static final int LOG_BACKLOG_MAX = 1_024;

  private final Queue<Runnable> tasks = new ConcurrentLinkedQueue<>();
  private final TreeSet<Timer> timers = new TreeSet<>();
  private final Set<Thread> threads = ConcurrentHashMap.newKeySet();
  private final ThreadGroup group = Thread.currentThread().getThreadGroup();
  private final ExecutorService workers =
      Executors.newCachedThreadPool(task -> newThread("evermind-worker", task));
  private final ExecutorService logWriter =
      new ThreadPoolExecutor(
          0,
          1,
          60,
          TimeUnit.SECONDS,
          new ArrayBlockingQueue<>(LOG_BACKLOG_MAX),
          task -> newThread("evermind-log", task));
  private final Thread thread = newThread("evermind-loop", this::run);
  private volatile boolean isStopped;
  private long timerCount;
  private int pruneAt;

  Loop() {
    thread.start();
  }

  /** Returns the logger, which is created on first use because that is slow. */
  public static System.Logger log() {
    return System.getLogger("sh.evermind");
  }

  /** Queues a task from any thread. Returns false if the loop has stopped and will not run it. */
  public boolean execute(Runnable task) {
    tasks.add(task);
    LockSupport.unpark(thread);
    return !(isStopped && tasks.remove(task));
  }

  /** Schedules a task. Only the loop's thread may call this, and cancel the timer. */
  public Timer after(double delayMs, Runnable task) {
    Timer timer = new Timer(Moment.millis() + delayMs, task);
    timers.add(timer);
    return timer;
  }

  /** Runs a task that may block in a worker. Returns false if no thread can be started for it. */
  public boolean offload(Runnable task) {
    return submit(workers, task);
  }

  /** Logs a message in another thread, because the application's handlers may block or throw. */
  public void logLater(Level level, String message) {
    submit(logWriter, () -> log().log(level, message));
  }

  ExecutorService workers() {
    return workers;
  }

  /** Runs the queued tasks, drops the timers, and waits for all threads to exit. */
  void stop() {
    isStopped = true;
    LockSupport.unpark(thread);
    join(Set.of(thread));
    workers.shutdown();
    logWriter.shutdown();
    join(threads);
  }

  /** Waits for threads to exit, even if the caller is interrupted. */
  static void join(Collection<Thread> threads) {
    double end = Moment.millis() + JOIN_MAX_MS;
    boolean isInterrupted = false;
    for (Thread other : threads) {
      // A callback may close its own client.
      while (other != Thread.currentThread() && other.isAlive() && Moment.millis() < end) {
        try {
          TimeUnit.MILLISECONDS.timedJoin(other, 100);
        } catch (InterruptedException e) {
          isInterrupted = true;
        }
      }
    }
    if (isInterrupted) {
      Thread.currentThread().interrupt();
    }
  }

  private static boolean submit(ExecutorService executor, Runnable task) {
    try {
      executor.execute(task);
      return true;
    } catch (RejectedExecutionException | OutOfMemoryError e) {
      return false;
    }
  }

  private synchronized Thread newThread(String name, Runnable task) {
    if (threads.size() >= pruneAt) {
      threads.removeIf(old -> old.getState() == Thread.State.TERMINATED);
      pruneAt = 2 * threads.size();
    }
    Thread created = new Thread(group, task, name, 0, false);
    created.setDaemon(true);
    threads.add(created);
    return created;
  }

  private void run() {
    while (!isStopped || !tasks.isEmpty()) {
      double idleMs = timers.isEmpty() ? Double.MAX_VALUE : timers.first().at - Moment.millis();
      Runnable task = idleMs <= 0 && !isStopped ? timers.pollFirst().task : tasks.poll();
      if (task == null) {
        // An interrupt would make every later park return at once.
        Thread.interrupted();
        LockSupport.parkNanos(this, (long) (Math.min(idleMs, 60_000) * 1e6));
        continue;
      }
      try {
        task.run();
      } catch (RuntimeException | Error e) {
        // Without the loop, no other lock would be renewed or signal its loss.
        submit(logWriter, () -> log().log(Level.ERROR, "a task of the Evermind client failed", e));
      }
    }
    // The JDK's cleaner reaches this loop through the HTTP client, to which a timer may refer.
    timers.clear();
  }

  /** A scheduled task. */
  public final class Timer implements Comparable<Timer> {
    private final long number = timerCount++;
    private final double at;
    private final Runnable task;

    private Timer(double at, Runnable task) {
      this.at = at;
      this.task = task;
    }

    /** Cancels the task. Returns false if it has already run or been cancelled. */
    public boolean cancel() {
      return timers.remove(this);
    }

    @Override
    public int compareTo(Timer other) {
      return at == other.at ? Long.compare(number, other.number) : Double.compare(at, other.at);
    }
  }
}
