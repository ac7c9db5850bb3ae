package sh.evermind.internal.http;

import com.grack.nanojson.JsonParser;
import com.grack.nanojson.JsonParserException;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.ConnectException;
import java.net.URI;
import java.net.http.HttpHeaders;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.security.cert.CertificateException;
import java.util.Optional;
import java.util.concurrent.FutureTask;
import java.util.function.Consumer;
import javax.net.ssl.SSLContext;

/**
 * Sends each request once, and only to the client's cluster or one of its successors
 * (docs/reference/clients.md).
 */
final class Sender {
  private static final int RESPONSE_BYTES_MAX = 8 << 20;

  final Secrets secrets;
  private final Loop loop;
  private final OwnedHttpClient http;
  private final String authorization;
  private String clusterId;

  /** Creates a sender. The API key and the TLS context may be null. */
  Sender(Loop loop, String apiKey, SSLContext tls) {
    this.loop = loop;
    authorization = apiKey == null ? null : "Bearer " + apiKey;
    secrets = new Secrets(apiKey);
    http = new OwnedHttpClient(tls, loop.workers());
  }

  /**
   * Starts a request, and returns the task that cancels it. A reply may still arrive afterwards.
   */
  Runnable send(Request request, Consumer<Reply> done) {
    String cluster = clusterId;
    // `sendAsync` would complete in the common pool, which starts a thread for each response on
    // small machines, and which outlives the client.
    FutureTask<Void> task = new FutureTask<>(() -> exchange(request, cluster, done), null);
    if (!loop.offload(task)) {
      Failure failure = Failure.of("unreachable", "failed to start a thread for the request");
      loop.execute(() -> done.accept(Reply.failed(failure)));
    }
    return () -> task.cancel(true);
  }

  void close() {
    http.close();
  }

  /** Runs in a worker. */
  private void exchange(Request request, String cluster, Consumer<Reply> done) {
    Body body = new Body();
    try {
      var handler = HttpResponse.BodyHandlers.ofByteArrayConsumer(body);
      var response = http.client.send(build(request, cluster), handler);
      HttpHeaders headers = response.headers();
      double retryAfterMs = 1e3 * number(headers.firstValue("retry-after").orElse(""));
      Reply reply = Reply.of(response.statusCode(), body.parse(), retryAfterMs, secrets);
      loop.execute(() -> done.accept(checkCluster(response, reply)));
    } catch (IOException | InterruptedException | RuntimeException e) {
      Failure failure = body.isTooLarge ? Failure.NOT_UNDERSTOOD : failure(request, e);
      loop.execute(() -> done.accept(Reply.failed(failure)));
    }
  }

  private HttpRequest build(Request request, String cluster) {
    var builder = HttpRequest.newBuilder(URI.create(request.endpoint() + request.path()));
    if (request.body() != null) {
      builder.header("Content-Type", "application/json");
      builder.POST(
          HttpRequest.BodyPublishers.ofByteArray(request.body().getBytes(StandardCharsets.UTF_8)));
    }
    if (authorization != null) {
      builder.header("Authorization", authorization);
    }
    if (cluster != null) {
      builder.header("Evermind-Cluster", cluster);
    }
    if (request.client() != null) {
      builder.header("Evermind-Client", request.client());
      builder.header("Evermind-Operation", request.operation());
    }
    return builder.build();
  }

  private Reply checkCluster(HttpResponse<?> response, Reply reply) {
    String identity = response.headers().firstValue("evermind-cluster").orElse("");
    int slash = identity.indexOf('/');
    if (slash <= 0) {
      return reply;
    }
    String id = identity.substring(0, slash);
    // All ids have the same length, so only a whole id can match.
    String ancestors = response.headers().firstValue("evermind-ancestors").orElse("");
    if (clusterId != null && !id.equals(clusterId) && !ancestors.contains(clusterId)) {
      // Unless it was refused, the request was sent before the client moved to its cluster.
      return reply.failedWith("wrong_cluster")
          ? reply
          : Reply.failed(Failure.of("unreachable", "the response is from another cluster"));
    }
    long firstToken = number(identity.substring(slash + 1));
    if (response.statusCode() != 401 && (clusterId != null || firstToken > 0)) {
      clusterId = id;
    }
    return reply;
  }

  private Failure failure(Request request, Exception thrown) {
    Exception error =
        secrets.areIn(thrown) ? new IOException(secrets.redact(thrown.toString())) : thrown;
    for (Throwable cause = error; cause != null; cause = cause.getCause()) {
      if (cause instanceof CertificateException) {
        String message =
            "the certificate of %s is not trusted: %s; hint: check the host name and EVERMIND_CA_FILE"
                .formatted(request.endpoint(), cause.getMessage());
        return new Failure("untrusted_certificate", message, 0, 0, error);
      }
    }
    String why =
        error instanceof ConnectException
            ? "failed to connect; hint: check that the cluster is running, and check EVERMIND_BASE_URL"
            : error.toString();
    if (Failure.isPlaintext(error)) {
      why = "the response is not TLS; hint: if the cluster does not use TLS, use http://";
    }
    String message = "no node answered: " + request.endpoint() + ": " + why;
    return new Failure("unreachable", message, 0, 0, error);
  }

  /** Parses a number that is not negative, or returns 0. */
  private static long number(String text) {
    try {
      return text.isEmpty() ? 0 : Math.max(0, Long.parseLong(text));
    } catch (NumberFormatException e) {
      return 0;
    }
  }

  /** Collects a response of bounded size. */
  private static final class Body implements Consumer<Optional<byte[]>> {
    private final ByteArrayOutputStream bytes = new ByteArrayOutputStream();
    private volatile boolean isTooLarge;

    @Override
    public void accept(Optional<byte[]> chunk) {
      chunk.ifPresent(bytes::writeBytes);
      if (bytes.size() > RESPONSE_BYTES_MAX) {
        isTooLarge = true;
        throw new IllegalStateException("the response is too large");
      }
    }

    /** Returns the JSON value, or null. */
    Object parse() {
      try {
        return JsonParser.any().from(bytes.toString(StandardCharsets.UTF_8));
      } catch (JsonParserException | StackOverflowError e) {
        // The parser is recursive, and does not limit the nesting.
        return null;
      }
    }
  }
}
