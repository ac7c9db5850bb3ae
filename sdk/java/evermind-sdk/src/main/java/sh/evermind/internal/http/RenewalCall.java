package sh.evermind.internal.http;

import static sh.evermind.internal.runtime.Durations.min;
import static sh.evermind.internal.runtime.Durations.scale;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import sh.evermind.internal.runtime.Moment;

/**
 * Sends a renewal to the endpoints in turn, at an even pace, until the cluster renews or ends the
 * grant ("Renewals" in docs/internals/client-protocol.md). Its owner cancels it at the deadline.
 */
final class RenewalCall implements Call {
  /** The pause between checks of skipped endpoints, whose handshake or lookup may end. */
  private static final Duration SKIPPED_POLL = Duration.ofMillis(50);

  /** The largest share by which a delay is shortened, so that a fleet does not retry in step. */
  private static final double JITTER_MAX = 0.2;

  private final Transport transport;
  private final CallSpec spec;
  private final Consumer<Reply> done;
  private final Rotation rotation;
  private final List<Attempt> open = new ArrayList<>(2);

  /** The attempt whose failure or silence starts the next attempt. Null between two attempts. */
  private Attempt latest;

  /** The time of the next attempt. An untried endpoint may get it sooner after a failure. */
  private Moment nextAt = Moment.now();

  /** Null until an attempt has failed or is late. */
  private String retryReason;

  RenewalCall(Transport transport, CallSpec spec, Consumer<Reply> done) {
    this.transport = transport;
    this.spec = spec;
    this.done = done;
    rotation = new Rotation(transport.endpoints);
  }

  @Override
  public CallSpec spec() {
    return spec;
  }

  @Override
  public void start() {
    transport.calls.add(this, sendIfDue());
  }

  @Override
  public void abort(Failure failure) {
    open.forEach(Attempt::cancel);
    finish(Reply.failed(failure));
  }

  @Override
  public Moment tick(Moment now) {
    if (latest != null && !nextAt.isAfter(now)) {
      if (latest.exchange != null
          && latest.exchange.isOpening()
          && spec.patientUntil.isAfter(now)) {
        // A whole fleet may be reconnecting, and more handshakes would slow down all of them.
        nextAt = spec.patientUntil;
      } else {
        leaveUnanswered();
      }
    }
    return latest == null ? sendIfDue() : nextAt;
  }

  @Override
  public Request request() {
    return new Request(spec.path, spec.body, null, null, null, false);
  }

  @Override
  public void move() {
    if (rotation.next().filter(next -> rotation.isUntried(next) && !next.isSlow).isPresent()) {
      dropLatest();
      transport.calls.wakeBy(sendIfDue());
    }
  }

  @Override
  public void onSent(Attempt attempt) {
    // The renewals of a batch get the same time, so they stay in one batch.
    wakeAt(attempt.exchange.sent.plus(interval(attempt)));
  }

  @Override
  public void onLate(Attempt attempt) {
    onFailure(attempt, Failure.UNANSWERED);
  }

  @Override
  public void onReply(Attempt attempt, Reply reply) {
    open.remove(attempt);
    if (!spec.endsRenewal.test(reply)) {
      onFailure(attempt, reply.failure() == null ? Failure.NOT_UNDERSTOOD : reply.failure());
      return;
    }
    transport.budget.recordSuccess();
    if (retryReason != null) {
      transport.endpoints.prefer(attempt.lane.endpoint);
    }
    open.forEach(Attempt::discard);
    finish(reply);
  }

  @Override
  public Reply onRefusal(Attempt attempt, Reply reply) {
    if (transport.tokens == null) {
      return reply;
    }
    transport.tokens.refuse(attempt.exchange.tokenVersion);
    return Reply.failed(transport.tokens.pending(reply.failure().summary()));
  }

  @Override
  public void repeatAlone(Attempt attempt, Reply reply) {
    open.remove(attempt);
    if (attempt == latest) {
      spec.isAlone = true;
      enqueue(attempt.lane.endpoint);
    }
  }

  private void onFailure(Attempt attempt, Failure failure) {
    Duration interval = interval(attempt);
    rotation.recordFailure(attempt.lane.endpoint, failure, min(failure.requestedDelay(), interval));
    spec.onFailure.accept(rotation.report());
    if (attempt != latest) {
      return;
    }
    if (retryReason != null) {
      // A load balancer may have tied the connection to a broken backend.
      attempt.lane.endpoint.reconnect(interval.multipliedBy(transport.endpoints.count()));
    }
    latest = null;
    retryReason = failure.code();
    nextAt = Moment.earlier(nextAt, Moment.after(scale(interval, 0.25)));
    transport.calls.wakeBy(sendIfDue());
  }

  private void leaveUnanswered() {
    Endpoint endpoint = latest.lane.endpoint;
    rotation.recordFailure(endpoint, Failure.UNANSWERED, Duration.ZERO);
    retryReason = "late";
    if (latest.exchange == null) {
      dropLatest();
    } else {
      // The idle connections may be as dead as the connection of this attempt.
      endpoint.closeIdle();
      latest.exchange.markSlow();
      latest = null;
    }
  }

  /**
   * Starts the next attempt if it is due and has an endpoint. Returns the time of the next tick.
   */
  private Moment sendIfDue() {
    boolean isDue = nextAt.isPast();
    if (isDue) {
      transport.endpoints.resolveMissing();
    }
    spec.isAlone = false;
    rotation.next().filter(next -> isDue || rotation.isUntried(next)).ifPresent(this::enqueue);
    if (latest != null) {
      return nextAt;
    }
    if (isDue) {
      spec.onFailure.accept(rotation.report());
    }
    Moment poll = Moment.after(SKIPPED_POLL);
    return isDue ? poll : Moment.earlier(nextAt, poll);
  }

  private void enqueue(Endpoint endpoint) {
    String reason = retryReason;
    if (reason != null) {
      transport.reporter.emit(hook -> hook.retried(reason));
    }
    rotation.recordAttempt(endpoint);
    spec.onFailure.accept(rotation.report());
    latest = new Attempt(this, Window.next(spec, Duration.ZERO), endpoint, true);
    open.add(latest);
    wakeAt(Moment.after(spec.attemptInterval));
    latest.lane.add(latest);
  }

  private void dropLatest() {
    latest.discard();
    open.remove(latest);
    latest = null;
  }

  private Duration interval(Attempt sent) {
    return scale(spec.attemptInterval, 1 - JITTER_MAX * sent.exchange.jitter);
  }

  private void wakeAt(Moment time) {
    nextAt = time;
    transport.calls.wakeBy(time);
  }

  private void finish(Reply reply) {
    if (transport.calls.remove(this)) {
      done.accept(reply);
    }
  }
}
