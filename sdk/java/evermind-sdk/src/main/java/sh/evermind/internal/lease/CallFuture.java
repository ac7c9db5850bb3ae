package sh.evermind.internal.lease;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * The future of a call. A thread that waits for it completes it, unless the pool is first.
 * Otherwise stages that wait for further calls could occupy the whole pool for ever.
 */
final class CallFuture<T> extends CompletableFuture<T> {
  private final CompletableFuture<Runnable> completion = new CompletableFuture<>();
  private final AtomicBoolean isClaimed = new AtomicBoolean();

  CallFuture() {
    whenComplete((value, error) -> completion.complete(() -> {}));
  }

  /** Offers the task that completes this future to its waiters. Returns a form that runs once. */
  Runnable offer(Runnable task) {
    Runnable once =
        () -> {
          if (!isClaimed.getAndSet(true)) {
            task.run();
          }
        };
    completion.complete(once);
    return once;
  }

  @Override
  public T join() {
    if (!isDone()) {
      completion.join().run();
    }
    return super.join();
  }

  @Override
  public T get() throws InterruptedException, ExecutionException {
    if (!isDone()) {
      completion.get().run();
    }
    return super.get();
  }

  @Override
  public T get(long timeout, TimeUnit unit)
      throws InterruptedException, ExecutionException, TimeoutException {
    if (!isDone()) {
      completion.get(timeout, unit).run();
    }
    return super.get(timeout, unit);
  }
}
