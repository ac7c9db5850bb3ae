package sh.evermind.errors;

/** The request may or may not have taken effect ({@code outcome_unknown}). */
public final class OutcomeUnknownException extends EvermindException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The status is 0 without a response, and the cause may be null. */
  public OutcomeUnknownException(String message, String code, int status, Throwable cause) {
    super(message, code, status, cause);
  }
}
