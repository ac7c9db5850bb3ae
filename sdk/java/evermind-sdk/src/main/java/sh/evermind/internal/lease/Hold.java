package sh.evermind.internal.lease;

import java.lang.System.Logger.Level;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import sh.evermind.internal.http.Failure;
import sh.evermind.internal.http.Loop;
import sh.evermind.internal.http.Reply;

/** A held lock that the client keeps alive, by its lease or by its session. */
public abstract class Hold {
  private static final double THREAD_CHECK_MS = 1_000;

  public final Loss loss;
  final Acquisition acquisition;
  final long fencingToken;
  final Thread acquirer;

  /** True once the release has begun. */
  volatile boolean isReleased;

  private final CompletableFuture<Reply> release = new CompletableFuture<>();
  private Loop.Timer threadCheck;

  Hold(Acquisition acquisition, Reply grant) {
    this.acquisition = acquisition;
    fencingToken = grant.body().getLong("fencingToken");
    acquirer = acquisition.acquirer;
    loss = new Loss(acquisition.core.loop);
  }

  /** Returns the time for which the lock is certain to be held. Any thread may call this. */
  public final double remainingMs() {
    return isReleased || loss.failure() != null ? 0 : leftMs();
  }

  /** Sends the release, or reports the outcome of an earlier one. It cannot be cancelled. */
  public final Runnable release(long afterMs, Consumer<Reply> done) {
    release.thenAccept(done);
    if (!isReleased) {
      // After a pause of the process, this may run before the timer.
      check();
      boolean isDoubted = remainingMs() <= 0;
      isReleased = true;
      end();
      acquisition.release(afterMs, reply -> conclude(reply, isDoubted));
    }
    return () -> {};
  }

  /** Signals the loss, and stops keeping the lock alive. Only the first cause counts. */
  public final void lose(Failure cause) {
    if (loss.failure() != null) {
      return;
    }
    end();
    loss.signal("the lock \"" + acquisition.keys.get(0) + "\" was lost", cause);
    if (cause != Failure.CLOSED && cause != KeptSession.CLOSED) {
      acquisition.core.loop.logLater(Level.WARNING, loss.failure().message());
    }
  }

  /** Gives the lock up if its acquirer exits, because no other thread can unlock it. */
  public final void endWithAcquirer() {
    if (isReleased || loss.failure() != null) {
      return;
    }
    if (acquirer.isAlive()) {
      threadCheck = acquisition.core.loop.after(THREAD_CHECK_MS, this::endWithAcquirer);
      return;
    }
    lose(Failure.of("lock_lost", "its thread exited without unlocking it"));
    release(0, reply -> {});
  }

  /** Starts keeping the lock alive. Returns the reason if it is already lost, or else null. */
  final Failure begin() {
    acquisition.core.holds.add(this);
    start();
    if (remainingMs() <= 0) {
      lose(Failure.of("lock_lost", "its grant arrived too late"));
      release(0, reply -> {});
    }
    return loss.failure();
  }

  /** Returns the lock's session, or null. */
  final KeptSession session() {
    return acquisition.session;
  }

  /** Returns the time until the deadline. Any thread may call this. */
  abstract double leftMs();

  abstract void start();

  /** Signals the loss if the grant has ended. */
  abstract void check();

  /** Stops all timers and requests. */
  abstract void stop();

  private void end() {
    stop();
    if (threadCheck != null) {
      threadCheck.cancel();
    }
    acquisition.core.holds.remove(this);
  }

  private void conclude(Reply reply, boolean isDoubted) {
    Failure failure = reply.failure();
    // Only a confirmed release shows that a doubted lock was held until then.
    if (failure != null && (isDoubted || failure.endsGrant())) {
      lose(failure);
    }
    release.complete(reply);
  }
}
