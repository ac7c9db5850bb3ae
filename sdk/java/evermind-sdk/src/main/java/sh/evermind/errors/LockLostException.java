package sh.evermind.errors;

/**
 * The lock or session was held, but is or may be lost ({@code lock_lost}, {@code grant_ended},
 * {@code force_released}, {@code session_not_found}). The last work under the lock may have
 * overlapped with another holder.
 */
public final class LockLostException extends EvermindException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The status is 0 without a response, and the cause may be null. */
  public LockLostException(String message, String code, int status, Throwable cause) {
    super(message, code, status, cause);
  }
}
