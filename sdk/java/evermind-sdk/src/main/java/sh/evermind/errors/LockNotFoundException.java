package sh.evermind.errors;

/**
 * The lock is free: it was never acquired, was released, or has expired ({@code lock_not_found}).
 */
public final class LockNotFoundException extends EvermindException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The status is 0 without a response, and the cause may be null. */
  public LockNotFoundException(String message, String code, int status, Throwable cause) {
    super(message, code, status, cause);
  }
}
