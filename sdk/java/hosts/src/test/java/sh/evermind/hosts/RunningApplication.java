package sh.evermind.hosts;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.regex.Pattern;
import sh.evermind.junit.DevCluster;

/** The {@link Application} in a JVM of its own. */
final class RunningApplication implements AutoCloseable {
  private final Path log;
  private final Process process;

  RunningApplication(DevCluster cluster, Path directory, String... arguments) throws IOException {
    log = directory.resolve("log");
    var builder =
        new ProcessBuilder(
            Path.of(System.getProperty("java.home"), "bin", "java").toString(),
            "-XX:TieredStopAtLevel=1",
            "-XX:+UseSerialGC",
            Application.class.getName(),
            "--server.address=127.0.0.1",
            "--server.port=0",
            "--management.endpoint.health.show-details=always",
            "--spring.lifecycle.timeout-per-shutdown-phase=1s",
            "--evermind.timeout=10s",
            "--evermind.ca-file=" + cluster.caFile().orElseThrow());
    builder.command().addAll(List.of(arguments));
    builder.environment().put("CLASSPATH", System.getProperty("java.class.path"));
    builder.environment().put("EVERMIND_BASE_URL", String.join(",", cluster.endpoints()) + ", ");
    builder.environment().put("EVERMIND_API_KEY", cluster.apiKey());
    process = builder.redirectErrorStream(true).redirectOutput(log.toFile()).start();
  }

  /** Waits for the line {@code name=NUMBER}, and returns the number. */
  long await(String name) throws Exception {
    var line = Pattern.compile("\n" + name + "=(\\d+)\n");
    while (true) {
      var match = line.matcher(output());
      if (match.find()) {
        return Long.parseLong(match.group(1));
      }
      assertTrue(process.isAlive(), output());
      Thread.sleep(200);
    }
  }

  String health() throws Exception {
    var uri = URI.create("http://127.0.0.1:" + await("port") + "/actuator/health/evermind");
    var request = HttpRequest.newBuilder(uri).build();
    return HttpClient.newHttpClient().send(request, BodyHandlers.ofString()).body();
  }

  /** Sends SIGTERM, and waits until the JVM exits. */
  void terminate() throws Exception {
    process.destroy();
    assertEquals(128 + 15, process.waitFor(), output());
  }

  String output() throws IOException {
    return Files.readString(log);
  }

  @Override
  public void close() {
    process.destroyForcibly();
  }
}
