package sh.evermind.errors;

/**
 * A failed call. Codes without a subclass, such as {@code forbidden}, {@code client_closed}, {@code
 * untrusted_certificate} and the codes of newer servers, have this class.
 */
public class EvermindException extends RuntimeException {
  private static final long serialVersionUID = 1;

  /** The error code. */
  private final String code;

  /** The HTTP status, or 0. */
  private final int status;

  /** Creates an exception. The status is 0 without a response, and the cause may be null. */
  public EvermindException(String message, String code, int status, Throwable cause) {
    super(message, cause);
    this.code = code;
    this.status = status;
  }

  /** Returns the API's error code, or a code of the client such as {@code lock_lost}. */
  public String code() {
    return code;
  }

  /** Returns the HTTP status of the response, or 0 if there was no response. */
  public int status() {
    return status;
  }
}
