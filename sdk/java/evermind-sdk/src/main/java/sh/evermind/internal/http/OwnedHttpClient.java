package sh.evermind.internal.http;

import java.net.http.HttpClient;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLParameters;

/**
 * An {@link HttpClient} whose selector thread can be stopped.
 *
 * <p>Before Java 21 there is no method for that, but the thread exits when it is interrupted. It
 * joins the thread group of its creator, so a group of its own identifies it.
 */
final class OwnedHttpClient {
  /** Static, because a reference back to the client would keep the JDK's cleaner from running. */
  private static final SSLContext NO_TLS = new SSLContext(null, null, "none") {};

  final HttpClient client;
  private final ThreadGroup group = new ThreadGroup("evermind-http");

  /** Creates a client. The TLS context is null if no endpoint uses TLS. */
  OwnedHttpClient(SSLContext tls, Executor executor) {
    var builder = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).executor(executor);
    if (tls == null) {
      // The default context would load all trusted certificates, which dominates the start.
      builder.sslContext(NO_TLS);
      builder.sslParameters(new SSLParameters(null, new String[] {"TLSv1.3"}));
    } else {
      builder.sslContext(tls);
    }
    Executor inGroup = task -> new Thread(group, task, "evermind-start").start();
    client = CompletableFuture.supplyAsync(builder::build, inGroup).join();
  }

  @SuppressWarnings("removal")
  void close() {
    boolean hasShutdown = Runtime.version().feature() >= 21;
    Thread[] found = new Thread[group.activeCount() + 1];
    List<Thread> threads = Arrays.asList(found).subList(0, group.enumerate(found));
    if (hasShutdown) {
      try {
        HttpClient.class.getMethod("shutdownNow").invoke(client);
      } catch (ReflectiveOperationException e) {
        throw new IllegalStateException("failed to stop the HTTP client", e);
      }
    } else {
      // The parent refers to the group until it is destroyed, which its last thread now does.
      group.setDaemon(true);
      group.interrupt();
    }
    Loop.join(threads);
  }
}
