package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;
import sh.evermind.junit.EvermindExtension;

@ExtendWith(EvermindExtension.class)
class PoolTest {
  private static final LockRequest POOL =
      LockRequest.anyOf("pool/a", "pool/b").withLease(Duration.ofHours(1)).withUnlimitedWait();

  @Test
  void futureGetsOnlyTheMemberThatBecomesFree(Evermind evermind) throws Exception {
    try (HeldLock first = evermind.lock(POOL);
        HeldLock second = evermind.lock(POOL)) {
      assertTrue(evermind.tryLock(POOL.withWait(Duration.ZERO)).isEmpty());
      var waiting = evermind.lockAsync(POOL.withLockDelay(Duration.ofSeconds(1)));
      Threads.until(() -> evermind.get(first.key()).orElseThrow().waiting() == 1);
      second.release();
      try (HeldLock third = waiting.get()) {
        assertEquals(List.of(second.key()), third.keys());
      }
    }
  }

  @Test
  void poolIsExclusiveAndNotReentrant(Evermind evermind) {
    assertThrows(IllegalArgumentException.class, POOL::shared);
    assertThrows(IllegalArgumentException.class, () -> POOL.semaphore(2));
    assertThrows(IllegalArgumentException.class, () -> evermind.reentrantLock(POOL));
  }
}
