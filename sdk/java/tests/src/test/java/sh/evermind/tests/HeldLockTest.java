package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.function.Executable;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.LockInfo;
import sh.evermind.LockRequest;
import sh.evermind.Session;
import sh.evermind.errors.LockLostException;
import sh.evermind.errors.LockNotAcquiredException;
import sh.evermind.junit.DevCluster;
import sh.evermind.junit.EvermindExtension;

@ExtendWith(EvermindExtension.class)
class HeldLockTest {
  private static final Duration HOUR = Duration.ofHours(1);

  @Test
  void lossInterruptsTheRoutineAndNothingAfterIt(Evermind evermind) throws Exception {
    Session session = evermind.openSession(HOUR);
    assertThrows(
        LockLostException.class,
        () ->
            session.withLock(
                "blocked",
                lock -> {
                  session.close();
                  return new LinkedBlockingQueue<>().take();
                }));

    Session other = evermind.openSession(HOUR);
    assertThrows(
        LockLostException.class,
        () ->
            other.withLock(
                "busy",
                lock -> {
                  other.close();
                  while (!Thread.currentThread().isInterrupted()) {
                    Thread.yield();
                  }
                  return "ignored";
                }));
    assertFalse(Thread.interrupted());
  }

  @Test
  void lossIsThrownByBothTheBlockAndItsClose(Evermind evermind) throws Exception {
    Session session = evermind.openSession(HOUR);
    Executable block =
        () -> {
          try (HeldLock lock = session.lock("twice")) {
            session.close();
            lock.ensureHeld();
          }
        };
    // One shared exception would fail to suppress itself.
    assertEquals(1, assertThrows(LockLostException.class, block).getSuppressed().length);
  }

  @Test
  void blockingCallbackDoesNotStopTheClient(Evermind evermind) throws Exception {
    Session session = evermind.openSession(HOUR);
    CompletableFuture<Void> entered = new CompletableFuture<>();
    CompletableFuture<Void> finish = new CompletableFuture<>();
    session
        .lock("callback")
        .onLost(loss -> {
          entered.complete(null);
          finish.join();
        });
    session.close();
    entered.get();
    evermind.lock("after-callback").close();
    finish.complete(null);
  }

  @Test
  void othersSeeThePrefixOwnerAndMetadata(DevCluster cluster, Evermind other) throws Exception {
    Map<String, ?> metadata = Map.of("note", "é\"😀", "shards", List.of(1, 2));
    try (Evermind evermind = cluster.builder().prefix("team:").owner("ann").build();
        HeldLock lock = evermind.lock(LockRequest.of("k").withLease(HOUR).withMetadata(metadata))) {
      LockInfo info = other.get("team:k").orElseThrow();
      assertEquals(lock.fencingToken(), info.fencingToken());
      assertEquals(metadata, info.metadata());
      LockRequest request = LockRequest.of("team:k").withWait(Duration.ZERO);
      var refusal = assertThrows(LockNotAcquiredException.class, () -> other.lock(request));
      assertTrue(refusal.getMessage().contains("ann"), refusal.getMessage());

      lock.release(HOUR);
      assertTrue(other.get("team:k").orElseThrow().released());
      assertEquals(Optional.empty(), other.observeLeader("team:k").next());
    }
  }
}
