package sh.evermind.internal.runtime;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;

/**
 * The mutex for the state of a client. Callers, I/O threads and the timer thread change the state
 * themselves, in sections that never block and never run the application's code.
 *
 * <p>A section that throws, usually an {@link OutOfMemoryError}, may leave the state inconsistent.
 * That is recorded as a fault, as is the death of a thread, and the client then resets the state.
 */
public final class Monitor {
  public final Pools pools = new Pools((thread, error) -> this.fault = error);
  private final ScheduledExecutorService timer = pools.scheduled("timer");
  private final Executor io = pools.cached("io");
  private final Executor relay = pools.lockFree("relay");

  /** Callers queue here first, so that a renewal competes with one of them, not with thousands. */
  private final Object turnstile = new Object();

  private List<Runnable> deferred = new ArrayList<>();
  private volatile Throwable fault;
  private volatile Runnable onEnter = () -> {};

  /** Sets a task that runs before each section of the application. */
  public void onEnter(Runnable task) {
    onEnter = task;
  }

  /** Runs a section for a thread of the application, and waits for its end. */
  public void enter(Runnable section) {
    try {
      if (Thread.currentThread().isVirtual() && runInRelay(section)) {
        return;
      }
      List<Runnable> tasks;
      synchronized (turnstile) {
        onEnter.run();
        tasks = exclusively(section);
      }
      tasks.forEach(Runnable::run);
    } catch (RuntimeException | Error e) {
      fault = e;
      throw e;
    }
  }

  /** Runs a section in a thread of the client. */
  public void run(Runnable section) {
    try {
      exclusively(section).forEach(Runnable::run);
    } catch (RuntimeException | Error e) {
      fault = e;
      throw e;
    }
  }

  /** Runs a section in the timer thread. Any thread may call this. */
  public Future<?> schedule(Duration delay, Runnable section) {
    return timer.schedule(() -> run(section), delay.toNanos(), TimeUnit.NANOSECONDS);
  }

  /** Runs a task after the current section, so that a thread that it wakes finds the mutex free. */
  public void defer(Runnable task) {
    deferred.add(task);
  }

  /** Starts a task that blocks in an I/O thread, after the current section. */
  public void offload(Runnable task) {
    defer(() -> {
      try {
        io.execute(task);
      } catch (RejectedExecutionException e) {
        // The client was closed meanwhile, and has failed all calls.
      }
    });
  }

  /** Returns the latest fault, or null. Any thread may call this. */
  public Throwable fault() {
    return fault;
  }

  public void clearFault() {
    fault = null;
  }

  private synchronized List<Runnable> exclusively(Runnable section) {
    section.run();
    List<Runnable> tasks = deferred;
    deferred = new ArrayList<>();
    return tasks;
  }

  /**
   * A virtual thread that is next in line for a mutex, but gets no carrier, stalls all threads
   * behind it, including renewals. So a platform thread runs its sections.
   *
   * @return false if the client is closed, and the section has not run
   */
  private boolean runInRelay(Runnable section) {
    try {
      CompletableFuture.runAsync(() -> enter(section), relay).join();
      return true;
    } catch (RejectedExecutionException closed) {
      return false;
    }
  }
}
