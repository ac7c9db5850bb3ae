package sh.evermind.internal.http;

/**
 * One HTTP request to one endpoint.
 *
 * @param body the JSON of a POST, or null for a GET
 * @param client the header {@code Evermind-Client}, or null
 * @param operation the header {@code Evermind-Operation}, or null
 */
record Request(String endpoint, String path, String body, String client, String operation) {
  @Override
  public String toString() {
    // The other fields have secrets.
    return endpoint + path;
  }
}
