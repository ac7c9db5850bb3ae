package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static sh.evermind.tests.Threads.until;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutionException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;
import sh.evermind.errors.EvermindException;
import sh.evermind.junit.EvermindExtension;
import sh.evermind.tests.Threads.Running;

/** More waiters than the client sends to the cluster: 64 for one lock, and 256 in all. */
@ExtendWith(EvermindExtension.class)
class WaitersTest {
  @Test
  void surplusWaitersAreServedLater(Evermind evermind) throws Exception {
    HeldLock held = evermind.lock(request("crowd"));
    List<Running<Boolean>> waiters = startWaiters(evermind, "crowd", 70);
    assertTrue(evermind.tryLock(request("crowd").withWait(Duration.ofMillis(50))).isEmpty());
    assertEquals(64, evermind.get("crowd").orElseThrow().waiting());

    Running<Boolean> last = waiters.remove(69);
    last.thread().interrupt();
    assertInstanceOf(InterruptedException.class, failure(last));
    held.close();
    for (var waiter : waiters) {
      waiter.result().get();
    }
    until(() -> evermind.get("crowd").isEmpty());
  }

  @Test
  void lockWithoutASlotIsStillGrantedAndCloseEndsAllWaits(Evermind evermind, Evermind other)
      throws Exception {
    List<Running<Boolean>> waiters = new ArrayList<>();
    for (int i = 0; i < 4; i++) {
      other.acquire(request("full-" + i));
      waiters.addAll(startWaiters(evermind, "full-" + i, 65));
    }
    HeldLock held = other.lock(request("no-slot"));
    Running<Boolean> polling = startWaiter(evermind, "no-slot");
    assertTrue(evermind.tryLock(request("no-slot").withWait(Duration.ofMillis(50))).isEmpty());
    assertEquals(0, other.get("no-slot").orElseThrow().waiting());
    held.close();
    polling.result().get();

    evermind.close();
    for (var waiter : waiters) {
      assertEquals(
          "client_closed", assertInstanceOf(EvermindException.class, failure(waiter)).code());
    }
  }

  private static LockRequest request(String key) {
    return LockRequest.of(key).withLease(Duration.ofHours(1)).withUnlimitedWait();
  }

  private static List<Running<Boolean>> startWaiters(Evermind evermind, String key, int count)
      throws Exception {
    List<Running<Boolean>> waiters = new ArrayList<>();
    while (waiters.size() < count) {
      waiters.add(startWaiter(evermind, key));
    }
    until(() -> evermind.get(key).orElseThrow().waiting() >= 64);
    return waiters;
  }

  private static Running<Boolean> startWaiter(Evermind evermind, String key) {
    Running<Boolean> waiter = Threads.start(() -> evermind.lock(request(key)).release());
    while (waiter.thread().isAlive() && waiter.thread().getState() != Thread.State.WAITING) {
      Thread.yield();
    }
    return waiter;
  }

  private static Throwable failure(Running<?> waiter) {
    return assertThrows(ExecutionException.class, waiter.result()::get).getCause();
  }
}
