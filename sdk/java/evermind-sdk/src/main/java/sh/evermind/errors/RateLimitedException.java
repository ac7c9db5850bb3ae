package sh.evermind.errors;

/** There are too many requests, waits or locks ({@code rate_limited}, {@code limit_reached}). */
public final class RateLimitedException extends EvermindException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The status is 0 without a response, and the cause may be null. */
  public RateLimitedException(String message, String code, int status, Throwable cause) {
    super(message, code, status, cause);
  }
}
