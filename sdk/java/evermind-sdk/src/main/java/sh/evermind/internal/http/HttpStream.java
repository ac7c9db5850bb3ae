package sh.evermind.internal.http;

import java.io.InputStream;
import org.apache.hc.core5.http.config.Http1Config;
import org.apache.hc.core5.http.impl.io.DefaultBHttpClientConnection;
import org.apache.hc.core5.http.io.SessionInputBuffer;

/** The HTTP/1.1 messages of one socket. */
final class HttpStream extends DefaultBHttpClientConnection {
  private static final Http1Config LIMITS =
      Http1Config.custom().setMaxLineLength(16_384).setMaxHeaderCount(128).build();

  private SessionInputBuffer input;

  HttpStream() {
    super(LIMITS);
  }

  /**
   * Returns true if bytes were read beyond the last body. They would be taken for the next
   * response. Unlike {@code isDataAvailable}, this does not block.
   */
  boolean hasSurplus() {
    return input != null && input.length() > 0;
  }

  @Override
  protected InputStream createContentInputStream(
      long length, SessionInputBuffer buffer, InputStream socket) {
    input = buffer;
    return super.createContentInputStream(length, buffer, socket);
  }
}
