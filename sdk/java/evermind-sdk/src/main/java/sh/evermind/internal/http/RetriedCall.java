package sh.evermind.internal.http;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import sh.evermind.internal.runtime.Moment;

/**
 * Makes the attempts of one call until one has a final reply, or the time limit is reached. Any
 * open attempt can end the call, but only the latest causes a hedge or a retry.
 */
final class RetriedCall implements Call {
  private static final int WAITING_REQUESTS_MAX = 3;

  /** A wait may never end, so it logs an outage after this many retries: about twice a minute. */
  private static final int WARN_INTERVAL_RETRIES = 30;

  private final CallSpec spec;
  private final Transport transport;
  private final Consumer<Reply> done;
  private final Operation operation;
  private final Pacing pacing;
  private final Failures failures;
  private final Itinerary itinerary;

  /** The open attempts, oldest first. */
  private final List<Attempt> attempts = new ArrayList<>(2);

  private Attempt latest;

  /** Null if the next attempt needs a new operation. */
  private Window window;

  /** The window whose grant was read again, or null. */
  private Window reread;

  private Moment nextAt = Moment.NEVER;
  private String retryReason;
  private int retries;

  RetriedCall(Transport transport, CallSpec spec, Operation operation, Consumer<Reply> done) {
    this.transport = transport;
    this.spec = spec;
    this.operation = operation;
    this.done = done;
    pacing = new Pacing(spec, transport.timeout);
    failures = new Failures(spec, transport.endpoints);
    itinerary = new Itinerary(transport.endpoints, failures);
    window = Window.next(spec, spec.wait);
  }

  @Override
  public CallSpec spec() {
    return spec;
  }

  @Override
  public void start() {
    transport.calls.add(this, spec.deadline);
    enqueue(transport.endpoints.orBest(spec.endpoint), true);
  }

  @Override
  public void abort(Failure failure) {
    attempts.forEach(Attempt::cancel);
    finish(Reply.failed(failure));
  }

  @Override
  public Moment tick(Moment now) {
    if (!spec.deadline.isAfter(now)) {
      boolean wasOpen = latest.isOpen();
      // After the cancellation, a request that has not been written cannot reach a node.
      attempts.forEach(Attempt::cancel);
      boolean isUnanswered = wasOpen && latest.exchange != null && latest.exchange.isConnected();
      abort(spec.isOnce && isUnanswered ? Failure.UNANSWERED : failures.failure());
      return Moment.NEVER;
    }
    if (!nextAt.isAfter(now)) {
      if (!latest.isOpen()) {
        resend(retryReason, pacing.hasPosition() || attempts.stream().anyMatch(Attempt::mayWait));
      } else if (latest.exchange != null) {
        hedge();
      } else if (latest.lane.endpoint.route == null && !latest.lane.endpoint.isSlow) {
        transport.endpoints.markSlow(latest.lane.endpoint);
      } else {
        move();
      }
    }
    return Moment.earlier(nextAt, spec.deadline);
  }

  @Override
  public Request request() {
    String client = operation == null ? null : operation.clientHeader();
    String number = operation == null ? null : operation.header();
    return new Request(
        spec.path, window.body(), client, number, spec.traceparent, spec.prefersAsync);
  }

  @Override
  public void move() {
    Endpoint next = itinerary.next(latest, attempts);
    if (next == latest.lane.endpoint || (next.isSlow && !latest.lane.endpoint.isSlow)) {
      wakeAt(pacing.moveAt());
    } else {
      send(next, !latest.needsToken);
    }
  }

  @Override
  public void onSent(Attempt attempt) {
    int endpoints = transport.endpoints.count();
    wakeAt(pacing.hedgeAt(attempt.exchange, attempts.size() < endpoints, endpoints));
    if (attempt.mayWait() && attempts.size() > WAITING_REQUESTS_MAX) {
      List<Attempt> waits = attempts.stream().filter(Attempt::mayWait).toList();
      if (waits.size() > WAITING_REQUESTS_MAX) {
        drop(waits.get(0));
      }
    }
  }

  /** Continues with only the request that a node has in the lock's queue. */
  @Override
  public void onHeard(Attempt attempt) {
    if (attempt.window != window) {
      // The request of the next window must still be queued.
      return;
    }
    attempts.stream().filter(other -> other != attempt).toList().forEach(this::drop);
    latest = attempt;
    spec.isAlone = true;
    retries = 0;
    failures.recordUnknownOutcome();
    failures.recordWaiting();
    itinerary.recordResponse(attempt.lane.endpoint);
    wakeAt(pacing.recordHeard(attempt.exchange));
    if (window.isDue()) {
      send(transport.endpoints.orBest(attempt.lane.endpoint), true);
    }
  }

  @Override
  public void onReply(Attempt attempt, Reply reply) {
    Failure failure = reply.failure();
    boolean isStale =
        attempt.isWait()
            && attempt.window != reread
            && attempt.hasWaited(reply)
            && reply.isStaleGrant(spec.hasCleanUp);
    attempts.remove(attempt);
    if ((failure != null || isStale) && attempt.window != window) {
      // A later operation of this call may still be granted.
      return;
    }
    if (failure != null
        && (failure.isTemporary() || failures.needsNewId(failure) || isUnseenGrant(failure))) {
      onFailure(attempt, failure);
    } else if (reply.failedWith("lock_held") && window.hasLapsed()) {
      send(attempt.lane.endpoint, true);
    } else if (isStale) {
      // Under the same number, the response has the lease as it is now, and is not charged.
      reread = window;
      List.copyOf(attempts).forEach(this::drop);
      enqueue(attempt.lane.endpoint, true);
    } else {
      conclude(attempt, reply);
    }
  }

