package sh.evermind.internal.http;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import sh.evermind.internal.runtime.Moment;
import sh.evermind.internal.runtime.TimerGroup;

/**
 * Makes the attempts of one call until one has a final reply, or the time limit is reached. Any
 * open attempt can end the call, but only the latest causes a hedge or a retry.
 */
final class Failover implements TimerGroup.Member {
  /** The time for which a replaced wait stays open, so that its successor is queued first. */
  private static final Duration HANDOVER = Duration.ofSeconds(1);

  /** A wait may never end, so it logs an outage after this many retries: about twice a minute. */
  private static final int WARN_EVERY = 30;

  final Call call;
  private final Transport transport;
  private final Consumer<Reply> done;
  private final Operation operation;
  private final Pacing pacing;
  private final History history;

  /** The open attempts, oldest first. */
  private final List<Attempt> attempts = new ArrayList<>(2);

  private Attempt latest;

  /** Null if the next attempt needs a new operation. */
  private Window window;

  private Moment nextAt = Moment.NEVER;
  private String retryReason;
  private int retries;

  Failover(Transport transport, Call call, Operation operation, Consumer<Reply> done) {
    this.transport = transport;
    this.call = call;
    this.operation = operation;
    this.done = done;
    pacing = new Pacing(call, transport.timeout);
    history = new History(call);
    window = Window.next(call, call.wait);
  }

  void start() {
    transport.calls.add(this, call.deadline);
    enqueue(transport.endpoints.orBest(call.endpoint), true);
  }

  void abort(Failure failure) {
    attempts.forEach(Attempt::cancel);
    finish(Reply.failed(failure));
  }

  @Override
  public Moment tick(Moment now) {
    if (!call.deadline.isAfter(now)) {
      abort(call.isOnce && latest.isOpen() ? Failure.UNANSWERED : history.failure());
      return Moment.NEVER;
    }
    if (!nextAt.isAfter(now)) {
      if (!latest.isOpen()) {
        resend(retryReason, pacing.hasPosition());
      } else if (latest.exchange != null) {
        hedge();
      } else if (latest.lane.endpoint.route == null && !latest.lane.endpoint.isSlow) {
        transport.endpoints.markSlow(latest.lane.endpoint);
      } else {
        move();
      }
    }
    return Moment.earlier(nextAt, call.deadline);
  }

  /** Returns the request of the latest attempt, at the time when it is sent. */
  Request request() {
    String client = operation == null ? null : operation.clientHeader();
    String number = operation == null ? null : operation.header();
    return new Request(
        call.path, window.body(), client, number, call.traceparent, call.prefersAsync);
  }

  /** Moves the latest attempt, which is still queued, unless that is a move to a slow node. */
  void move() {
    Endpoint next = nextEndpoint();
    if (next == latest.lane.endpoint || (next.isSlow && !latest.lane.endpoint.isSlow)) {
      wakeAt(pacing.moveAt());
    } else {
      send(next, !latest.needsToken);
    }
  }

  void onSent(Attempt attempt) {
    int endpoints = transport.endpoints.count();
    wakeAt(pacing.hedgeAt(attempt.exchange, attempts.size() < endpoints, endpoints == 1));
    if (attempt.mayWait() && attempts.size() > 2) {
      // Two requests keep the position if a node fails. A third overlaps them briefly.
      List<Attempt> waits = attempts.stream().filter(Attempt::mayWait).toList();
      if (waits.size() > 2) {
        waits.get(waits.size() - 3).exchange.expireAfter(HANDOVER);
      }
      if (waits.size() > 3) {
        drop(waits.get(0));
      }
    }
  }

  void onReply(Attempt attempt, Reply reply) {
    Failure failure = reply.failure();
    int older = attempts.indexOf(attempt);
    attempts.remove(attempt);
    if (failure != null && attempt.window != window) {
      // A later operation of this call may still be granted.
      return;
    }
    if (failure != null && (failure.isTemporary() || history.needsNewId(failure))) {
      onFailure(attempt, failure);
    } else if (reply.failedWith("lock_held") && window.hasLapsed()) {
      send(attempt.lane.endpoint, true);
    } else {
      if (failure == null && older > 0 && reply.time("waited").isZero()) {
        // The lock was free, so the earlier requests were not waiting for it.
        List.copyOf(attempts.subList(0, older)).forEach(late -> late.exchange.markSlow());
      }
      conclude(attempt, reply);
    }
  }

