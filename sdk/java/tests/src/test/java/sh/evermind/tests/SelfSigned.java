package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.sun.net.httpserver.HttpsConfigurator;
import com.sun.net.httpserver.HttpsParameters;
import com.sun.net.httpserver.HttpsServer;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.util.Base64;
import java.util.List;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.TrustManagerFactory;

/** A self-signed certificate, which serves as the CA, and identifies a server and its clients. */
record SelfSigned(KeyStore store, Path storeFile, Path caFile) {
  static final String PASSWORD = "password";

  static SelfSigned create(Path directory, String extension) throws Exception {
    Path file = directory.resolve("node.p12");
    var keytool = new ProcessBuilder(System.getProperty("java.home") + "/bin/keytool");
    List<String> command = keytool.command();
    command.addAll(List.of("-genkeypair", "-keyalg", "EC", "-alias", "node", "-dname", "CN=node"));
    command.addAll(
        List.of("-ext", extension, "-keystore", file.toString(), "-storepass", PASSWORD));
    assertEquals(0, keytool.inheritIO().start().waitFor());
    KeyStore store = KeyStore.getInstance(file.toFile(), PASSWORD.toCharArray());
    Path ca = Files.writeString(directory.resolve("ca"), pem(store.getCertificate("node")));
    return new SelfSigned(store, file, ca);
  }

  static String pem(Certificate certificate) throws Exception {
    String base64 = Base64.getMimeEncoder().encodeToString(certificate.getEncoded());
    return "-----BEGIN CERTIFICATE-----\n" + base64 + "\n-----END CERTIFICATE-----\n";
  }

  SSLContext context() throws Exception {
    var keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
    keys.init(store, PASSWORD.toCharArray());
    var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    trust.init(store);
    SSLContext context = SSLContext.getInstance("TLS");
    context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
    return context;
  }

  /** Starts a server that responds to every request with 418. */
  HttpsServer serve(boolean needsClientCertificate) throws Exception {
    SSLContext context = context();
    HttpsServer server = HttpsServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.setHttpsConfigurator(
        new HttpsConfigurator(context) {
          @Override
          public void configure(HttpsParameters connection) {
            SSLParameters parameters = context.getDefaultSSLParameters();
            parameters.setNeedClientAuth(needsClientCertificate);
            connection.setSSLParameters(parameters);
          }
        });
    server.createContext("/", exchange -> exchange.sendResponseHeaders(418, -1));
    server.start();
    return server;
  }
}
