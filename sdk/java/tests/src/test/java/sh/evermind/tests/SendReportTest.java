package sh.evermind.tests;

// [start test]
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.LockRequest;
import sh.evermind.errors.LockLostException;
import sh.evermind.junit.EvermindExtension;

@ExtendWith(EvermindExtension.class)
class SendReportTest {
  interface Sender {
    void send(int page, HeldLock lock) throws Exception;
  }

  // The code under test.
  static void sendReport(Evermind evermind, String customer, Sender sender) throws Exception {
    LockRequest request = LockRequest.of("report/" + customer).withLease(Duration.ofSeconds(3));
    Optional<HeldLock> free = evermind.tryLock(request);
    if (free.isEmpty()) {
      return;
    }
    try (HeldLock lock = free.get()) {
      for (int page = 1; page <= 3; page++) {
        lock.ensureHeld();
        sender.send(page, lock);
      }
    }
  }

  @Test
  void skipsTheReportWhileAnotherWorkerSendsIt(Evermind evermind, Evermind other) throws Exception {
    List<Integer> sent = new ArrayList<>();
    HeldLock rival = other.lock("report/acme");
    sendReport(evermind, "acme", (page, lock) -> sent.add(page));
    assertEquals(List.of(), sent);

    rival.release();
    sendReport(evermind, "acme", (page, lock) -> sent.add(page));
    assertEquals(List.of(1, 2, 3), sent);
  }

  @Test
  void stopsWhenTheLockIsLost(Evermind evermind, Evermind other) {
    List<Integer> sent = new ArrayList<>();
    Sender sendAndLoseLock =
        (page, lock) -> {
          sent.add(page);
          CountDownLatch lost = new CountDownLatch(1);
          lock.onLost(loss -> lost.countDown());
          other.release(lock.key(), lock.uuid());
          assertTrue(lost.await(30, TimeUnit.SECONDS));
        };
    assertThrows(LockLostException.class, () -> sendReport(evermind, "globex", sendAndLoseLock));
    assertEquals(List.of(1), sent);
  }
}
// [end test]
