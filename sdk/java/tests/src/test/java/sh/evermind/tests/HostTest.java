package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.logging.Filter;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import sh.evermind.Evermind;
import sh.evermind.Session;
import sh.evermind.internal.http.Transport;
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
    session.onEnd(
        loss -> {
          throw error;
        });
    session.close();
    assertEquals(error, logged.get());
  }

  @Test
  void blockedLogHandlerTakesOneThreadAndDoesNotStopTheLoop() throws Exception {
    CompletableFuture<Void> unblock = new CompletableFuture<>();
    Filter blocking = record -> unblock.join() != null;
    logger.setFilter(blocking);
    Transport transport = new Transport(List.of("http://127.0.0.1:1"), "key", null);
    try {
      int before = Thread.activeCount();
      for (int i = 0; i < 100; i++) {
        transport.loop.logLater(System.Logger.Level.WARNING, "a loss");
      }
      assertTrue(Thread.activeCount() < before + 50);
      transport.loop.execute(
          () -> {
            throw new IllegalStateException();
          });
      CompletableFuture<Void> ran = new CompletableFuture<>();
      transport.loop.execute(() -> ran.complete(null));
      ran.get();
    } finally {
      unblock.complete(null);
      transport.stop();
    }
  }
}
