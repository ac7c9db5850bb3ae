package sh.evermind.internal.http;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.ProxySelector;
import java.net.URI;
import java.net.URL;
import java.net.UnknownHostException;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.TimeUnit;

/**
 * The way to one address of a URL.
 *
 * @param address the node's address, which is unresolved if a proxy resolves it
 */
record Route(URI url, String host, InetSocketAddress address, Proxy proxy) {
  /** With one spelling a second, each has left the JVM's cache when it is used again. */
  private static final int SPELLINGS = 64;

  /**
   * Looks up the addresses of a URL, or else the JVM's HTTP proxy for it. It blocks.
   *
   * @param isInDoubt true if an earlier lookup, or one of its addresses, has failed
   */
  static List<Route> resolve(URI url, boolean isInDoubt) throws IOException {
    // Unlike URI, URL accepts an underscore in a host name.
    URL parsed = url.toURL();
    String host = parsed.getHost();
    int port = parsed.getPort() < 0 ? parsed.getDefaultPort() : parsed.getPort();
    ProxySelector selector = ProxySelector.getDefault();
    List<Proxy> proxies = selector == null ? List.of() : selector.select(url);
    if (!proxies.isEmpty() && proxies.get(0).type() == Proxy.Type.HTTP) {
      // The JDK adds the brackets of an IPv6 address itself.
      var address = InetSocketAddress.createUnresolved(host.replaceAll("[\\[\\]]", ""), port);
      return List.of(new Route(url, host, address, proxies.get(0)));
    }
    return Arrays.stream(isInDoubt ? lookUpAgain(host) : InetAddress.getAllByName(host))
        .distinct()
        .map(address -> new Route(url, host, new InetSocketAddress(address, port), Proxy.NO_PROXY))
        .toList();
  }

  boolean usesTls() {
    return url.getScheme().equals("https");
  }

  /** Returns true if a proxy forwards each request, rather than a tunnel. */
  boolean isForwarded() {
    return proxy != Proxy.NO_PROXY && !usesTls();
  }

  /** Returns the request target (RFC 9112, section 3.2). */
  String target(String path) {
    return (isForwarded() ? url.toString() : url.getRawPath()) + path;
  }

  @Override
  public String toString() {
    return proxy.address() instanceof InetSocketAddress via
        ? url + " through the proxy " + via.getHostString() + ":" + via.getPort()
        : url.toString();
  }

  /**
   * The JVM caches addresses for 30 s, which outlasts most leases, and has no API to bypass that.
   * But its cache distinguishes upper and lower case, and DNS does not. The spelling changes each
   * second, so the cache still limits the queries.
   */
  private static InetAddress[] lookUpAgain(String host) throws UnknownHostException {
    int bits = Math.floorMod(TimeUnit.NANOSECONDS.toSeconds(System.nanoTime()), SPELLINGS);
    StringBuilder spelling = new StringBuilder();
    for (char c : host.toCharArray()) {
      spelling.append((bits & 1) == 0 ? Character.toUpperCase(c) : Character.toLowerCase(c));
      bits >>= Character.isLetter(c) ? 1 : 0;
    }
    try {
      return InetAddress.getAllByName(spelling.toString());
    } catch (UnknownHostException e) {
      // Some resolvers, such as that of musl, find a name in the hosts file only in the same case.
      return InetAddress.getAllByName(host);
    }
  }
}
