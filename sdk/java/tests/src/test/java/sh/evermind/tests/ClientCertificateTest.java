package sh.evermind.tests;

import static java.nio.file.StandardCopyOption.REPLACE_EXISTING;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static sh.evermind.tests.Threads.until;
import static sh.evermind.tests.TransportTest.reply;

import com.sun.net.httpserver.HttpsExchange;
import com.sun.net.httpserver.HttpsServer;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.List;
import java.util.function.UnaryOperator;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import sh.evermind.Evermind;
import sh.evermind.errors.EvermindException;

/** Needs OpenSSL 3, because keytool writes no PEM keys. */
class ClientCertificateTest {
  private static final List<String> FORMATS = List.of("pkcs8", "sec1", "pkcs1", "ed25519");

  @TempDir static Path directory;

  @BeforeAll
  static void issueCertificates() throws Exception {
    openssl("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out pkcs8.key");
    openssl("ecparam -genkey -name prime256v1 -out sec1.key");
    openssl("genrsa -traditional -out pkcs1.key 2048");
    openssl("genpkey -algorithm ed25519 -out ed25519.key");
    for (String name : FORMATS) {
      openssl("req -x509 -key %1$s.key -subj /CN=%1$s -out %1$s.crt".formatted(name));
    }
  }

  @Test
  void pairOfAnyFormatIsReplacedOnceItMatches() throws Exception {
    SelfSigned gateway = SelfSigned.create(directory, "san=ip:127.0.0.1");
    HttpsServer server = serveClientNames(gateway);
    try (Evermind evermind =
        Evermind.builder()
            .endpoints("https://127.0.0.1:" + server.getAddress().getPort())
            .apiKey("key")
            .timeout(Duration.ofSeconds(60))
            .caFile(gateway.caFile())
            .clientCertificate(install("pkcs8", ".crt"), install("pkcs8", ".key"))
            .build()) {
      install("sec1", ".crt");
      // The files are checked at most once a second.
      Thread.sleep(1_100);
      assertEquals("CN=pkcs8", presentedName(evermind));
      for (String name : FORMATS.subList(1, FORMATS.size())) {
        install(name, ".crt");
        install(name, ".key");
        until(() -> presentedName(evermind).equals("CN=" + name));
      }
    } finally {
      server.stop(0);
    }
  }

  @Test
  void filesMayHaveMarksCrlfAndIndentation(@TempDir Path saved) throws Exception {
    SelfSigned gateway = SelfSigned.create(saved, "san=ip:127.0.0.1");
    HttpsServer server = serveClientNames(gateway);
    String cert = Files.readString(directory.resolve("sec1.crt"));
    String key = Files.readString(directory.resolve("sec1.key"));
    List<UnaryOperator<String>> styles =
        List.of(text -> "\uFEFF" + text.replaceAll("\\R", "\r\n"), text -> text.indent(2));
    try {
      for (UnaryOperator<String> style : styles) {
        String bundle = style.apply(cert) + style.apply(Files.readString(gateway.caFile()));
        try (Evermind evermind =
            Evermind.builder()
                .endpoints("HTTPS://127.0.0.1:" + server.getAddress().getPort())
                .timeout(Duration.ofSeconds(60))
                .apiKeyFile(Files.writeString(saved.resolve("api-key"), style.apply("key\n")))
                .caFile(Files.writeString(saved.resolve("bundle"), bundle))
                .clientCertificate(
                    Files.writeString(saved.resolve("cert"), style.apply(cert)),
                    Files.writeString(saved.resolve("key"), style.apply(key)))
                .build()) {
          assertEquals("CN=sec1", presentedName(evermind));
        }
      }
    } finally {
      server.stop(0);
    }
  }

  @Test
  void unusableKeyIsAnErrorAtTheStart() throws Exception {
    assertTrue(refusal("sec1.key").contains("another certificate"));
    assertTrue(refusal("pkcs8.crt").contains("no unencrypted PEM private key"));
    assertFalse(refusal(Files.readString(directory.resolve("pkcs8.key"))).contains("PRIVATE"));
  }

  @Test
  void oneVariableWithoutTheOtherIsAnError() throws Exception {
    ProcessBuilder program = Threads.java("FirstLock");
    program.environment().put("EVERMIND_API_KEY", "key");
    program.environment().put("EVERMIND_BASE_URL", "https://127.0.0.1:1");
    program.environment().put("EVERMIND_CERT_FILE", directory.resolve("sec1.crt").toString());
    String output = output(program.start());
    assertTrue(output.contains("only one of EVERMIND_CERT_FILE and EVERMIND_KEY_FILE"), output);
  }

  /** Starts a server whose error code is the subject of the client's certificate. */
  private static HttpsServer serveClientNames(SelfSigned gateway) throws Exception {
    var factory = CertificateFactory.getInstance("X.509");
    for (String name : FORMATS) {
      try (InputStream in = Files.newInputStream(directory.resolve(name + ".crt"))) {
        gateway.store().setCertificateEntry(name, factory.generateCertificate(in));
      }
    }
    HttpsServer server = gateway.serve(true);
    server.createContext(
        "/v1",
        exchange -> {
          String name = ((HttpsExchange) exchange).getSSLSession().getPeerPrincipal().getName();
          reply(403, "{\"code\":\"" + name + "\"}").handle(exchange);
        });
    return server;
  }

  private static String presentedName(Evermind evermind) {
    return assertThrows(EvermindException.class, () -> evermind.get("k")).code();
  }

  private static String refusal(String keyFile) {
    Path cert = directory.resolve("pkcs8.crt");
    Path key = directory.resolve(keyFile);
    return assertThrows(
            IllegalArgumentException.class, () -> Evermind.builder().clientCertificate(cert, key))
        .getMessage();
  }

  private static Path install(String name, String suffix) throws Exception {
    return Files.copy(
        directory.resolve(name + suffix), directory.resolve("tls" + suffix), REPLACE_EXISTING);
  }

  private static void openssl(String arguments) throws Exception {
    var command = new ProcessBuilder(("openssl " + arguments).split(" "));
    Process process = command.directory(directory.toFile()).redirectErrorStream(true).start();
    String output = output(process);
    assertEquals(0, process.waitFor(), output);
  }

  private static String output(Process process) throws Exception {
    return new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
  }
}
