package sh.evermind.errors;

/** The quota of the licence is used up ({@code quota_exceeded}). */
public final class QuotaExceededException extends EvermindException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The status is 0 without a response, and the cause may be null. */
  public QuotaExceededException(String message, String code, int status, Throwable cause) {
    super(message, code, status, cause);
  }
}
