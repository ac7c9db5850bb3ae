package sh.evermind.internal.http;

import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.function.Consumer;
import sh.evermind.events.Telemetry;
import sh.evermind.internal.runtime.Monitor;
import sh.evermind.internal.runtime.Reporter;
import sh.evermind.internal.runtime.TimerGroup;

/** Sends calls to the nodes of one cluster until one of them answers. */
public final class Transport {
  public final Monitor monitor = new Monitor();
  public final Reporter reporter;

  /** The time that a call may take beyond its wait. */
  public final Duration timeout;

  final Sender sender;
  final RetryBudget budget = new RetryBudget();
  final TimerGroup<Failover> calls = new TimerGroup<>(monitor);
  final TimerGroup<Exchange> exchanges = new TimerGroup<>(monitor);

  /** The lanes whose queue waits for a worker or a token. */
  final TimerGroup<Lane> blockedLanes = new TimerGroup<>(monitor);

  /** The replacement of the sender's API key, or null. */
  TokenProvider tokens;

  Endpoints endpoints;
  private final List<URI> urls;
  private final Collection<ClientId> ids = new LinkedHashSet<>();
  private boolean isClosing;
  private boolean isClosed;

  /** Creates a transport, which starts no thread before its first call. The hook may be null. */
  public Transport(List<String> urls, Sender sender, Duration timeout, Telemetry telemetry) {
    this.urls = urls.stream().map(URI::create).distinct().toList();
    this.sender = sender;
    this.timeout = timeout;
    reporter = new Reporter(monitor.pools, telemetry);
    endpoints = new Endpoints(this, this.urls);
  }

  /** Replaces the sender's API key with the tokens of a provider, before the first call. */
  public void useTokens(Callable<String> provider, Duration fetchMax) {
    tokens = new TokenProvider(this, provider, fetchMax);
  }

  /**
   * Starts a call, and returns the task that cancels it. {@code done} runs exactly once: also after
   * a cancellation, and at once if the client is closed.
   */
  public Runnable start(Call call, Consumer<Reply> done) {
    if (refuses(call)) {
      done.accept(Reply.failed(Failure.CLOSED));
      return () -> {};
    }
    if (call.deadline == null) {
      call.deadline = call.created.plus(call.wait).plus(timeout);
    }
    // Two clones of this process would send the same request, and get the same session.
    Collection<ClientId> usable = call.path.equals(Call.OPEN_SESSION) ? new ArrayList<>() : ids;
    Operation operation = call.isNumbered() ? new Operation(usable, call) : null;
    Failover failover = new Failover(this, call, operation, done);
    failover.start();
    return () -> failover.abort(Failure.CANCELLED);
  }

  /** Moves later calls to the next endpoint, at most once a minute. */
  public void leaveBusyNode() {
    endpoints.leaveBusyNode();
  }

  public boolean isIdle() {
    return calls.size() == 0;
  }

  /** Fails the calls in progress, and replaces the state that a fault may have damaged. */
  public void reset(Failure failure) {
    disconnect();
    endpoints = new Endpoints(this, urls);
    ids.clear();
    calls.snapshot().forEach(failover -> failover.abort(failure));
    calls.restart();
    exchanges.restart();
    blockedLanes.restart();
  }

  /** Fails the calls in progress and all later calls, except for releases. */
  public void beginClose() {
    isClosing = true;
    for (Failover failover : calls.snapshot()) {
      if (refuses(failover.call)) {
        failover.abort(Failure.CLOSED);
      }
    }
  }

  /** Fails all calls, and closes the connections. */
  public void close() {
    isClosed = true;
    beginClose();
    disconnect();
    if (tokens != null) {
      tokens.close();
    }
  }

  private boolean refuses(Call call) {
    return isClosed || (isClosing && call.lane() != Lane.Kind.RELEASES);
  }

  private void disconnect() {
    exchanges.snapshot().forEach(Exchange::close);
    endpoints.retire();
  }
}
