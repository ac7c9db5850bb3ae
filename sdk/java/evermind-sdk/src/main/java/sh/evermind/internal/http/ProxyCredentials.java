package sh.evermind.internal.http;

import java.net.Authenticator;
import java.net.InetSocketAddress;
import java.net.MalformedURLException;
import java.net.PasswordAuthentication;
import java.net.Proxy;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Base64;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Pattern;

/**
 * The Basic credentials (RFC 7617) for proxies that forward requests. The JDK itself authenticates
 * a tunnel, in which a request must not have them. Thread-safe.
 */
final class ProxyCredentials {
  private static final Pattern BASIC =
      Pattern.compile("(?i)(?:^|,)\\s*Basic\\b(?:\\s+realm=\"([^\"]*)\")?");

  private final Map<Proxy, String> encoded = new ConcurrentHashMap<>();

  /** Returns the credentials in Base64, or null if the route's proxy has not asked for any. */
  String get(Route route) {
    return route.isForwarded() ? encoded.get(route.proxy()) : null;
  }

  /**
   * Passes the challenge of a 407 to the default {@link Authenticator}, and then is like {@link
   * #get}.
   */
  String ask(Route route, Connection.Response refusal) {
    if (route.isForwarded() && refusal != null) {
      Arrays.stream(refusal.head().getHeaders("proxy-authenticate"))
          .flatMap(header -> BASIC.matcher(header.getValue()).results())
          .findFirst()
          .map(challenge -> requestLogin(route, challenge.group(1)))
          .ifPresent(login -> encoded.put(route.proxy(), encode(login)));
    }
    return get(route);
  }

  /** Runs the application's code, and returns null if that has no password or fails. */
  private static PasswordAuthentication requestLogin(Route route, String realm) {
    var proxy = (InetSocketAddress) route.proxy().address();
    try {
      return Authenticator.requestPasswordAuthentication(
          proxy.getHostString(),
          proxy.getAddress(),
          proxy.getPort(),
          "http",
          realm,
          "basic",
          route.url().toURL(),
          Authenticator.RequestorType.PROXY);
    } catch (MalformedURLException | RuntimeException e) {
      return null;
    }
  }

  private static String encode(PasswordAuthentication login) {
    String pair = login.getUserName() + ":" + String.valueOf(login.getPassword());
    return Base64.getEncoder().encodeToString(pair.getBytes(StandardCharsets.UTF_8));
  }
}
