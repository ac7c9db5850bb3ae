package sh.evermind.errors;

/**
 * The API key or token is missing, unknown, expired or deleted, or the token provider has failed
 * ({@code unauthorized}).
 */
public final class AuthenticationException extends EvermindException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The status is 0 without a response, and the cause may be null. */
  public AuthenticationException(String message, String code, int status, Throwable cause) {
    super(message, code, status, cause);
  }
}
