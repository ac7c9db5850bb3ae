package sh.evermind.errors;

/**
 * The lock was still held when the wait timed out ({@code lock_held}), or an operator evicted the
 * waiter ({@code evicted}: do not retry automatically).
 */
public final class LockNotAcquiredException extends EvermindException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The status is 0 without a response, and the cause may be null. */
  public LockNotAcquiredException(String message, String code, int status, Throwable cause) {
    super(message, code, status, cause);
  }
}
