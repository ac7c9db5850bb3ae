package sh.evermind.tests;

import static java.nio.charset.StandardCharsets.US_ASCII;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import org.junit.jupiter.api.Test;
import sh.evermind.Evermind;

/** A faulty proxy sends two responses to each request. */
class SurplusResponseTest {
  @Test
  void surplusResponseDoesNotAnswerTheNextRequest() throws Exception {
    try (ServerSocket proxy = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"));
        Evermind evermind =
            Evermind.builder()
                .endpoints("http://127.0.0.1:" + proxy.getLocalPort())
                .apiKey("key")
                .timeout(Duration.ofMinutes(10))
                .build()) {
      Threads.start(() -> {
        while (true) {
          Socket client = proxy.accept();
          Threads.start(() -> respondTwice(client));
        }
      });
      evermind.get("first");
      assertDoesNotThrow(() -> evermind.get("second"));
    }
  }

  private static Void respondTwice(Socket client) throws IOException {
    String responses = error(404, "lock_not_found") + error(403, "forbidden");
    try (client) {
      var requests = new BufferedReader(new InputStreamReader(client.getInputStream(), US_ASCII));
      while (requests.lines().anyMatch(String::isEmpty)) {
        client.getOutputStream().write(responses.getBytes(US_ASCII));
      }
      return null;
    }
  }

  private static String error(int status, String code) {
    String body = "{\"code\":\"" + code + "\"}";
    return "HTTP/1.1 " + status + " Error\r\nContent-Length: " + body.length() + "\r\n\r\n" + body;
  }
}
