package sh.evermind.internal.lease;

import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Semaphore;
import java.util.function.Consumer;
import sh.evermind.internal.http.Call;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Loop;
import sh.evermind.internal.http.Moment;
import sh.evermind.internal.http.Reply;
import sh.evermind.internal.http.Transport;

/** The state of one client, and the bridge from the application's threads to its loop. */
public final class Core {
  /** The time for which closing waits for holders and releases, and its polling interval. */
  private static final double DRAIN_MAX_MS = 2_000;

  private static final double DRAIN_STEP_MS = 5;

  public final Loop loop;
  public final String prefix;

  /** The default owner label, or null. */
  public final String owner;

  final Transport transport;
  final Set<Hold> holds = new HashSet<>();
  final Set<KeptSession> sessions = new HashSet<>();
  final Waiter.Queues waiters = new Waiter.Queues();
  private boolean isClosed;

  /** Work that starts on the loop, and reports its outcome exactly once. */
  @FunctionalInterface
  public interface Task {
    /** Starts the work, and returns the task that cancels it. */
    Runnable start(Consumer<Reply> done);
  }

  public Core(Transport transport, String prefix, String owner) {
    this.transport = transport;
    this.prefix = prefix;
    this.owner = owner;
    loop = transport.loop;
  }

  /** Sends a call from an application thread, and waits for its reply. */
  public Reply call(Call call) throws InterruptedException {
    return await(done -> transport.start(call, done));
  }

  /** Runs a task from an application thread. An interrupt cancels the task. */
  public Reply await(Task task) throws InterruptedException {
    if (Thread.interrupted()) {
      throw new InterruptedException();
    }
    Pending pending = submit(task);
    try {
      pending.finished.acquire();
      return pending.reply;
    } catch (InterruptedException e) {
      // The loop decides whether the reply or the cancellation came first, so no grant is dropped.
      loop.execute(() -> pending.cancellation.run());
      Reply reply = pending.join();
      if (reply.failure() != null) {
        throw e;
      }
      Thread.currentThread().interrupt();
      return reply;
    }
  }

  /** Runs a task from an application thread, and preserves that thread's interrupt status. */
  public Reply awaitUninterruptibly(Task task) {
    return submit(task).join();
  }

  /** Closes the client from an application thread. */
  public void close() {
    Thread closer = Thread.currentThread();
    synchronized (this) {
      if (isClosed) {
        return;
      }
      isClosed = true;
    }
    Semaphore drained = new Semaphore(0);
    loop.execute(() -> drain(closer, drained));
    drained.acquireUninterruptibly();
    transport.stop();
  }

  private Pending submit(Task task) {
    Pending pending = new Pending(task);
    if (!loop.execute(pending)) {
      pending.complete(Reply.failed(Failure.CLOSED));
    }
    return pending;
  }

  private void drain(Thread closer, Semaphore drained) {
    List<Hold> held = List.copyOf(holds);
    List<KeptSession> open = List.copyOf(sessions);
    transport.refuse(false);
    waiters.close();
    for (Hold hold : held) {
      hold.lose(Failure.CLOSED);
      // Another thread may still use the resource. It releases its lock when it has stopped.
      if (hold.acquirer == closer) {
        hold.release(0, reply -> {});
      }
    }
    open.forEach(session -> session.lose(Failure.CLOSED));
    Runnable closeSessions =
        () -> {
          for (KeptSession session : open) {
            if (held.stream().noneMatch(hold -> hold.session() == session && !hold.isReleased)) {
              session.close(reply -> {});
            }
          }
          whenIdle(
              List.of(),
              Moment.millis() + DRAIN_MAX_MS,
              () -> {
                transport.refuse(true);
                drained.release();
              });
        };
    whenIdle(held, Moment.millis() + DRAIN_MAX_MS, closeSessions);
  }

  /**
   * Runs a task once these locks are released and no call is in progress, or at the latest time.
   */
  private void whenIdle(List<Hold> held, double latest, Runnable task) {
    boolean isIdle = transport.isIdle() && held.stream().allMatch(hold -> hold.isReleased);
    if (isIdle || Moment.millis() >= latest) {
      task.run();
    } else {
      loop.after(DRAIN_STEP_MS, () -> whenIdle(held, latest, task));
    }
  }

  /**
   * A task and its outcome. A thread of a {@code ForkJoinPool} that waits for a {@code
   * CompletableFuture} runs other tasks, which would inherit its reentrant locks. That wait also
   * fails if the pool is saturated, which would leave the grant without a holder.
   */
  private static final class Pending implements Runnable {
    private final Task task;
    private final Semaphore finished = new Semaphore(0);
    private Reply reply;
    private Runnable cancellation = () -> {};

    Pending(Task task) {
      this.task = task;
    }

    @Override
    public void run() {
      try {
        cancellation = task.start(this::complete);
      } catch (RuntimeException | Error e) {
        // The caller must not wait for ever.
        complete(Reply.failed(new Failure("internal", "failed to start the call", 0, 0, e)));
      }
    }

    void complete(Reply outcome) {
      reply = outcome;
      finished.release();
    }

    Reply join() {
      finished.acquireUninterruptibly();
      return reply;
    }
  }
}
