package sh.evermind.internal.lease;

import java.lang.System.Logger.Level;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import sh.evermind.errors.LockLostException;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Loop;

/** The signal that a lock or a session has ended. Any thread may read it and add a callback. */
public final class Loss {
  private final CompletableFuture<Failure> signal = new CompletableFuture<>();
  private final Loop loop;

  Loss(Loop loop) {
    this.loop = loop;
  }

  /** Returns the reason, or null before the loss. */
  public Failure failure() {
    return signal.getNow(null);
  }

  /** Runs a callback in a worker after the loss, or in the calling thread if that has happened. */
  public void listen(Consumer<? super LockLostException> callback) {
    Thread caller = Thread.currentThread();
    signal.thenAccept(
        failure -> {
          Runnable task = () -> run(callback, failure);
          // Without a worker, blocking the loop is better than dropping the signal.
          if (Thread.currentThread() == caller || !loop.offload(task)) {
            task.run();
          }
        });
  }

  /** Signals the loss. Only the first cause counts. */
  void signal(String what, Failure cause) {
    signal.complete(new Failure("lock_lost", what + ": " + cause.message(), 0, 0, cause.cause()));
  }

  private static void run(Consumer<? super LockLostException> callback, Failure failure) {
    try {
      callback.accept((LockLostException) failure.toException());
    } catch (Throwable e) {
      Loop.log().log(Level.WARNING, "a callback for a lost lock or session failed", e);
    }
  }
}
