package sh.evermind.internal.http;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;

/**
 * Sends the attempts of one call until one has a final reply. The two latest attempts count: a
 * hedged request overlaps a silent one, and the requests of a long wait overlap so that the queue
 * position survives the failure of a node.
 */
final class Failover {
  /** The longest duration of one request, because proxies close idle requests. */
  private static final double REQUEST_MAX_MS = 25_000;

  /** The time for which a replaced request stays open, so that its successor is queued first. */
  private static final double HANDOVER_MS = 1_000;

  /** An acquire that was disconnected after this time was probably queued, and has not failed. */
  private static final double WAITING_MIN_MS = 1_000;

  /** A connection that breaks after this time may have hit a proxy's idle timeout. */
  private static final double IDLE_CUT_MIN_MS = 4_000;

  /** The longest pause of a waiting acquire in a hold-off, which an operator may end early. */
  private static final double HOLD_OFF_POLL_MS = 5_000;

  private static final double CLEAN_UP_MAX_MS = 2_000;

  final Call call;
  private final Transport transport;
  private final Endpoints endpoints;
  private final Consumer<Reply> done;
  private final Operation operation;
  private final Backoff backoff = new Backoff();
  private final List<Attempt> attempts = new ArrayList<>(2);
  private final double waitsUntil;
  private Attempt newer;
  private Attempt older;
  private Window window;
  private Loop.Timer next;
  private Loop.Timer timeout;
  private double overlapAfterMs;
  private boolean isAlone;
  private boolean isOver;
  private int hedges;
  private int tries;
  private int untrusted;

  /** The 410 of a node that no longer has the requested events. */
  private Reply gone;

  /** True if an attempt may have taken effect. */
  private boolean isUncertain;

  /** True if an attempt under the current client id may have reached the cluster. */
  private boolean hasReached;

  /** True if the call may have taken effect under a client id that the cluster has dropped. */
  private boolean wasForgotten;

  Failover(Transport transport, Call call, Operation operation, Consumer<Reply> done) {
    this.transport = transport;
    this.call = call;
    this.operation = operation;
    this.done = done;
    endpoints = transport.endpoints;
    waitsUntil = Moment.millis() + call.windowMs;
    overlapAfterMs = endpoints.count() > 1 ? 12_000 : 24_000;
    isAlone = call.isAlone;
    window = Window.next(call, call.windowMs);
  }

  void start() {
    if (call.isCleanUp) {
      timeout = transport.loop.after(CLEAN_UP_MAX_MS, () -> abort(Failure.UNANSWERED));
    }
    send(endpoints.current());
  }

  void abort(Failure failure) {
    finish(Reply.failed(failure));
  }

  private void send(long turn) {
    double restMs = waitsUntil - Moment.millis();
    if (window == null || window.isDue()) {
      window = Window.next(call, restMs);
      operation.renew();
    }
    tries++;
    String client = operation == null ? null : operation.clientHeader();
    String number = operation == null ? null : operation.header();
    Request request = new Request(endpoints.url(turn), call.path, window.body(), client, number);
    newer = new Attempt(call, request, turn, window, isAlone, this::onReply);
    attempts.removeIf(attempt -> !attempt.isOpen());
    attempts.add(newer);
    double limitMs = Math.min(call.windowMs + call.graceMs, REQUEST_MAX_MS);
    newer.expireAfter(transport.loop, limitMs);
    double patienceMs = patienceMs(restMs);
    next = patienceMs < limitMs ? transport.loop.after(patienceMs, this::onSilence) : null;
    transport.send(newer);
  }

  /** Returns the time without a response after which the next request starts. */
  private double patienceMs(double restMs) {
    double patienceMs = Double.POSITIVE_INFINITY;
    // Each request of a watcher counts against the server's limit on watchers.
    if (call.isOnce || (call.body == null && call.windowMs > 0)) {
      return patienceMs;
    }
    if (call.windowMs + call.graceMs > REQUEST_MAX_MS) {
      patienceMs = overlapAfterMs;
    }
    if ((endpoints.count() > 1 || call.hedgesAtOneEndpoint) && (hedges == 0 || restMs <= 0)) {
      patienceMs = Math.min(patienceMs, call.hedgeMs * Math.pow(2, hedges));
    }
    return patienceMs;
  }

  /** The request is waiting for its lock, or its node hangs. */
  private void onSilence() {
    double now = Moment.millis();
    if (now >= waitsUntil + call.graceMs) {
      retry(Reply.failed(Failure.UNANSWERED));
      return;
    }
    if (now < waitsUntil) {
      backoff.reset();
    } else {
      backoff.troubledSince(waitsUntil);
    }
    hedges++;
    isUncertain = true;
    // The unanswered request may be a stalled batch.
    isAlone = true;
    if (older != null) {
      transport.loop.after(HANDOVER_MS, older::stop);
    }
    older = newer;
    send(endpoints.after(newer.turn));
  }

