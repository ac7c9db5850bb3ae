package sh.evermind.errors;

/**
 * The cluster is unavailable, and retries did not help. With the code {@code unreachable} no node
 * responded, and the request may have taken effect.
 */
public final class UnavailableException extends EvermindException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The status is 0 without a response, and the cause may be null. */
  public UnavailableException(String message, String code, int status, Throwable cause) {
    super(message, code, status, cause);
  }
}
