package sh.evermind.internal.runtime;

import java.lang.System.Logger.Level;
import java.util.Optional;
import java.util.concurrent.Executor;
import java.util.concurrent.FutureTask;
import java.util.concurrent.RejectedExecutionException;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.regex.Pattern;
import sh.evermind.events.Telemetry;

/** Isolates the client from log handlers and the telemetry hook, which may block or throw. */
public final class Reporter {
  private static final int BACKLOG_MAX = 8_192;
  private static final Pattern TRACEPARENT =
      Pattern.compile("[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}");

  /** The text of a response must not forge lines of the log. */
  private static final Pattern CONTROL = Pattern.compile("\\p{Cc}");

  private final Telemetry telemetry;
  private final Executor messages;
  private final Executor events;

  /** Creates a reporter, whose hook may be null. */
  public Reporter(Pools pools, Telemetry telemetry) {
    this.telemetry = telemetry;
    messages = pools.fixed("log", 1, BACKLOG_MAX);
    events = pools.fixed("telemetry", 1, BACKLOG_MAX);
  }

  /** Returns the logger, which is created on first use because that is slow. */
  public static System.Logger logger() {
    return System.getLogger("sh.evermind");
  }

  public void warn(String message) {
    log(Level.WARNING, message, null);
  }

  public void log(Level level, String message, Throwable cause) {
    submit(messages, () -> logger().log(level, CONTROL.matcher(message).replaceAll(" "), cause));
  }

  /** Calls the hook in its own thread. */
  public void emit(Consumer<Telemetry> event) {
    if (telemetry != null) {
      submit(events, () -> event.accept(telemetry));
    }
  }

  /** Calls the hook in this thread. Returns null if there is no hook, or if it fails. */
  public <T> T ask(Function<Telemetry, T> question) {
    try {
      return telemetry == null ? null : question.apply(telemetry);
    } catch (Throwable e) {
      log(Level.DEBUG, "the telemetry hook failed", e);
      return null;
    }
  }

  /** Returns the trace context of this thread, or null. */
  public String traceparent() {
    return traceparent(Telemetry::traceparent);
  }

  /** Returns a trace context if it is valid, or else null. */
  public String traceparent(Function<Telemetry, Optional<String>> source) {
    return ask(hook -> source.apply(hook).filter(TRACEPARENT.asMatchPredicate()).orElse(null));
  }

  private static void submit(Executor executor, Runnable task) {
    try {
      // The future swallows the task's exception.
      executor.execute(new FutureTask<Void>(task, null));
    } catch (RejectedExecutionException e) {
      // The backlog is full, or the client is closed.
    }
  }
}
