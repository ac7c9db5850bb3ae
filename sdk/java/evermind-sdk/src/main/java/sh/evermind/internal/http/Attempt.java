package sh.evermind.internal.http;

import sh.evermind.internal.runtime.Moment;

/**
 * One try of a call at one endpoint: first queued, then sent, until it has a reply or is stopped.
 */
final class Attempt {
  final Failover failover;
  final Call call;
  final Window window;
  final Lane lane;
  final boolean needsToken;

  /** The request with this attempt, or null while it is queued. */
  Exchange exchange;

  boolean isAccepted;
  private boolean prefersAsync;
  private boolean isOpen = true;

  Attempt(Failover failover, Window window, Endpoint endpoint, boolean isFree) {
    this.failover = failover;
    this.window = window;
    call = failover.call;
    lane = endpoint.lane(call.lane());
    needsToken = !isFree && call.lane() == Lane.Kind.OTHERS;
  }

  boolean isOpen() {
    return isOpen;
  }

  /** Returns true if it was sent as a request that the node may hold. */
  boolean mayWait() {
    return exchange != null && exchange.mayWait;
  }

  /** Returns true for an acquire that may join the lock's queue. */
  boolean isWait() {
    return window.waits() && !call.isPoll();
  }

  /** Returns true for a wait that no batch can take. It must not lose its position in the queue. */
  boolean skipsQueue() {
    return window.waits() && call.isAlone && !needsToken;
  }

  void sentIn(Exchange request) {
    exchange = request;
    call.deliveries++;
    prefersAsync = call.prefersAsync;
    call.prefersAsync = false;
    failover.onSent(this);
  }

  void complete(Reply raw) {
    Reply reply = raw.status() == 401 ? failover.onRefusal(this, raw) : raw;
    if (exchange != null && reply.failure() != null && reply.failure().wasNeverSent()) {
      call.deliveries--;
    }
    if (end()) {
      Moment sent = exchange == null ? null : exchange.sent;
      failover.onReply(this, new Reply(reply.json(), reply.failure(), sent));
    } else if (reply.failure() == null) {
      call.onLateSuccess.run();
    }
  }

  /** Handles the head of a 202, or a heartbeat. The attempt stays open until the body arrives. */
  void onHeard() {
    if (isOpen && isWait()) {
      failover.onHeard(this);
    } else if (isOpen && prefersAsync && !isAccepted) {
      isAccepted = true;
      call.onAccepted.run();
    }
  }

  /** Handles a reply that only a batch gets. */
  void repeatAlone(Reply reply) {
    if (end()) {
      failover.repeatAlone(this, reply);
    }
  }

  /** Gives the attempt up, and closes its connection so that the node gives it up too. */
  void cancel() {
    if (end() && exchange != null) {
      exchange.closeIfUnwanted();
    }
  }

  /** Ignores the reply. If that is due soon, waiting for it is cheaper than a new connection. */
  void discard() {
    if (end() && mayWait()) {
      exchange.close();
    }
  }

  private boolean end() {
    boolean wasOpen = isOpen;
    isOpen = false;
    if (exchange == null) {
      lane.queue.remove(this);
    }
    return wasOpen;
  }
}
