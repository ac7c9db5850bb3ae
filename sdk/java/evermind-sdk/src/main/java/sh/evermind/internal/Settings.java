package sh.evermind.internal;

import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.URI;
import java.net.URISyntaxException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.NoSuchAlgorithmException;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import sh.evermind.internal.http.Transport;

/** The options of a client. Options that are null come from the environment. */
public final class Settings {
  /** The nodes of {@code evermind dev}. */
  private static final String DEV_ENDPOINTS =
      "http://127.0.0.1:7601,http://127.0.0.1:7602,http://127.0.0.1:7603";

  public List<String> endpoints;
  public String apiKey;
  public SSLContext tls;
  public String prefix = "";
  public String owner;

  /** Checks URLs, and returns them without trailing slashes. */
  public static List<String> parseEndpoints(List<String> urls) {
    Arguments.require(!urls.isEmpty(), "no endpoint given");
    return urls.stream().map(url -> parseEndpoint(url.strip())).toList();
  }

  /** Returns a context that trusts only the certificates in a PEM file. */
  public static SSLContext trusting(Path file) {
    try (InputStream in = Files.newInputStream(file)) {
      KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
      store.load(null, null);
      for (Certificate ca : CertificateFactory.getInstance("X.509").generateCertificates(in)) {
        store.setCertificateEntry("ca-" + store.size(), ca);
      }
      Arguments.require(store.size() > 0, "the CA file " + file + " has no certificate");
      var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
      trust.init(store);
      SSLContext context = SSLContext.getInstance("TLS");
      context.init(null, trust.getTrustManagers(), null);
      return context;
    } catch (IOException | GeneralSecurityException e) {
      throw new IllegalArgumentException("failed to read the CA file " + file + ": " + e, e);
    }
  }

  public String resolveApiKey() {
    String key = apiKey != null ? apiKey : variable("EVERMIND_API_KEY").orElse(null);
    Arguments.require(
        key != null, "the API key is missing; hint: set EVERMIND_API_KEY, or use Builder.apiKey");
    return Arguments.token("the API key", key, 1_024);
  }

  /** Returns the owner, or null if the default is unknown or the server would reject it. */
  public String resolveOwner() {
    if (owner != null) {
      return owner;
    }
    try {
      // The JDK's method also resolves the name, which can take seconds.
      Path linux = Path.of("/proc/sys/kernel/hostname");
      String host =
          Files.exists(linux)
              ? Files.readAllLines(linux).get(0)
              : InetAddress.getLocalHost().getHostName();
      String user = System.getProperty("user.name");
      return Arguments.text("owner", user + "@" + host + ":" + ProcessHandle.current().pid(), 128);
    } catch (IOException | IllegalArgumentException e) {
      return null;
    }
  }

  /** Creates a transport, whose API key may be null. */
  public Transport connect(String key) {
    List<String> urls = endpoints;
    if (urls == null) {
      String[] listed = variable("EVERMIND_BASE_URL").orElse(DEV_ENDPOINTS).split(",");
      urls = parseEndpoints(Arrays.stream(listed).filter(url -> !url.isBlank()).toList());
    }
    boolean usesTls = urls.stream().anyMatch(url -> url.startsWith("https:"));
    return new Transport(urls, key, usesTls ? resolveTls() : null);
  }

  private SSLContext resolveTls() {
    if (tls != null) {
      return tls;
    }
    Optional<String> file = variable("EVERMIND_CA_FILE");
    try {
      return file.isPresent() ? trusting(Path.of(file.get())) : SSLContext.getDefault();
    } catch (NoSuchAlgorithmException e) {
      throw new IllegalStateException("the JVM has no default TLS context", e);
    }
  }

  private static String parseEndpoint(String url) {
    if (!isEndpoint(url)) {
      // A password must not get into a log.
      String shown =
          url.replaceFirst("(?s)^(\\w+://)?.*@", "$1...@").replaceFirst("(?s)\\?.*", "?...");
      throw new IllegalArgumentException(
          "invalid endpoint \"" + shown + "\"; hint: use http://host:port or https://host:port");
    }
    return url.replaceFirst("/+$", "");
  }

  private static boolean isEndpoint(String url) {
    try {
      URI uri = new URI(url);
      return ("http".equals(uri.getScheme()) || "https".equals(uri.getScheme()))
          && uri.getHost() != null
          && uri.getPort() <= 65_535
          && uri.getUserInfo() == null
          && uri.getQuery() == null
          && uri.getFragment() == null;
    } catch (URISyntaxException e) {
      return false;
    }
  }

  private static Optional<String> variable(String name) {
    return Optional.ofNullable(System.getenv(name)).map(String::strip).filter(v -> !v.isEmpty());
  }
}
