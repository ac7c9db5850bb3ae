package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static sh.evermind.tests.Threads.until;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import sh.evermind.Evermind;
import sh.evermind.Grant;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;
import sh.evermind.Locker;
import sh.evermind.errors.EvermindException;
import sh.evermind.errors.LockLostException;
import sh.evermind.errors.LockNotFoundException;
import sh.evermind.junit.EvermindExtension;

@ExtendWith(EvermindExtension.class)
class FuturesTest {
  private static final Duration HOUR = Duration.ofHours(1);

  @Test
  void plainCallsHaveFutures(Evermind evermind) throws Exception {
    Grant grant = evermind.acquireAsync(request("future")).get();
    assertTrue(evermind.extendAsync(grant.key(), grant.uuid(), HOUR).get().compareTo(HOUR) > 0);
    assertEquals(Optional.empty(), evermind.tryLockAsync(LockRequest.of("future")).get());
    evermind.releaseAsync(grant.key(), grant.uuid()).get();
    assertEquals(Optional.empty(), evermind.getAsync("future").get());
    var again = evermind.releaseAsync(grant.key(), grant.uuid());
    assertInstanceOf(
        LockNotFoundException.class, assertThrows(ExecutionException.class, again::get).getCause());
  }

  @Test
  void timeoutOfTheFutureEndsTheWait(Evermind evermind) throws Exception {
    HeldLock held = evermind.lock(request("timeout"));
    var waiting = evermind.lockAsync(request("timeout"));
    until(() -> evermind.get("timeout").orElseThrow().waiting() == 1);
    waiting.orTimeout(1, TimeUnit.MILLISECONDS);
    until(() -> evermind.get("timeout").orElseThrow().waiting() == 0);
    held.close();
  }

  @Test
  void cancellationAtAnyTimeLeavesNoLock(Evermind evermind) throws Exception {
    for (int n = 0; n < 40; n++) {
      var future = evermind.lockAsync(request("race"));
      LockSupport.parkNanos(n * 100_000L);
      if (!future.cancel(false)) {
        future.thenCompose(HeldLock::releaseAsync).get();
      }
    }
    evermind.lock(request("race")).close();
  }

  @Test
  void routineThatReturnsAnIncompleteFutureIsRefusedAndFreesNoLock(Evermind evermind)
      throws Exception {
    var pending = new CompletableFuture<String>();
    for (Object work :
        List.of(pending, pending.minimalCompletionStage(), new FutureTask<>(() -> 1))) {
      String key = "unfinished-" + work.getClass().getSimpleName();
      var lock = new CompletableFuture<HeldLock>();
      Locker.Routine<Object, RuntimeException> routine =
          held -> {
            lock.complete(held);
            return work;
          };
      assertThrows(IllegalStateException.class, () -> evermind.withLock(request(key), routine));
      assertTrue(evermind.get(key).isPresent());
      assertThrows(LockLostException.class, lock.get()::close);
    }
    pending.complete("done");
    assertEquals("done", evermind.withLock("finished", lock -> pending).get());
  }

  @Test
  void stageMayMakeABlockingCall(Evermind evermind) throws Exception {
    assertTrue(evermind.lockAsync(request("stage")).thenApply(HeldLock::release).get());
  }

  @Test
  void moreStagesThanThreadsMayWaitForAnotherCall(Evermind evermind) throws Exception {
    HeldLock writer = evermind.lock(request("stages"));
    CountDownLatch poolIsFull = new CountDownLatch(8);
    CompletableFuture<Void> proceed = new CompletableFuture<>();
    var stages = new CompletableFuture<?>[10];
    for (int i = 0; i < stages.length; i++) {
      stages[i] =
          evermind
              .lockAsync(request("stages").shared())
              .thenAccept(lock -> {
                poolIsFull.countDown();
                proceed.join();
                lock.releaseAsync().join();
              });
    }
    writer.close();
    poolIsFull.await();
    proceed.complete(null);
    CompletableFuture.allOf(stages).get();
  }

  @Test
  void closeFailsPendingAndLaterFutures(Evermind evermind, Evermind other) throws Exception {
    HeldLock held = other.lock(request("closed"));
    var pending = evermind.lockAsync(request("closed"));
    evermind.close();
    held.close();
    for (var future : List.of(pending, evermind.lockAsync(request("closed")))) {
      Throwable cause = assertThrows(ExecutionException.class, future::get).getCause();
      assertEquals("client_closed", assertInstanceOf(EvermindException.class, cause).code());
    }
  }

  private static LockRequest request(String key) {
    return LockRequest.of(key).withLease(HOUR).withUnlimitedWait();
  }
}