  private void onReply(Attempt attempt, Reply reply) {
    Failure failure = reply.failure();
    boolean isLapse = reply.failedWith("lock_held") && attempt.window.hasLapsed();
    boolean isFinal = failure == null || !(failure.isTemporary() || failure.isForgotten());
    if (attempt != newer && (attempt != older || !isFinal || isLapse)) {
      return;
    }
    if (next != null) {
      next.cancel();
    }
    if (isLapse) {
      send(attempt.turn);
    } else if (reply.isQueued() && !attempt.isAlone) {
      // The node keeps the queue position until the acquire is repeated there as a single request.
      isAlone = true;
      older = attempt == newer ? null : newer;
      backoff.reset();
      send(attempt.turn);
    } else if (isFinal) {
      conclude(attempt, reply);
    } else {
      retry(reply);
    }
  }

  private void conclude(Attempt attempt, Reply reply) {
    Failure failure = reply.failure();
    if (failure != null && failure.isForeign()) {
      endpoints.leave(attempt.turn);
    } else {
      endpoints.stay(attempt.turn);
      // Other refusals happen before the cluster records the client.
      if (operation != null
          && (failure == null || List.of(404, 409, 423).contains(failure.status()))) {
        operation.answered();
      }
    }
    boolean isGone = reply.failedWith("lock_not_found") || reply.failedWith("not_owner");
    boolean wasReleased = isGone && wasForgotten && call.path.equals(Call.RELEASE);
    finish(wasReleased ? Reply.failed(Failure.ALREADY_RELEASED) : reply);
  }

  /** Schedules the next attempt after a failure of the latest, or gives up. */
  private void retry(Reply reply) {
    Failure failure = reply.failure();
    gone = failure.status() == 410 ? reply : gone;
    untrusted = failure.isUntrusted() ? untrusted + 1 : 0;
    // A pending request may be at a node that still has the events.
    boolean isGone =
        gone != null && tries >= endpoints.count() && attempts.stream().noneMatch(Attempt::isOpen);
    long turn = endpoints.after(newer.turn);
    endpoints.leave(newer.turn);
    boolean hadNoEffect = failure.hadNoEffect() || failure.is("client_expired");
    isUncertain |= !hadNoEffect;
    double delayMs = delayMs(failure);
    if (failure.isForgotten() && operation != null) {
      operation.restart();
      // An extension must not be applied twice. A uuid acquires and releases a lock only once.
      if (delayMs < 0 || (call.path.equals(Call.EXTEND) && (isUncertain || hasReached))) {
        abort(Failure.of("outcome_unknown", "the outcome of an earlier attempt is unknown"));
        return;
      }
      wasForgotten |= isUncertain;
      older = null;
      hasReached = false;
    } else {
      hasReached |= failure.status() != 421 && !failure.wasNeverSent();
    }
    if (delayMs < 0 || isGone || untrusted >= endpoints.count() || (call.isOnce && !hadNoEffect)) {
      finish(gone == null ? reply : gone);
    } else {
      transport.loop.logLater(Level.DEBUG, "retrying " + newer.request + ": " + failure.message());
      next = transport.loop.after(delayMs, () -> send(turn));
    }
  }

  /** Returns the delay after a failure of the latest attempt, or a negative number to give up. */
  private double delayMs(Failure failure) {
    double now = Moment.millis();
    double ageMs = now - newer.sent.monotonic();
    boolean isWaiting = now < waitsUntil;
    // A proxy that closes waiting requests will do so again, so overlap the next one earlier.
    if (isWaiting && (failure.isForeign() || (failure.isBroken() && ageMs >= IDLE_CUT_MIN_MS))) {
      overlapAfterMs = Math.max(WAITING_MIN_MS, Math.min(overlapAfterMs, ageMs * 0.8));
    }
    // Other errors are about one node, so their Retry-After does not apply to the next.
    boolean isRestoring = failure.is("restoring");
    double leastMs = isRestoring || failure.status() == 429 ? failure.retryAfterMs() : 0;
    if (isWaiting && isRestoring && call.windowMaxMs > 0) {
      // Time in a hold-off counts as waiting. The next request waits for the time that is left.
      leastMs = Math.min(Math.min(Math.max(leastMs, 1_000), HOLD_OFF_POLL_MS), waitsUntil - now);
      window = null;
      backoff.reset();
    } else if (isWaiting
        && (failure.isForeign() || failure.isBroken())
        && ageMs >= WAITING_MIN_MS) {
      backoff.reset();
      backoff.troubledSince(now);
    }
    backoff.troubledSince(newer.sent.monotonic());
    return backoff.nextDelayMs(leastMs);
  }

  private void finish(Reply reply) {
    if (isOver) {
      return;
    }
    isOver = true;
    if (next != null) {
      next.cancel();
    }
    if (timeout != null) {
      timeout.cancel();
    }
    attempts.forEach(Attempt::stop);
    if (operation != null) {
      operation.end();
    }
    transport.calls.remove(this);
    done.accept(reply);
  }
}
