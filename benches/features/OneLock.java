import java.io.IOException;
import java.net.URI;
import java.net.URLConnection;
import java.nio.charset.StandardCharsets;
import sh.evermind.Evermind;
import sh.evermind.LockRequest;

/** Takes one lock and exits: {@code OneLock evermind|jdk}. */
final class OneLock {
  public static void main(String[] args) throws Exception {
    if (args[0].equals("evermind")) {
      try (var evermind = Evermind.builder().build()) {
        evermind.lock(LockRequest.of("work/java")).close();
      }
    } else {
      post("/lock/acquire");
      post("/lock/release");
    }
  }

  private static void post(String path) throws IOException {
    URLConnection request =
        URI.create(System.getenv("EVERMIND_BASE_URL") + path).toURL().openConnection();
    request.setDoOutput(true);
    request.setRequestProperty("Authorization", "Bearer " + System.getenv("EVERMIND_API_KEY"));
    request.setRequestProperty("Content-Type", "application/json");
    String body = "{\"key\":\"work/java\",\"uuid\":\"u\"}";
    request.getOutputStream().write(body.getBytes(StandardCharsets.UTF_8));
    try (var response = request.getInputStream()) {
      response.readAllBytes();
    }
  }
}
