package sh.evermind;

import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.regex.Pattern;

/**
 * The result of the work under a lock. A release records it in the lock's history.
 *
 * @param isSuccess true if the work succeeded
 * @param message a text for every reader of the history, which may be empty. Control characters
 *     become spaces, and the text is cut to 256 bytes of UTF-8.
 */
public record Outcome(boolean isSuccess, String message) {
  private static final int MESSAGE_BYTES_MAX = 256;
  private static final Pattern UNPRINTABLE = Pattern.compile("[\\p{Cc}\\p{Cs}]");

  /** A success without a message. */
  public static final Outcome SUCCESS = new Outcome(true, "");

  /** A failure without a message. */
  public static final Outcome FAILURE = new Outcome(false, "");

  /** Cleans the message. Null, as from {@link Throwable#getMessage}, counts as empty. */
  public Outcome {
    var text = CharBuffer.wrap(message == null ? "" : UNPRINTABLE.matcher(message).replaceAll(" "));
    // The encoder stops before the first character that does not fit.
    StandardCharsets.UTF_8.newEncoder().encode(text, ByteBuffer.allocate(MESSAGE_BYTES_MAX), true);
    message = text.flip().toString();
  }

  /**
   * Returns a failure with the name of the error's class. The error's text could contain secrets.
   */
  public static Outcome failure(Throwable error) {
    return new Outcome(false, error.getClass().getName());
  }

  /** Returns the fields of a release. */
  Map<String, String> fields() {
    String outcome = isSuccess ? "success" : "failure";
    return message.isEmpty()
        ? Map.of("outcome", outcome)
        : Map.of("outcome", outcome, "outcomeMessage", message);
  }
}
