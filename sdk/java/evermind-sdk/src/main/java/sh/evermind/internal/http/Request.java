package sh.evermind.internal.http;

/**
 * The content of an HTTP request, or of an operation in a batch.
 *
 * @param body the JSON of a POST, or null for a GET
 * @param client the header {@code Evermind-Client}, or null
 * @param operation the header {@code Evermind-Operation}, or null
 * @param traceparent the header {@code traceparent}, or null
 * @param prefersAsync true for the header {@code Prefer: respond-async}
 */
record Request(
    String path,
    String body,
    String client,
    String operation,
    String traceparent,
    boolean prefersAsync) {
  static final String RESPOND_ASYNC = "respond-async";

  Request withHeartbeats() {
    return new Request(path, body, client, operation, traceparent, true);
  }

  @Override
  public String toString() {
    // The other fields have secrets.
    return path;
  }
}
