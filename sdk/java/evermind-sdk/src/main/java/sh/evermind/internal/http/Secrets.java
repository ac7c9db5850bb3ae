package sh.evermind.internal.http;

import java.util.regex.Pattern;

/** Keeps secrets out of errors. Another server may repeat the request in its response. */
final class Secrets {
  /** Matches API keys, licence keys and session ids. */
  private static final Pattern FORM = Pattern.compile("ev[kls]_[0-9A-Za-z]{16,}");

  /** No valid API key is shorter. Replacing a shorter text would garble error codes. */
  private static final int LENGTH_MIN = 16;

  private final String apiKey;

  /** Takes the API key or null, because a key that an operator has chosen has no prefix. */
  Secrets(String apiKey) {
    this.apiKey = apiKey;
  }

  String redact(String text) {
    boolean hasKey = apiKey != null && apiKey.length() >= LENGTH_MIN;
    return FORM.matcher(hasKey ? text.replace(apiKey, "[redacted]") : text)
        .replaceAll("[redacted]");
  }

  /** Returns true if an exception or a cause has a secret. HttpCore quotes a malformed response. */
  boolean areIn(Throwable error) {
    return error != null
        && (!redact(error.toString()).equals(error.toString()) || areIn(error.getCause()));
  }
}
