package sh.evermind.internal.http;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.ProxySelector;
import java.net.URI;
import java.net.URL;
import java.util.Arrays;
import java.util.List;

/**
 * The way to one address of a URL.
 *
 * @param address the node's address, which is unresolved if a proxy resolves it
 */
record Route(URI url, String host, InetSocketAddress address, Proxy proxy) {
  /** Looks up the addresses of a URL, or else the JVM's HTTP proxy for it. It blocks. */
  static List<Route> resolve(URI url) throws IOException {
    // Unlike URI, URL accepts an underscore in a host name.
    URL parsed = url.toURL();
    String host = parsed.getHost();
    int port = parsed.getPort() < 0 ? parsed.getDefaultPort() : parsed.getPort();
    ProxySelector selector = ProxySelector.getDefault();
    List<Proxy> proxies = selector == null ? List.of() : selector.select(url);
    if (!proxies.isEmpty() && proxies.get(0).type() == Proxy.Type.HTTP) {
      var address = InetSocketAddress.createUnresolved(host, port);
      return List.of(new Route(url, host, address, proxies.get(0)));
    }
    return Arrays.stream(InetAddress.getAllByName(host))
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
}
