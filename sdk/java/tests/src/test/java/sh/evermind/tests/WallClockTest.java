package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static sh.evermind.tests.Threads.until;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;
import sh.evermind.Evermind;
import sh.evermind.Grant;
import sh.evermind.LockRequest;
import sh.evermind.Session;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;

/** Runs a JVM under libfaketime, which reads the offset of the wall clock from a file. */
@ExtendWith(EvermindExtension.class)
@Tag("nightly")
class WallClockTest {
  private static final String OFFSET_FILE = "FAKETIME_TIMESTAMP_FILE";
  private static final List<String> KEYS = List.of("step-lease", "step-plain", "step-session");

  public static void main(String[] arguments) throws Exception {
    try (Evermind evermind = Evermind.builder().timeout(Duration.ofSeconds(30)).build();
        Session session = evermind.openSession(Duration.ofHours(1))) {
      for (String key : KEYS) {
        evermind.acquire(request(key).withLease(Duration.ofHours(1)).withUuid("rival"));
      }
      List<CompletableFuture<? extends Grant>> waits =
          List.of(
              evermind.lockAsync(request(KEYS.get(0))),
              evermind.acquireAsync(request(KEYS.get(1))),
              session.lockAsync(request(KEYS.get(2)).withMaxHold(Duration.ofMinutes(5))));
      for (String key : KEYS) {
        until(() -> evermind.get(key).orElseThrow().waiting() == 1);
      }
      Instant before = Instant.now();
      Files.writeString(Path.of(System.getenv(OFFSET_FILE)), "+600\n");
      assertTrue(Instant.now().isAfter(before.plusSeconds(500)), "libfaketime is missing");
      for (int i = 0; i < KEYS.size(); i++) {
        evermind.release(KEYS.get(i), "rival");
        Grant grant = waits.get(i).get();
        assertFalse(grant.remaining().isZero(), grant.key());
        evermind.release(grant, Duration.ZERO);
      }
    }
  }

  @Test
  void waitOutlastsAForwardStep(DevCluster cluster, @TempDir Path directory) throws Exception {
    Path offset = Files.writeString(directory.resolve("offset"), "+0\n");
    ProcessBuilder builder = Threads.java(WallClockTest.class.getName());
    builder
        .environment()
        .putAll(
            Map.ofEntries(
                Map.entry("EVERMIND_BASE_URL", cluster.endpoints().get(0)),
                Map.entry("EVERMIND_API_KEY", cluster.apiKey()),
                Map.entry("LD_PRELOAD", "/usr/$LIB/faketime/libfaketimeMT.so.1"),
                Map.entry("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
                Map.entry("FAKETIME_FORCE_MONOTONIC_FIX", "0"),
                Map.entry("FAKETIME_NO_CACHE", "1"),
                Map.entry(OFFSET_FILE, offset.toString())));
    Path log = directory.resolve("log");
    Process process = builder.redirectOutput(log.toFile()).start();
    try {
      assertEquals(0, process.waitFor(), Files.readString(log));
    } finally {
      process.destroyForcibly();
    }
  }

  private static LockRequest request(String key) {
    return LockRequest.of(key).withWait(Duration.ofMinutes(1));
  }
}