  /** Makes a 401 temporary, until a token that is newer than the first refused one gets it. */
  Reply onRefusal(Attempt attempt, Reply reply) {
    if (transport.tokens == null) {
      return reply;
    }
    long version = attempt.exchange.tokenVersion;
    transport.tokens.refuse(version);
    return history.recordRefusal(version)
        ? Reply.failed(transport.tokens.pending(reply.failure().message()))
        : reply;
  }

  /** Continues with single requests, at the same node, which may be keeping a queue position. */
  void repeatAlone(Attempt attempt, Reply reply) {
    attempts.remove(attempt);
    if (reply.status() < 400) {
      history.recordUnknownOutcome();
    }
    if (attempt == latest || (reply.isQueued() && !call.isAlone)) {
      call.isAlone = true;
      if (reply.isQueued()) {
        pacing.recordWaiting();
      }
      send(attempt.lane.endpoint, true);
    }
  }

  private void hedge() {
    pacing.recordHedge();
    history.recordUnknownOutcome();
    if (latest.mayWait()) {
      pacing.recordWaiting();
      history.recordWaiting();
      retries = 0;
      call.isAlone = true;
      send(nextEndpoint(), true);
    } else {
      latest.exchange.markSlow();
      resend("late", false);
    }
  }

  private void onFailure(Attempt attempt, Failure failure) {
    if (failure.isTemporary()) {
      history.record(attempt.lane.endpoint, failure);
    }
    if (attempt != latest) {
      return;
    }
    if (!failure.isTemporary()) {
      operation.restart();
      window = Window.next(call, pacing.waitEnd.remaining());
      if (!history.recordNewId(failure)) {
        abort(Failure.of("outcome_unknown", "the outcome of an earlier attempt is unknown"));
        return;
      }
    } else if (pacing.isHeldOff(failure)) {
      window = null;
    }
    boolean isTooLate = pacing.leastDelay(failure).compareTo(call.deadline.remaining()) > 0;
    if (isTooLate || (call.isOnce && !failure.hadNoEffect())) {
      abort(failure);
    } else if (attempts.isEmpty()
        && transport.endpoints.best(e -> !history.excludes(e)).isEmpty()) {
      abort(history.failure());
    } else {
      retryReason = failure.code();
      wakeAt(pacing.retryAt(attempt, failure, transport.endpoints.count() == 1));
      if (++retries % WARN_EVERY == 0 && !call.wait.isZero()) {
        transport.reporter.warn("still waiting for the cluster: " + failure.message());
      }
    }
  }

  private void resend(String reason, boolean isFree) {
    transport.reporter.emit(hook -> hook.retried(reason));
    send(nextEndpoint(), isFree);
  }

  private void send(Endpoint endpoint, boolean isFree) {
    if (latest.exchange == null) {
      drop(latest);
    }
    // A request that arrived late would wait beyond the end. An operation without a wait settles
    // it.
    boolean isOverdue = !call.wait.isZero() && pacing.waitEnd.isPast();
    if (window == null || window.isDue() || (isOverdue && window.waits())) {
      window = Window.next(call, pacing.waitEnd.remaining());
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

  private Endpoint nextEndpoint() {
    Endpoints endpoints = transport.endpoints;
    List<Attempt> avoided = avoidedAttempts();
    return endpoints
        .best(e -> !history.excludes(e) && avoided.stream().noneMatch(a -> a.lane.endpoint == e))
        .orElseGet(endpoints::best);
  }

  /** Returns the attempts whose nodes should not get the next request. */
  private List<Attempt> avoidedAttempts() {
    List<Attempt> waits = attempts.stream().filter(Attempt::mayWait).toList();
    if (waits.size() > 1 && !latest.isOpen()) {
      // The only node without a request may be dead, and the oldest wait is about to end.
      return List.of(latest, waits.get(waits.size() - 1));
    }
    return attempts;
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
    call.endpoint = attempt.lane.endpoint;
    call.wasAnsweredInOrder = attempt.isAccepted;
    attempts.forEach(Attempt::discard);
    finish(history.interpret(reply));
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
