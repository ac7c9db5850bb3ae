package sh.evermind.errors;

/** Another uuid holds the lock ({@code not_owner}). */
public final class NotOwnerException extends EvermindException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The status is 0 without a response, and the cause may be null. */
  public NotOwnerException(String message, String code, int status, Throwable cause) {
    super(message, code, status, cause);
  }
}
