package sh.evermind.internal.http;

import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import javax.net.ssl.SSLContext;

/** Sends calls to the nodes of one cluster until one of them answers. */
public final class Transport {
  public final Loop loop = new Loop();
  final Endpoints endpoints;
  final Set<Failover> calls = new HashSet<>();
  private final Sender sender;
  private final Collection<ClientId> ids = new LinkedHashSet<>();
  private final Map<String, Map<String, Lane>> lanes = new HashMap<>();
  private final Map<String, Double> batchesPausedUntil = new HashMap<>();
  private boolean refusesCalls;
  private boolean refusesCleanUps;

  /** Creates a transport. The API key and the TLS context may be null. */
  public Transport(List<String> urls, String apiKey, SSLContext tls) {
    endpoints = new Endpoints(urls);
    try {
      sender = new Sender(loop, apiKey, tls);
    } catch (RuntimeException e) {
      loop.stop();
      throw e;
    }
  }

  /**
   * Starts a call, and returns the task that cancels it. {@code done} runs exactly once: also after
   * a cancellation, and at once if the client is closed.
   */
  public Runnable start(Call call, Consumer<Reply> done) {
    if (call.isCleanUp ? refusesCleanUps : refusesCalls) {
      done.accept(Reply.failed(Failure.CLOSED));
      return () -> {};
    }
    Operation operation = call.isNumbered() ? new Operation(ids, call) : null;
    Failover failover = new Failover(this, call, operation, done);
    calls.add(failover);
    failover.start();
    return () -> failover.abort(Failure.CANCELLED);
  }

  /** Moves later calls to the next endpoint, at most once a minute. */
  public void leaveBusyNode() {
    endpoints.leaveBusyNode();
  }

  public boolean isIdle() {
    return calls.isEmpty();
  }

  /** Fails the calls in progress and all later calls, optionally except for clean-ups. */
  public void refuse(boolean alsoCleanUps) {
    refusesCalls = true;
    refusesCleanUps = alsoCleanUps;
    for (Failover failover : List.copyOf(calls)) {
      if (alsoCleanUps || !failover.call.isCleanUp) {
        failover.abort(Failure.CLOSED);
      }
    }
  }

  /** Closes the connections, and waits for all threads. The loop's thread must not call this. */
  public void stop() {
    sender.close();
    loop.stop();
  }

  void send(Attempt attempt) {
    Request request = attempt.request;
    if (!Lane.OPERATIONS.containsKey(request.path())) {
      attempt.cancel = sender.send(request, attempt::complete);
    } else {
      lanes
          .computeIfAbsent(request.endpoint(), endpoint -> new HashMap<>())
          .computeIfAbsent(request.path(), path -> new Lane(loop, sender, batchesPausedUntil))
          .add(attempt);
    }
  }
}
