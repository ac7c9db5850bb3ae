package sh.evermind.internal.lease;

import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.function.Function;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.runtime.Monitor;

/** Runs tasks for the application's threads, as blocking calls or as futures. Thread-safe. */
public final class Callers {
  private static final int FUTURE_THREADS = 8;

  private final Set<Pending> pending = ConcurrentHashMap.newKeySet();
  private final Monitor monitor;
  private final Executor futures;

  /** Work that starts in the monitor, and reports its outcome there. Only the first counts. */
  @FunctionalInterface
  public interface Task {
    /** Starts the work, and returns the task that cancels it. */
    Runnable start(Consumer<Reply> done);
  }

  Callers(Monitor monitor) {
    this.monitor = monitor;
    futures = monitor.pools.fixed("future", FUTURE_THREADS, Integer.MAX_VALUE);
  }

  /** Waits for a task. An interrupt cancels the task. */
  public Reply await(Task task) throws InterruptedException {
    if (Thread.interrupted()) {
      throw new InterruptedException();
    }
    Pending call = startBlocking(task);
    while (call.reply == null) {
      LockSupport.park(this);
      if (Thread.currentThread().isInterrupted()) {
        // The monitor decides whether the reply or the cancellation is first, so no grant is
        // dropped.
        monitor.enter(() -> call.fail(Failure.CANCELLED));
        if (call.reply.failure() != null) {
          Thread.interrupted();
          throw new InterruptedException();
        }
      }
    }
    return call.reply;
  }

  /** Waits for a task, and preserves the interrupt status. */
  public Reply awaitUninterruptibly(Task task) {
    Pending call = startBlocking(task);
    boolean isInterrupted = false;
    while (call.reply == null) {
      LockSupport.park(this);
      isInterrupted |= Thread.interrupted();
    }
    if (isInterrupted) {
      Thread.currentThread().interrupt();
    }
    return call.reply;
  }

  /** Like {@link #submit(Task, Function, Runnable)}, for a result that needs no clean-up. */
  public <T> CompletableFuture<T> submit(Task task, Function<Reply, T> result) {
    return submit(task, result, () -> {});
  }

  /**
   * Starts a task. If the application completes or cancels the future, the task is cancelled.
   *
   * @param undo runs in the monitor if the task has succeeded, but the future has another outcome
   */
  public <T> CompletableFuture<T> submit(Task task, Function<Reply, T> result, Runnable undo) {
    CallFuture<T> future = new CallFuture<>();
    Consumer<Reply> complete =
        reply -> {
          boolean isDelivered = false;
          try {
            isDelivered = future.complete(result.apply(reply));
          } catch (RuntimeException | Error e) {
            future.completeExceptionally(e);
          } finally {
            if (!isDelivered && reply.failure() == null) {
              monitor.enter(undo);
            }
          }
        };
    Pending call = new Pending(reply -> inPool(future.offer(() -> complete.accept(reply))));
    future.whenComplete((value, error) -> {
      if (call.reply == null) {
        monitor.enter(() -> call.fail(Failure.CANCELLED));
      }
    });
    monitor.enter(() -> call.start(task));
    return future;
  }

  /** Ends all calls after a fault, which may have dropped their replies. Needs the monitor. */
  void failAll(Failure failure) {
    for (Pending call : pending) {
      call.complete(Reply.failed(failure));
      monitor.defer(call::deliver);
    }
  }

  /**
   * The caller parks. A thread of a {@code ForkJoinPool} that waits for a {@code CompletableFuture}
   * runs other tasks, which would inherit its reentrant locks, and fails if the pool is saturated.
   */
  private Pending startBlocking(Task task) {
    Thread caller = Thread.currentThread();
    Pending call = new Pending(reply -> LockSupport.unpark(caller));
    monitor.enter(() -> call.start(task));
    return call;
  }

  /**
   * Dependent stages may block, so they must not run in the thread of a request queue or of the
   * timer.
   */
  private void inPool(Runnable completion) {
    try {
      futures.execute(completion);
    } catch (RejectedExecutionException closed) {
      completion.run();
    }
  }

  /** A call whose caller has not been notified yet. */
  private final class Pending {
    private final Consumer<Reply> notify;
    private volatile Reply reply;
    private Runnable cancel;

    Pending(Consumer<Reply> notify) {
      this.notify = notify;
    }

    void start(Task task) {
      pending.add(this);
      cancel = task.start(this::complete);
    }

    void fail(Failure failure) {
      if (reply == null) {
        cancel.run();
        complete(Reply.failed(failure));
      }
    }

    void complete(Reply outcome) {
      if (reply == null) {
        reply = outcome;
        monitor.defer(this::deliver);
      }
    }

    synchronized void deliver() {
      if (pending.contains(this)) {
        notify.accept(reply);
        pending.remove(this);
      }
    }
  }
}
