package sh.evermind.spring;

import java.io.Closeable;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.FutureTask;

/** A TCP proxy to a node, to cut off one client. */
final class Link implements Closeable {
  private final ServerSocket listener = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"));
  private final List<Socket> sockets = new CopyOnWriteArrayList<>();

  Link(String endpoint) throws IOException {
    URI node = URI.create(endpoint);
    start(() -> {
      while (true) {
        connect(listener.accept(), node);
      }
    });
  }

  String endpoint() {
    return "http://127.0.0.1:" + listener.getLocalPort();
  }

  /** Closes all connections, and refuses new connections. */
  synchronized void cut() throws IOException {
    listener.close();
    for (Socket socket : sockets) {
      socket.close();
    }
  }

  @Override
  public void close() throws IOException {
    cut();
  }

  private synchronized void connect(Socket client, URI node) throws IOException {
    if (listener.isClosed()) {
      client.close();
      return;
    }
    var server = new Socket(node.getHost(), node.getPort());
    sockets.addAll(List.of(client, server));
    start(() -> client.getInputStream().transferTo(server.getOutputStream()));
    start(() -> server.getInputStream().transferTo(client.getOutputStream()));
  }

  /** Runs a task until its socket closes. */
  private static void start(Callable<?> task) {
    new Thread(new FutureTask<>(task)).start();
  }
}
