package sh.evermind.tests;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ProxySelector;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.List;

/** An HTTP proxy that connects each {@code CONNECT} request to one local port. */
final class Tunnel implements AutoCloseable {
  private static final String CHALLENGE =
      "HTTP/1.1 407 Sign in\r\nProxy-Authenticate: Basic realm=\"office\"\r\nConnection: close\r\n\r\n";

  private final ServerSocket listener = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"));

  Tunnel(int port) throws IOException {
    this(port, () -> {});
  }

  /** Runs a task before each connection opens, which may block. */
  Tunnel(int port, Runnable onConnect) throws IOException {
    this(port, onConnect, null);
  }

  /** Requires these Basic credentials, unless they are null. */
  Tunnel(int port, Runnable onConnect, String credentials) throws IOException {
    Threads.start(() -> {
      while (true) {
        Socket client = listener.accept();
        Threads.start(() -> forward(client, port, onConnect, credentials));
      }
    });
  }

  ProxySelector selector() {
    return ProxySelector.of((InetSocketAddress) listener.getLocalSocketAddress());
  }

  @Override
  public void close() throws IOException {
    listener.close();
  }

  private static long forward(Socket client, int port, Runnable onConnect, String credentials)
      throws IOException {
    try (client;
        Socket node = new Socket("127.0.0.1", port)) {
      var head =
          new BufferedReader(
              new InputStreamReader(client.getInputStream(), StandardCharsets.US_ASCII));
      List<String> lines = head.lines().takeWhile(line -> !line.isEmpty()).toList();
      if (credentials != null
          && lines.stream().noneMatch(("Proxy-Authorization: " + credentials)::equalsIgnoreCase)) {
        client.getOutputStream().write(CHALLENGE.getBytes(StandardCharsets.US_ASCII));
        return 0;
      }
      onConnect.run();
      client.getOutputStream().write("HTTP/1.1 200 OK\r\n\r\n".getBytes(StandardCharsets.US_ASCII));
      Threads.start(() -> node.getInputStream().transferTo(client.getOutputStream()));
      return client.getInputStream().transferTo(node.getOutputStream());
    }
  }
}
