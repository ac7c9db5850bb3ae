package sh.evermind.errors;

/** The licence is unknown, expired or revoked ({@code licence_inactive}). */
public final class LicenceInactiveException extends EvermindException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The status is 0 without a response, and the cause may be null. */
  public LicenceInactiveException(String message, String code, int status, Throwable cause) {
    super(message, code, status, cause);
  }
}
