package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTimeout;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpsServer;
import java.io.DataInputStream;
import java.net.InetAddress;
import java.net.ProxySelector;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.errors.EvermindException;
import sh.evermind.junit.DevCluster;

class TlsTest {
  @Test
  void clientTrustsOnlyTheGivenCa(@TempDir Path directory) throws Exception {
    try (DevCluster cluster = DevCluster.start("--tls")) {
      try (Evermind evermind = cluster.builder().build()) {
        assertTrue(evermind.withLock("tls", HeldLock::isHeld));
      }
      // With EVERMIND_CA_FILE.
      assertTrue(ReadmeTest.run("FirstLock", cluster).startsWith("fencing token "));

      Evermind.Builder systemCas = cluster.builder().sslContext(SSLContext.getDefault());
      try (Evermind evermind = systemCas.build()) {
        var failure = assertThrows(EvermindException.class, () -> evermind.get("tls"));
        assertEquals("untrusted_certificate", failure.code());
      }
      assertCaFileIsReadAgain(cluster, directory.resolve("ca.pem"));
      assertNameIsVerified(cluster);
      assertHandshakeOutlastsItsCall(cluster);
    }
  }

  private static void assertCaFileIsReadAgain(DevCluster cluster, Path file) throws Exception {
    var system = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    system.init((KeyStore) null);
    var other = ((X509TrustManager) system.getTrustManagers()[0]).getAcceptedIssuers()[0];
    Files.writeString(file, SelfSigned.pem(other));
    try (Evermind evermind = cluster.builder().caFile(file).build()) {
      assertUntrusted(evermind);
      Files.write(file, Files.readAllBytes(cluster.caFile().orElseThrow()));
      assertTrue(evermind.get("tls").isEmpty());
    }
  }

  private static void assertNameIsVerified(DevCluster cluster) throws Exception {
    int port = URI.create(cluster.endpoints().get(0)).getPort();
    try (Tunnel tunnel = new Tunnel(port);
        Evermind right = cluster.builder().endpoints("https://localhost:1").build();
        Evermind wrong = cluster.builder().endpoints("https://wrong.example").build();
        Evermind underscore = cluster.builder().endpoints("https://wrong_name").build()) {
      ProxySelector previous = ProxySelector.getDefault();
      ProxySelector.setDefault(tunnel.selector());
      try {
        assertTrue(right.get("tls").isEmpty());
        assertUntrusted(wrong);
        assertUntrusted(underscore);
      } finally {
        ProxySelector.setDefault(previous);
      }
    }
  }

  /** Every call that has to open a connection is cancelled. */
  private static void assertHandshakeOutlastsItsCall(DevCluster cluster) throws Exception {
    var latest = new AtomicReference<CompletableFuture<?>>();
    Runnable cancel =
        () -> {
          synchronized (latest) {
            latest.get().cancel(false);
          }
        };
    ProxySelector previous = ProxySelector.getDefault();
    try (Tunnel tunnel = new Tunnel(URI.create(cluster.endpoints().get(0)).getPort(), cancel);
        Evermind evermind = cluster.builder().endpoints("https://localhost:1").build()) {
      ProxySelector.setDefault(tunnel.selector());
      Threads.until(() -> {
        synchronized (latest) {
          latest.set(evermind.getAsync("tls"));
        }
        return latest.get().handle((lock, error) -> error == null).get();
      });
    } finally {
      ProxySelector.setDefault(previous);
    }
  }

  private static void assertUntrusted(Evermind evermind) {
    var failure = assertThrows(EvermindException.class, () -> evermind.get("tls"));
    assertEquals("untrusted_certificate", failure.code());
  }

  @Test
  void keyStoreOfTheJvmAppliesWithACaFile(@TempDir Path directory) throws Exception {
    SelfSigned certificate = SelfSigned.create(directory, "san=ip:127.0.0.1");
    HttpsServer server = certificate.serve(true);
    String url = "https://127.0.0.1:" + server.getAddress().getPort();
    var builder = Evermind.builder().endpoints(url).apiKey("key").timeout(Duration.ofSeconds(1));
    try {
      assertEquals("unreachable", UnderscoreTest.errorCode(builder.caFile(certificate.caFile())));
      System.setProperty("javax.net.ssl.keyStore", certificate.storeFile().toString());
      System.setProperty("javax.net.ssl.keyStorePassword", SelfSigned.PASSWORD);
      builder.timeout(Duration.ofSeconds(30)).caFile(certificate.caFile());
      assertEquals("http_418", UnderscoreTest.errorCode(builder));
    } finally {
      System.clearProperty("javax.net.ssl.keyStore");
      System.clearProperty("javax.net.ssl.keyStorePassword");
      server.stop(0);
    }
  }

  @Test
  void missingClientCertificateFailsAtOnce(@TempDir Path directory) throws Exception {
    SelfSigned certificate = SelfSigned.create(directory, "san=ip:127.0.0.1");
    SSLContext context = certificate.context();
    for (String protocol : List.of("TLSv1.2", "TLSv1.3")) {
      try (var listener = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"));
          Evermind evermind =
              Evermind.builder()
                  .endpoints("https://127.0.0.1:" + listener.getLocalPort())
                  .apiKey("key")
                  .caFile(certificate.caFile())
                  .timeout(Duration.ofSeconds(60))
                  .build()) {
        var call = evermind.getAsync("tls");
        // Only one connection is served, so a retry would hang. It ends with a reset.
        try (Socket socket = listener.accept()) {
          socket.setTcpNoDelay(true);
          socket.setSoLinger(true, 0);
          var secure = (SSLSocket) context.getSocketFactory().createSocket(socket, null, true);
          secure.setEnabledProtocols(new String[] {protocol});
          secure.setNeedClientAuth(true);
          assertThrows(SSLException.class, secure::startHandshake);
        }
        var failure = assertThrows(ExecutionException.class, () -> call.get(10, TimeUnit.SECONDS));
        assertTrue(failure.getMessage().contains("client certificate"), failure.getMessage());
      }
    }
  }

  @Test
  void handshakeHasAServerNameWithoutDots() throws Exception {
    try (var listener = new ServerSocket(0, 0, InetAddress.getByName("localhost"));
        Evermind evermind =
            Evermind.builder()
                .endpoints("https://localhost:" + listener.getLocalPort())
                .apiKey("key")
                .timeout(Duration.ofSeconds(30))
                .build()) {
      evermind.getAsync("tls");
      try (var record = new DataInputStream(listener.accept().getInputStream())) {
        record.skipNBytes(3); // The type and the version.
        byte[] hello = record.readNBytes(record.readUnsignedShort());
        assertTrue(new String(hello, StandardCharsets.ISO_8859_1).contains("localhost"));
      }
    }
  }

  @Test
  void endpointWithoutTlsFailsAtOnce() throws Exception {
    try (DevCluster cluster = DevCluster.start("--nodes", "1")) {
      String url = cluster.endpoints().get(0).replace("http:", "https:");
      try (Evermind evermind = cluster.builder().endpoints(List.of(url)).build()) {
        // Retries would take at least 28 s.
        var failure =
            assertTimeout(
                Duration.ofSeconds(25),
                () -> assertThrows(EvermindException.class, () -> evermind.get("tls")));
        assertTrue(failure.getMessage().contains("use http://"), failure.getMessage());
      }
    }
  }
}
