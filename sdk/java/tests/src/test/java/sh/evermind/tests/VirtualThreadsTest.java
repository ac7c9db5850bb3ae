package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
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
    var threads =
        (ExecutorService) Executors.class.getMethod("newVirtualThreadPerTaskExecutor").invoke(null);
    Evermind evermind = Evermind.builder().timeout(Duration.ofSeconds(30)).build();
    for (int round = 0; round < 20; round++) {
      for (int caller = 0; caller < 200; caller++) {
        String key = "virtual-" + round + "-" + caller;
        threads.submit(() -> evermind.lock(key).release());
      }
      Future<?> busy =
          threads.submit(
              () -> spinUntilDone(Threads.start(() -> evermind.get("virtual")).result()));
      busy.get();
    }
    threads
        .submit(
            () -> {
              try (evermind) {
                return evermind.lock(LockRequest.of("virtual").withLease(Duration.ofHours(1)));
              }
            })
        .get();
  }

  @Test
  void busyCarrierDoesNotStallTheClient(DevCluster cluster, Evermind other) throws Exception {
    ReadmeTest.run(
        VirtualThreadsTest.class.getName(), cluster, "-Djdk.virtualThreadScheduler.parallelism=1");
    assertTrue(other.get("virtual").isEmpty(), "closing releases the locks of its thread");
  }

  private static void spinUntilDone(Future<?> call) {
    long start = System.nanoTime();
    while (!call.isDone()) {
      if (System.nanoTime() - start > TimeUnit.SECONDS.toNanos(10)) {
        throw new AssertionError("the call of a platform thread is stalled");
      }
      Thread.onSpinWait();
    }
  }
}
