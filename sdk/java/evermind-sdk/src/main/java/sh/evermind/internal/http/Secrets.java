package sh.evermind.internal.http;

import java.util.regex.Pattern;

/** Keeps secrets out of errors. Another server may repeat the request in its response. */
final class Secrets {
  /** Matches API keys, licence keys and session ids. */
  private static final String FORM = "ev[kls]_[0-9A-Za-z]{16,}";

  /** No valid API key is shorter. Replacing a shorter text would garble error codes. */
  private static final int LENGTH_MIN = 16;

  private final Pattern pattern;

  /** Takes the API key or null, because a key that an operator has chosen has no prefix. */
  Secrets(String apiKey) {
    boolean hasKey = apiKey != null && apiKey.length() >= LENGTH_MIN;
    pattern = Pattern.compile(hasKey ? Pattern.quote(apiKey) + "|" + FORM : FORM);
  }

  String redact(String text) {
    return pattern.matcher(text).replaceAll("[redacted]");
  }

  /** Returns true if an exception or a cause has a secret. The JDK quotes a malformed response. */
  boolean areIn(Throwable error) {
    return error != null && (pattern.matcher(error.toString()).find() || areIn(error.getCause()));
  }
}
