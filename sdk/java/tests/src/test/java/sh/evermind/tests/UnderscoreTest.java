package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.sun.net.httpserver.HttpsConfigurator;
import com.sun.net.httpserver.HttpsServer;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.time.Duration;
import java.util.HexFormat;
import java.util.List;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;
import sh.evermind.Evermind;
import sh.evermind.errors.EvermindException;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;

/** A host name with an underscore, as in Docker Compose. */
@ExtendWith(EvermindExtension.class)
@Tag("nightly")
class UnderscoreTest {
  private static final String HOST = "stack_locks_1";
  private static final String PASSWORD = "password";

  /** Runs in a JVM that resolves the name. */
  public static void main(String[] arguments) throws Exception {
    var builder = Evermind.builder().timeout(Duration.ofSeconds(30));
    String url = System.getenv("EVERMIND_BASE_URL").split(",")[0].replace("127.0.0.1", HOST);
    try (Evermind evermind = builder.endpoints(url).build()) {
      evermind.lock("underscore").close();
    }

    Path directory = Path.of(System.getProperty("jdk.net.hosts.file")).getParent();
    KeyStore store = selfSigned(directory.resolve("node.p12"));
    Path ca = Files.write(directory.resolve("ca"), store.getCertificate("node").getEncoded());
    HttpsServer server = serve(store);
    try {
      builder.endpoints("https://" + HOST + ":" + server.getAddress().getPort());
      assertEquals("untrusted_certificate", errorCode(builder));
      assertEquals("http_418", errorCode(builder.caFile(ca)));
    } finally {
      server.stop(0);
    }
  }

  @Test
  void nameIsResolvedAndVerified(DevCluster cluster, @TempDir Path directory) throws Exception {
    Path hosts = Files.writeString(directory.resolve("hosts"), "127.0.0.1 " + HOST + "\n");
    ReadmeTest.run(UnderscoreTest.class.getName(), cluster, "-Djdk.net.hosts.file=" + hosts);
  }

  private static String errorCode(Evermind.Builder builder) {
    try (Evermind evermind = builder.build()) {
      return assertThrows(EvermindException.class, () -> evermind.get("k")).code();
    }
  }

  private static KeyStore selfSigned(Path file) throws Exception {
    // keytool refuses the name too, so it gets the subject alternative name as DER.
    String name = HexFormat.of().formatHex(HOST.getBytes(StandardCharsets.US_ASCII));
    String extension = "2.5.29.17=30%02x82%02x%s".formatted(HOST.length() + 2, HOST.length(), name);
    var keytool = new ProcessBuilder(System.getProperty("java.home") + "/bin/keytool");
    List<String> command = keytool.command();
    command.addAll(List.of("-genkeypair", "-keyalg", "EC", "-alias", "node", "-dname", "CN=node"));
    command.addAll(
        List.of("-ext", extension, "-keystore", file.toString(), "-storepass", PASSWORD));
    assertEquals(0, keytool.inheritIO().start().waitFor());
    return KeyStore.getInstance(file.toFile(), PASSWORD.toCharArray());
  }

  private static HttpsServer serve(KeyStore store) throws Exception {
    var keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
    keys.init(store, PASSWORD.toCharArray());
    SSLContext context = SSLContext.getInstance("TLS");
    context.init(keys.getKeyManagers(), null, null);
    HttpsServer server = HttpsServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.setHttpsConfigurator(new HttpsConfigurator(context));
    server.createContext("/", exchange -> exchange.sendResponseHeaders(418, -1));
    server.start();
    return server;
  }
}
