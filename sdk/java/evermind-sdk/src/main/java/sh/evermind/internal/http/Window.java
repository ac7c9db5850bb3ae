package sh.evermind.internal.http;

/**
 * The part of a wait that one operation covers.
 *
 * @param body the body of the acquire, with the fields that make it wait for this part
 * @param end the earliest moment at which the server can end this part; null for the last part
 */
record Window(String body, Moment end) {
  private static final double RENEW_BEFORE_MS = 40_000;

  /** The longest retry delay that the server allows. Fewer retries use less licence quota. */
  private static final double RETRY_DELAY_MAX_MS = 60_000;

  /** Returns the next part of a call that may wait for {@code restMs} more. */
  static Window next(Call call, double restMs) {
    if (call.windowMaxMs == 0) {
      return new Window(call.body, null);
    }
    double span = Math.max(0, Math.min(restMs, call.windowMaxMs));
    long attempts = (long) Math.ceil(span / RETRY_DELAY_MAX_MS);
    long delay = attempts == 0 ? 0 : (long) Math.ceil(span / attempts);
    String fields = "{\"retryAttempts\":" + attempts + ",\"retryDelay\":" + delay + ",";
    Moment end = restMs > span ? Moment.now().deadline(span) : null;
    return new Window(fields + call.body.substring(1), end);
  }

  /** Returns true if it is time to send the next part. */
  boolean isDue() {
    return end != null && end.leftMs() <= RENEW_BEFORE_MS;
  }

  /** Returns true if the part timed out before its renewal, because the process was paused. */
  boolean hasLapsed() {
    return end != null && end.leftMs() <= 0;
  }
}
