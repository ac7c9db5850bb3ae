package sh.evermind.junit;

import com.grack.nanojson.JsonObject;
import com.grack.nanojson.JsonParser;
import com.grack.nanojson.JsonParserException;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.stream.Stream;
import sh.evermind.Evermind;

/**
 * A running {@code evermind dev} on free ports of the loopback interface. It does not need JUnit.
 *
 * <p>The binary is {@code EVERMIND_BIN}, or else {@code evermind} in the {@code PATH}. It does not
 * see the user's configuration or {@code EVERMIND_*} variables. It stops with {@link #close} or
 * when the JVM exits, and on systems with {@code /bin/sh} also when the JVM is killed.
 *
 * <p>{@code EVERMIND_WORKER_THREADS} is the exception, and sets the worker threads of the nodes.
 */
public final class DevCluster implements AutoCloseable {
  private static final int START_MAX_SECONDS = 60;
  private static final int STOP_MAX_SECONDS = 15;

  /** Runs a command, and stops it at the end of stdin, which even SIGKILL of the JVM causes. */
  private static final String SUPERVISOR =
      "exec 3<&0; (read -r _ <&3; kill $$) >/dev/null 2>&1 & exec \"$@\" 3<&-";

  private static final boolean IS_SUPERVISED = Files.isExecutable(Path.of("/bin/sh"));

  private final Path directory;
  private final Process process;
  private final Thread shutdownHook = new Thread(this::stop, "evermind-dev-stop");
  private JsonObject ready;

  private DevCluster(Path directory, Process process) {
    this.directory = directory;
    this.process = process;
  }

  /**
   * Starts one node, and waits for up to 60 s until it is ready.
   *
   * @param arguments further arguments of {@code evermind dev}, such as {@code "--tls"} or {@code
   *     "--nodes", "3"}
   * @throws IllegalStateException if the cluster does not start. The message has its output.
   */
  public static DevCluster start(String... arguments) {
    List<String> command = new ArrayList<>();
    if (IS_SUPERVISED) {
      command.addAll(List.of("/bin/sh", "-c", SUPERVISOR, "sh"));
    }
    String binary = System.getenv().getOrDefault("EVERMIND_BIN", "");
    command.add(binary.isBlank() ? "evermind" : binary);
    command.addAll(List.of("dev", "--port", "0", "--json"));
    command.addAll(List.of(arguments));
    if (command.stream().noneMatch(word -> word.startsWith("--nodes"))) {
      command.addAll(List.of("--nodes", "1"));
    }
    try {
      Path directory = Files.createTempDirectory("evermind-junit-");
      ProcessBuilder builder = new ProcessBuilder(command);
      var names = builder.environment().keySet();
      names.removeIf(
          name -> name.startsWith("EVERMIND_") && !name.equals("EVERMIND_WORKER_THREADS"));
      builder.environment().put("XDG_CONFIG_HOME", directory.toString());
      builder.environment().put("XDG_RUNTIME_DIR", directory.toString());
      builder.redirectError(directory.resolve("stderr").toFile());
      DevCluster cluster = new DevCluster(directory, builder.start());
      Runtime.getRuntime().addShutdownHook(cluster.shutdownHook);
      cluster.awaitReady();
      return cluster;
    } catch (IOException e) {
      throw failure(e.toString(), e);
    }
  }

  /** Returns the URLs of the nodes. */
  public List<String> endpoints() {
    return ready.getArray("endpoints").stream().map(String.class::cast).toList();
  }

  /** Returns an API key of the cluster. */
  public String apiKey() {
    return ready.getString("apiKey");
  }

  /** Returns the licence key, which creates further API keys. */
  public String licenceKey() {
    return ready.getString("licenceKey");
  }

  /** Returns the token for the routes under {@code /admin}. */
  public String adminToken() {
    return ready.getString("adminToken");
  }

  /** Returns the CA certificate of a cluster that was started with {@code --tls}. */
  public Optional<Path> caFile() {
    return Optional.ofNullable(ready.getString("caFile")).map(Path::of);
  }

  /**
   * Returns a builder that has the cluster's endpoints, API key and CA certificate. Its timeout is
   * 30 s, so that a busy machine fails no call.
   */
  public Evermind.Builder builder() {
    Evermind.Builder builder = Evermind.builder().endpoints(endpoints()).apiKey(apiKey());
    caFile().ifPresent(builder::caFile);
    return builder.timeout(Duration.ofSeconds(30));
  }

  /** Stops the cluster and deletes its data. It is killed if it has not stopped after 15 s. */
  @Override
  public void close() {
    stop();
    try {
      Runtime.getRuntime().removeShutdownHook(shutdownHook);
    } catch (IllegalStateException e) {
      // The JVM is already exiting.
    }
  }

  private void awaitReady() throws IOException {
    FutureTask<String> line = new FutureTask<>(process.inputReader()::readLine);
    new Thread(line, "evermind-dev-start").start();
    try {
      String json = line.get(START_MAX_SECONDS, TimeUnit.SECONDS);
      ready = JsonParser.object().from(Objects.requireNonNullElse(json, ""));
    } catch (ExecutionException | TimeoutException | JsonParserException | InterruptedException e) {
      String output = Files.readString(directory.resolve("stderr")).strip();
      close();
      if (e instanceof InterruptedException) {
        Thread.currentThread().interrupt();
      }
      throw failure(output, e);
    }
  }

  private synchronized void stop() {
    if (!Files.exists(directory)) {
      return;
    }
    try {
      if (IS_SUPERVISED) {
        process.getOutputStream().close();
      } else {
        process.destroy();
      }
      process.waitFor(STOP_MAX_SECONDS, TimeUnit.SECONDS);
    } catch (IOException e) {
      // The process is killed below.
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
    process.destroyForcibly();
    try (Stream<Path> paths = Files.walk(directory)) {
      paths.sorted(Comparator.reverseOrder()).forEach(path -> path.toFile().delete());
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  private static IllegalStateException failure(String why, Exception cause) {
    String hint = "\nhint: put evermind in the PATH, or set EVERMIND_BIN";
    return new IllegalStateException("evermind dev did not start: " + why + hint, cause);
  }
}
