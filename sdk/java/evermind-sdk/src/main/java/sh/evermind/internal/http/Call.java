package sh.evermind.internal.http;

import com.grack.nanojson.JsonObject;
import com.grack.nanojson.JsonWriter;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.StringJoiner;

/** A request to the API with its time limits. It must not be changed once it has started. */
public final class Call {
  public static final String ACQUIRE = "/lock/acquire";
  public static final String EXTEND = "/lock/extend";
  public static final String RELEASE = "/lock/release";
  public static final String OPEN_SESSION = "/v1/sessions";
  public static final String KEEP_ALIVE = "/v1/sessions/keepalive";

  final String path;

  /** The JSON body of a POST, or null for a GET. */
  final String body;

  double windowMs;
  double windowMaxMs;

  /** The response timeout after the window: the server's 10 s, plus 2 s for the network. */
  double graceMs = 12_000;

  double hedgeMs = 1_000;
  boolean hedgesAtOneEndpoint;
  boolean isCleanUp;
  boolean isOnce;
  boolean isAlone;
  Runnable onLateSuccess = () -> {};

  /** The call whose client id this call should use, so that it settles that call. */
  Call predecessor;

  /** The client id of the latest attempt. */
  ClientId clientId;

  private Call(String path, String body) {
    this.path = path;
    this.body = body;
  }

  public static Call post(String path, JsonObject body) {
    return new Call(path, JsonWriter.string(body));
  }

  public static Call get(String path, Map<String, String> query) {
    StringJoiner target = new StringJoiner("&", path + "?", "");
    query.forEach(
        (name, value) -> target.add(name + "=" + URLEncoder.encode(value, StandardCharsets.UTF_8)));
    return new Call(target.toString(), null);
  }

  /** Lets an acquire wait. A wait beyond the server's limit is split into several operations. */
  public Call waitFor(double waitMs, double serverLimitMs) {
    windowMs = waitMs;
    windowMaxMs = serverLimitMs;
    return this;
  }

  /** Marks a long poll, whose response is due {@code lateMs} after its wait at the latest. */
  public Call longPoll(double waitMs, double lateMs) {
    windowMs = waitMs;
    graceMs = lateMs;
    return this;
  }

  /** Sends a second request after this delay, even to the same address, which may be a proxy. */
  public Call hedgeAfter(double delayMs) {
    hedgeMs = delayMs;
    hedgesAtOneEndpoint = true;
    return this;
  }

  /** Limits the call to 2 s, in which it reaches three nodes, and lets it run during a close. */
  public Call cleanUp() {
    isCleanUp = true;
    return hedgeAfter(400);
  }

  /** Never repeats a request that may have taken effect. */
  public Call once() {
    isOnce = true;
    return this;
  }

  /** Keeps the call out of batches, so that cancelling it closes its connection. */
  public Call alone() {
    isAlone = true;
    return this;
  }

  /** Settles an abandoned call, so that a delayed copy cannot be applied after this call. */
  public Call settling(Call abandoned) {
    predecessor = abandoned;
    return this;
  }

  /** Sets the task that runs if an attempt succeeds in its batch after it was given up. */
  public void onLateSuccess(Runnable task) {
    onLateSuccess = task;
  }

  /** Returns true once a numbered call may have sent a request. */
  public boolean hasStarted() {
    return clientId != null;
  }

  boolean isNumbered() {
    return path.startsWith("/lock/") || path.equals(OPEN_SESSION);
  }
}
