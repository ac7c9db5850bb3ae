package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static sh.evermind.tests.Threads.until;

import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import sh.evermind.junit.DevCluster;

class DevClusterTest {
  /** Starts a cluster, and waits to be killed. */
  public static void main(String[] arguments) throws Exception {
    DevCluster.start();
    System.out.println("ready");
    System.in.read();
  }

  @Test
  void killedJvmLeavesNoProcess(@TempDir Path temporary) throws Exception {
    ProcessBuilder builder = Threads.java(DevClusterTest.class.getName());
    builder.command().add(1, "-Djava.io.tmpdir=" + temporary);
    Process jvm = builder.start();
    List<ProcessHandle> processes;
    try {
      assertEquals("ready", jvm.inputReader().readLine());
      processes = jvm.descendants().toList();
    } finally {
      jvm.toHandle().destroyForcibly();
    }
    assertFalse(processes.isEmpty());
    // A zombie counts as alive, but has no command.
    until(() -> processes.stream().allMatch(process -> process.info().command().isEmpty()));
  }

  @Test
  void failedStartShowsTheOutput() {
    var failure = assertThrows(IllegalStateException.class, () -> DevCluster.start("--unknown"));
    assertTrue(failure.getMessage().contains("--unknown"), failure.getMessage());
  }
}
