package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static sh.evermind.tests.Threads.until;

import java.time.Duration;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.logging.Filter;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.Session;
import sh.evermind.errors.LockLostException;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;

/** The application's thread pools, log handlers and callbacks. */
@ExtendWith(EvermindExtension.class)
class HostTest {
  private final Logger logger = Logger.getLogger("sh.evermind");

  @AfterEach
  void removeFilter() {
    logger.setFilter(null);
  }

  @Test
  void callWorksInASaturatedPool(Evermind evermind) throws Exception {
    var factory = ForkJoinPool.defaultForkJoinWorkerThreadFactory;
    var pool = new ForkJoinPool(1, factory, null, false, 1, 1, 1, null, 1, TimeUnit.SECONDS);
    try {
      FutureTask<Boolean> task = new FutureTask<>(() -> evermind.lock("saturated").release());
      pool.execute(task);
      task.get();
    } finally {
      pool.shutdown();
    }
  }

  @Test
  void errorOfACallbackIsLogged(Evermind evermind) throws Exception {
    CompletableFuture<Throwable> logged = new CompletableFuture<>();
    logger.setFilter(record -> record.getThrown() != null && !logged.complete(record.getThrown()));
    Session session = evermind.openSession(Duration.ofHours(1));
    Error error = new AssertionError();
    session.onEnd(loss -> {
      throw error;
    });
    session.close();
    assertEquals(error, logged.get());
  }

  @Test
  void blockedLogHandlerTakesOneThreadAndDoesNotStopTheClient(Evermind evermind) throws Exception {
    CompletableFuture<Void> unblock = new CompletableFuture<>();
    Filter blocking = record -> unblock.join() != null;
    logger.setFilter(blocking);
    try {
      int before = Thread.activeCount();
      for (int i = 0; i < 30; i++) {
        HeldLock lock = evermind.lock("logged");
        evermind.release(lock.key(), lock.uuid());
        assertThrows(LockLostException.class, lock::close);
      }
      assertTrue(Thread.activeCount() < before + 20);
    } finally {
      unblock.complete(null);
    }
  }

  @Test
  @Tag("nightly")
  void droppedLockIsAWarningAndStaysHeld(Evermind evermind) throws Exception {
    Queue<String> messages = new ConcurrentLinkedQueue<>();
    logger.setFilter(record -> !messages.add(record.getMessage()));
    evermind.lock("dropped");
    until(() -> {
      System.gc();
      return messages.stream().anyMatch(text -> text.contains("\"dropped\" was garbage-collected"));
    });
    assertTrue(evermind.get("dropped").isPresent());
  }

  @Test
  @Tag("nightly")
  void fullHeapInterruptsTheRoutineAndTheClientRecovers(DevCluster cluster) throws Exception {
    String output =
        ReadmeTest.run(FullHeap.class.getName(), cluster, "-Xmx24m", "-XX:+UseSerialGC");
    assertTrue(output.contains("interrupted while full: true"), output);
    assertTrue(output.contains("the other lock is renewed"), output);
  }
}
