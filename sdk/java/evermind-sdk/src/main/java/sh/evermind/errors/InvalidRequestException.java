package sh.evermind.errors;

/** The server rejected the request as invalid, so a retry cannot succeed. */
public final class InvalidRequestException extends EvermindException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The status is 0 without a response, and the cause may be null. */
  public InvalidRequestException(String message, String code, int status, Throwable cause) {
    super(message, code, status, cause);
  }
}
