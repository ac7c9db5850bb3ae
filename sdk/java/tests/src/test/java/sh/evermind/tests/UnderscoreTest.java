package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.sun.net.httpserver.HttpsServer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HexFormat;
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

  /** Runs in a JVM that resolves the name. */
  public static void main(String[] arguments) throws Exception {
    var builder = Evermind.builder().timeout(Duration.ofSeconds(30));
    String url = System.getenv("EVERMIND_BASE_URL").split(",")[0].replace("127.0.0.1", HOST);
    try (Evermind evermind = builder.endpoints(url).build()) {
      evermind.lock("underscore").close();
    }

    Path directory = Path.of(System.getProperty("jdk.net.hosts.file")).getParent();
    // keytool refuses the name too, so it gets the subject alternative name as DER.
    String name = HexFormat.of().formatHex(HOST.getBytes(StandardCharsets.US_ASCII));
    String extension = "2.5.29.17=30%02x82%02x%s".formatted(HOST.length() + 2, HOST.length(), name);
    SelfSigned certificate = SelfSigned.create(directory, extension);
    HttpsServer server = certificate.serve(false);
    try {
      builder.endpoints("https://" + HOST + ":" + server.getAddress().getPort());
      assertEquals("untrusted_certificate", errorCode(builder));
      assertEquals("http_418", errorCode(builder.caFile(certificate.caFile())));
    } finally {
      server.stop(0);
    }
  }

  @Test
  void nameIsResolvedAndVerified(DevCluster cluster, @TempDir Path directory) throws Exception {
    Path hosts = Files.writeString(directory.resolve("hosts"), "127.0.0.1 " + HOST + "\n");
    ReadmeTest.run(UnderscoreTest.class.getName(), cluster, "-Djdk.net.hosts.file=" + hosts);
  }

  static String errorCode(Evermind.Builder builder) {
    try (Evermind evermind = builder.build()) {
      return assertThrows(EvermindException.class, () -> evermind.get("k")).code();
    }
  }
}
