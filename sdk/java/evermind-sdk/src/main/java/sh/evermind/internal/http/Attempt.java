package sh.evermind.internal.http;

import java.util.function.BiConsumer;

/** One request of a call, from its start until it has an outcome or is stopped. */
final class Attempt {
  final Moment sent = Moment.now();
  final Call call;
  final Request request;
  final long turn;
  final Window window;
  final boolean isAlone;

  /** Cancels the request, once it has been sent. */
  Runnable cancel = () -> {};

  private final BiConsumer<Attempt, Reply> done;
  private Loop.Timer timeout;
  private boolean isOpen = true;

  Attempt(
      Call call,
      Request request,
      long turn,
      Window window,
      boolean isAlone,
      BiConsumer<Attempt, Reply> done) {
    this.call = call;
    this.request = request;
    this.turn = turn;
    this.window = window;
    this.isAlone = isAlone;
    this.done = done;
  }

  /** Starts the timeout. The HTTP client's own timeout ends with the headers of the response. */
  void expireAfter(Loop loop, double limitMs) {
    timeout = loop.after(limitMs, this::expire);
  }

  boolean isOpen() {
    return isOpen;
  }

  /** Reports the outcome, unless the attempt is over. */
  void complete(Reply reply) {
    if (isOpen) {
      isOpen = false;
      timeout.cancel();
      done.accept(this, new Reply(reply.json(), reply.failure(), sent));
    }
  }

  /** Cancels the request without an outcome. */
  void stop() {
    if (isOpen) {
      isOpen = false;
      timeout.cancel();
      cancel.run();
    }
  }

  private void expire() {
    stop();
    done.accept(this, Reply.failed(Failure.UNANSWERED));
  }
}
