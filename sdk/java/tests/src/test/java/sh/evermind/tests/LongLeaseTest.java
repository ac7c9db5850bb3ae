package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import sh.evermind.Evermind;
import sh.evermind.Grant;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;
import sh.evermind.errors.InvalidRequestException;
import sh.evermind.junit.EvermindExtension;

@ExtendWith(EvermindExtension.class)
class LongLeaseTest {
  private static final Duration WEEK = Duration.ofDays(7);

  @Test
  void leaseOfAnyLengthIsTrustedForADay(Evermind evermind) throws Exception {
    LockRequest request = LockRequest.of("long");
    for (Duration lease :
        List.of(Duration.ofMillis(1L << 31), LockRequest.NO_EXPIRY, Duration.ofMillis(1L << 32))) {
      request = request.withLease(lease);
      try (HeldLock lock = evermind.lock(request)) {
        assertTrue(evermind.get("long").orElseThrow().expiresIn().toDays() >= 24);
        assertEquals(23, lock.remaining().toHours());
      }
    }
  }

  @Test
  void delayOfAReleaseOutlastsTheLeaseOrIsRefused(Evermind evermind) throws Exception {
    evermind.lock("long-after").release(WEEK);
    assertTrue(evermind.get("long-after").orElseThrow().expiresIn().toDays() >= 6);
    LockRequest shared = LockRequest.of("long-after-shared").shared();
    for (Grant grant : List.of(evermind.lock(shared), evermind.acquire(shared))) {
      assertThrows(InvalidRequestException.class, () -> evermind.release(grant, WEEK));
    }
  }

  @Test
  @Tag("nightly")
  @Timeout(150)
  void lockIsConfirmedEveryMinute(Evermind evermind) throws Exception {
    HeldLock ended = evermind.lock(LockRequest.of("long-ended").withLease(WEEK));
    evermind.release(ended.key(), ended.uuid());
    List<HeldLock> locks =
        List.of(
            evermind.lock(LockRequest.of("longest").withLease(Duration.ofDays(366))),
            evermind.lock(LockRequest.of("no-expiry").withLease(LockRequest.NO_EXPIRY)),
            evermind.lock(LockRequest.of("max-hold").withLease(WEEK).withMaxHold(WEEK)));
    Instant beyondFirstDeadline = Instant.now().plus(locks.get(2).remaining()).plusSeconds(10);
    for (HeldLock lock : locks) {
      Threads.until(() -> Instant.now().plus(lock.remaining()).isAfter(beyondFirstDeadline));
      lock.close();
    }
    Threads.until(() -> !ended.isHeld());
  }
}
