package sh.evermind.internal.runtime;

import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.LinkedTransferQueue;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** Creates the daemon threads and the executors of a client, and stops them. Thread-safe. */
public final class Pools {
  /** Every thread exits after this time without work, because a client may never be closed. */
  private static final long IDLE_MAX_S = 5;

  /** The time for which closing waits for threads, which may be in a callback or a DNS lookup. */
  private static final Duration JOIN_MAX = Duration.ofSeconds(1);

  private final List<ThreadPoolExecutor> executors = new CopyOnWriteArrayList<>();
  private final Set<Thread> threads = Collections.newSetFromMap(new WeakHashMap<>());
  private final ThreadGroup group = Thread.currentThread().getThreadGroup();
  private final ClassLoader loader = Thread.currentThread().getContextClassLoader();
  private final Thread.UncaughtExceptionHandler onDeath;

  Pools(Thread.UncaughtExceptionHandler onDeath) {
    this.onDeath = onDeath;
  }

  /** Returns an executor that rejects tasks while {@code backlog} tasks are waiting. */
  public Executor fixed(String name, int size, int backlog) {
    var queue = new LinkedBlockingQueue<Runnable>(backlog);
    return register(name, new ThreadPoolExecutor(size, size, IDLE_MAX_S, TimeUnit.SECONDS, queue));
  }

  /** Returns an executor with a thread for each task in progress. Its users bound the tasks. */
  Executor cached(String name) {
    var queue = new SynchronousQueue<Runnable>();
    return register(
        name, new ThreadPoolExecutor(0, Integer.MAX_VALUE, IDLE_MAX_S, TimeUnit.SECONDS, queue));
  }

  /** Returns an executor with one thread, whose queue has no mutex. Its users bound the tasks. */
  Executor lockFree(String name) {
    var queue = new LinkedTransferQueue<Runnable>();
    return register(name, new ThreadPoolExecutor(1, 1, IDLE_MAX_S, TimeUnit.SECONDS, queue));
  }

  ScheduledExecutorService scheduled(String name) {
    var executor = new ScheduledThreadPoolExecutor(1, new ThreadPoolExecutor.DiscardPolicy());
    executor.setKeepAliveTime(IDLE_MAX_S, TimeUnit.SECONDS);
    executor.setRemoveOnCancelPolicy(true);
    executor.setExecuteExistingDelayedTasksAfterShutdownPolicy(false);
    return register(name, executor);
  }

  /** Returns a thread that inherits nothing from the caller that happens to need it first. */
  public synchronized Thread newThread(String name, Runnable task) {
    Thread thread = new Thread(group, task, "evermind-" + name, 0, false);
    thread.setDaemon(true);
    thread.setPriority(Thread.NORM_PRIORITY);
    thread.setContextClassLoader(loader);
    thread.setUncaughtExceptionHandler(onDeath);
    threads.add(thread);
    return thread;
  }

  public synchronized boolean owns(Thread thread) {
    return threads.contains(thread);
  }

  /** Returns true if no executor has a thread or a task. */
  public boolean isIdle() {
    return executors.stream().allMatch(e -> e.getPoolSize() == 0 && e.getQueue().isEmpty());
  }

  /** Replaces dead threads. An executor tries that only once, which fails if the heap is full. */
  public void revive() {
    for (ThreadPoolExecutor executor : executors) {
      if (!executor.getQueue().isEmpty()) {
        executor.prestartCoreThread();
      }
    }
  }

  /** Runs the queued tasks, drops the timers, and waits for the threads to exit. */
  public void stop() {
    executors.forEach(ThreadPoolExecutor::shutdown);
    join(snapshot());
  }

  /** Waits for threads to exit, even if the caller is interrupted. */
  public static void join(List<Thread> threads) {
    Moment end = Moment.after(JOIN_MAX);
    boolean isInterrupted = false;
    for (Thread other : threads) {
      // A callback may close its own client.
      while (other != Thread.currentThread() && other.isAlive() && !end.isPast()) {
        try {
          other.join(end.remaining());
        } catch (InterruptedException e) {
          isInterrupted = true;
        }
      }
    }
    if (isInterrupted) {
      Thread.currentThread().interrupt();
    }
  }

  private synchronized List<Thread> snapshot() {
    return List.copyOf(threads);
  }

  private <T extends ThreadPoolExecutor> T register(String name, T executor) {
    executor.setThreadFactory(task -> newThread(name, task));
    executor.allowCoreThreadTimeOut(true);
    executors.add(executor);
    return executor;
  }
}