  /** Makes a 401 temporary, until a token that is newer than the first refused one gets it. */
  @Override
  public Reply onRefusal(Attempt attempt, Reply reply) {
    if (transport.tokens == null) {
      return reply;
    }
    long version = attempt.exchange.tokenVersion;
    transport.tokens.refuse(version);
    return failures.recordRefusal(version)
        ? Reply.failed(transport.tokens.pending(reply.failure().message()))
        : reply;
  }

  /** Continues with single requests, at the same node, which may be keeping a queue position. */
  @Override
  public void repeatAlone(Attempt attempt, Reply reply) {
    attempts.remove(attempt);
    if (reply.status() < 400) {
      failures.recordUnknownOutcome();
    }
    if (attempt == latest || (reply.isQueued() && !spec.isAlone)) {
      spec.isAlone = true;
      if (reply.isQueued()) {
        pacing.recordWaiting(attempt.exchange);
      }
      send(attempt.lane.endpoint, true);
    }
  }

  private void hedge() {
    pacing.recordHedge();
    failures.recordUnknownOutcome();
    Exchange late = latest.exchange;
    if (late.isAccepted && late.mayWait) {
      pacing.recordWaiting(late);
    }
    if (late.mayWait && late.isConnected() && !late.isAccepted) {
      // A proxy may be buffering the response, so the silence is no fault of the node.
      failures.recordWaiting();
    } else {
      late.markSlow();
    }
    spec.isAlone |= late.mayWait;
    resend("late", late.mayWait);
  }

  /** Returns true if the grant of an earlier request has expired, and there is time for another. */
  private boolean isUnseenGrant(Failure failure) {
    return failure.is("grant_ended") && spec.deliveries > 1 && !pacing.waitEnd.isPast();
  }

  private void onFailure(Attempt attempt, Failure failure) {
    if (failure.isTemporary()) {
      failures.record(attempt.lane.endpoint, failure);
      itinerary.recordFailure(attempt.lane.endpoint, failure);
    }
    if (attempt != latest) {
      return;
    }
    if (failures.needsNewId(failure)) {
      operation.restart();
      window = Window.next(spec, pacing.waitEnd.remaining());
      if (!failures.recordNewId(failure)) {
        abort(Failure.of("outcome_unknown", "the outcome of an earlier attempt is unknown"));
        return;
      }
    } else if (pacing.isHeldOff(failure) || failure.is("grant_ended")) {
      window = null;
    }
    Duration delay = failure.isForeign() ? itinerary.leastDelay() : pacing.leastDelay(failure);
    boolean isTooLate = delay.compareTo(spec.deadline.remaining()) > 0;
    if (isTooLate || (spec.isOnce && !failure.hadNoEffect())) {
      abort(failure);
    } else if (attempts.isEmpty() && failures.isHopeless(pacing.isNew())) {
      abort(failures.failure());
    } else {
      retryReason = failure.code();
      wakeAt(pacing.retryAt(attempt, failure, delay));
      if (++retries % WARN_INTERVAL_RETRIES == 0 && !spec.wait.isZero()) {
        transport.reporter.warn("still waiting for the cluster: " + failure.message());
      }
    }
  }

  private void resend(String reason, boolean isFree) {
    transport.reporter.emit(hook -> hook.retried(reason));
    send(itinerary.next(latest, attempts), isFree);
  }

  private void send(Endpoint endpoint, boolean isFree) {
    if (latest.exchange == null) {
      drop(latest);
    }
    // A request that arrived late would wait beyond the end. An operation without a wait settles
    // it.
    boolean isOverdue = !spec.wait.isZero() && pacing.waitEnd.isPast();
    if (window == null || window.isDue() || (isOverdue && window.waits())) {
      window = Window.next(spec, pacing.waitEnd.remaining());
      if (!window.waits()) {
        operation.end();
      }
      operation.renew();
    }
    enqueue(endpoint, isFree);
  }

  private void enqueue(Endpoint endpoint, boolean isFree) {
    latest = new Attempt(this, window, endpoint, isFree);
    attempts.add(latest);
    wakeAt(pacing.moveAt());
    latest.lane.add(latest);
  }

  private void drop(Attempt attempt) {
    attempt.discard();
    attempts.remove(attempt);
  }

  private void wakeAt(Moment time) {
    nextAt = time;
    transport.calls.wakeBy(time);
  }

  private void conclude(Attempt attempt, Reply reply) {
    if (reply.failure() == null || reply.failure().isDecision()) {
      transport.budget.recordSuccess();
      if (operation != null && attempt.window == window) {
        operation.answered();
      }
    }
    if (attempt.mayWait() && attempt.isWait()) {
      itinerary.recordResponse(attempt.lane.endpoint);
    }
    spec.endpoint = attempt.lane.endpoint;
    spec.wasAnsweredInOrder = attempt.isAccepted;
    attempts.forEach(Attempt::discard);
    finish(failures.interpret(reply));
  }

  private void finish(Reply reply) {
    if (transport.calls.remove(this)) {
      if (operation != null) {
        operation.end();
      }
      done.accept(reply);
    }
  }
}
