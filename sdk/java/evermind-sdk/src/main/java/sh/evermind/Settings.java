package sh.evermind;

import java.io.IOException;
import java.net.InetAddress;
import java.net.URI;
import java.net.URISyntaxException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.stream.IntStream;
import javax.net.ssl.KeyManager;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import sh.evermind.events.Telemetry;
import sh.evermind.internal.Arguments;
import sh.evermind.internal.TextFiles;
import sh.evermind.internal.http.Reloadable;
import sh.evermind.internal.http.Secrets;
import sh.evermind.internal.http.Sender;
import sh.evermind.internal.http.TokenProvider;
import sh.evermind.internal.http.Transport;

/** The options of a client. Options that are null come from the environment. */
final class Settings {
  /** The nodes of {@code evermind dev}. */
  private static final String DEV_ENDPOINTS =
      "http://127.0.0.1:7601,http://127.0.0.1:7602,http://127.0.0.1:7603";

  private static final String KEY_PREFIX = "evk_";
  private static final int KEY_LENGTH = 62;
  private static final String JWT_PREFIX = "eyJ";
  private static final int TOKEN_LENGTH_MAX = 16_384;

  List<String> endpoints;
  Reloadable<String> apiKey;
  Callable<String> tokenProvider;
  SSLContext sslContext;
  Reloadable<TrustManager[]> trust;
  Reloadable<KeyManager[]> certificate;
  Duration timeout = Duration.ofSeconds(5);
  boolean checksReentry = true;
  boolean releasesAsync = true;
  Telemetry telemetry;
  String prefix = "";
  String owner;

  /** Checks URLs, and returns them with a lower-case scheme and without trailing slashes. */
  static List<String> parseEndpoints(List<String> urls) {
    Arguments.require(!urls.isEmpty(), "no endpoint given");
    return IntStream.range(0, urls.size())
        .mapToObj(i -> parseEndpoint(i + 1, urls.get(i)))
        .toList();
  }

  /** Returns trust managers that accept only the certificates in a PEM file. */
  static Reloadable<TrustManager[]> caFile(Path file) {
    return Reloadable.read(
        "caFile or EVERMIND_CA_FILE", file, (pem, previous) -> TlsContexts.trusting(pem));
  }

  static Reloadable<String> apiKeyFile(Path file) {
    return Reloadable.read("apiKeyFile or EVERMIND_API_KEY_FILE", file, Settings::parseApiKey);
  }

  private static String parseApiKey(String content, String previous) {
    String key = checkApiKey(content.strip());
    return previous != null && isHalfWritten(key, previous) ? previous : key;
  }

  private static boolean isHalfWritten(String key, String previous) {
    if (Secrets.isJwt(previous)) {
      // A part of a signature is not recognized. It gets 401, after which the file is read again.
      return !Secrets.isJwt(key) && (key.startsWith(JWT_PREFIX) || JWT_PREFIX.startsWith(key));
    }
    // Generated keys have one length.
    return previous.startsWith(KEY_PREFIX)
        && previous.length() == KEY_LENGTH
        && key.length() < KEY_LENGTH
        && (key.startsWith(KEY_PREFIX) || KEY_PREFIX.startsWith(key));
  }

  static String checkApiKey(String key) {
    return Arguments.token("the API key", key, TOKEN_LENGTH_MAX);
  }

  private Reloadable<String> resolveApiKey() {
    String hint =
        variable("EVERMIND_LOCK_KEY").isPresent()
            ? "`evermind lock run` and `elect` pass it to a command only with --pass-api-key"
            : "set EVERMIND_API_KEY or EVERMIND_API_KEY_FILE, or use Builder.apiKey";
    String missing = "the API key is missing or empty; hint: " + hint;
    return Optional.ofNullable(apiKey)
        .or(() -> variable("EVERMIND_API_KEY").map(key -> Reloadable.of(checkApiKey(key))))
        .or(() -> path("EVERMIND_API_KEY_FILE").map(Settings::apiKeyFile))
        .orElseThrow(() -> new IllegalArgumentException(missing));
  }

  /** Returns the owner. It is null for the subject of a token, or if there is no valid default. */
  String resolveOwner() {
    if (owner != null || tokenProvider != null || Secrets.isJwt(resolveApiKey().get())) {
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

  /** Creates a transport with the token provider, or else the API key. */
  Transport connect() {
    Callable<String> provider = tokenProvider;
    if (provider == null) {
      return connect(resolveApiKey());
    }
    Transport transport = connect(Reloadable.of(null));
    transport.useTokens(
        () -> checkApiKey(Objects.requireNonNullElse(provider.call(), "").strip()),
        TokenProvider.FETCH_MAX);
    return transport;
  }

  /** Creates a transport, whose API key may be null. */
  Transport connect(Reloadable<String> key) {
    List<String> urls = endpoints;
    if (urls == null) {
      String[] listed = variable("EVERMIND_BASE_URL").orElse(DEV_ENDPOINTS).split(",");
      urls = parseEndpoints(Arrays.stream(listed).filter(url -> !url.isBlank()).toList());
    }
    boolean usesTls = urls.stream().anyMatch(url -> url.startsWith("https:"));
    Sender sender = new Sender(key, usesTls ? resolveTls() : Reloadable.of(null));
    return new Transport(urls, sender, timeout, telemetry);
  }

  private Reloadable<SSLContext> resolveTls() {
    if (sslContext != null) {
      return Reloadable.of(sslContext);
    }
    // Each change creates a context, so no TLS session of an old certificate is resumed.
    return Reloadable.combine(resolveTrust(), resolveCertificate(), TlsContexts::create);
  }

  private Reloadable<TrustManager[]> resolveTrust() {
    return Optional.ofNullable(trust)
        .or(() -> path("EVERMIND_CA_FILE").map(Settings::caFile))
        .orElse(Reloadable.of(null));
  }

  private Reloadable<KeyManager[]> resolveCertificate() {
    if (certificate != null) {
      return certificate;
    }
    Optional<Path> certFile = path("EVERMIND_CERT_FILE");
    Optional<Path> keyFile = path("EVERMIND_KEY_FILE");
    Arguments.require(
        certFile.isPresent() == keyFile.isPresent(),
        "only one of EVERMIND_CERT_FILE and EVERMIND_KEY_FILE is set; hint: set both, or neither");
    return certFile.isPresent()
        ? ClientCertificate.read(certFile.get(), keyFile.get())
        : Reloadable.of(null);
  }

  private static String parseEndpoint(int number, String text) {
    int colon = text.indexOf(':') + 1;
    String url =
        (text.substring(0, colon).toLowerCase(Locale.ROOT) + text.substring(colon)).strip();
    // The message omits the text, which may have a password, or be a misplaced API key.
    Arguments.require(
        isEndpoint(url),
        "invalid endpoint " + number + "; hint: use http://host:port or https://host:port");
    return url.replaceFirst("/+$", "");
  }

  private static boolean isEndpoint(String url) {
    try {
      // URI finds no host in a name with an underscore, which Docker Compose allows.
      URI uri = new URI(url.replace('_', 'x'));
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

  private static Optional<Path> path(String name) {
    return variable(name).map(value -> TextFiles.path(name, value));
  }

  private static Optional<String> variable(String name) {
    return Optional.ofNullable(System.getenv(name)).map(String::strip).filter(v -> !v.isEmpty());
  }
}
