package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import sh.evermind.Evermind;
import sh.evermind.LockRequest;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;

@ExtendWith(EvermindExtension.class)
@Tag("nightly")
class VirtualThreadsTest {
  /** Occupies the only carrier while other virtual threads are in the middle of their calls. */
  public static void main(String[] arguments) throws Exception {
    var threads = Executors.newVirtualThreadPerTaskExecutor();
    Evermind evermind = Evermind.builder().timeout(Duration.ofMinutes(2)).build();
    for (int round = 0; round < 20; round++) {
      List<Future<?>> calls = new ArrayList<>();
      for (int caller = 0; caller < 200; caller++) {
        LockRequest request = LockRequest.of("virtual-" + caller).withLease(Duration.ofHours(1));
        calls.add(threads.submit(() -> evermind.lock(request).release()));
      }
      Future<?> busy =
          threads.submit(
              () -> spinUntilDone(Threads.start(() -> evermind.get("virtual")).result()));
      busy.get();
      for (Future<?> call : calls) {
        call.get();
      }
    }
    threads
        .submit(() -> {
          try (evermind) {
            var lock = evermind.lock(LockRequest.of("virtual").withLease(Duration.ofHours(1)));
            lock.onLost(loss -> lock.releaseAsync());
            return lock;
          }
        })
        .get();
  }

  @Test
  @Timeout(300)
  void busyCarrierDoesNotStallTheClient(DevCluster cluster, Evermind other) throws Exception {
    ReadmeTest.run(
        VirtualThreadsTest.class.getName(), cluster, "-Djdk.virtualThreadScheduler.parallelism=1");
    assertTrue(other.get("virtual").isEmpty(), "closing waits for the release");
  }

  /**
   * A stalled call stays stalled while this thread spins, so the test needs no measure of speed.
   */
  private static Object spinUntilDone(Future<?> call) throws Exception {
    while (!call.isDone()) {
      Thread.onSpinWait();
    }
    return call.get();
  }
}
