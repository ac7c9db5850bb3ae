package sh.evermind.tests;

import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.junit.EvermindExtension;

@ExtendWith(EvermindExtension.class)
class ReportTest {
  @Test
  void secondWorkerSkipsTheReport(Evermind first, Evermind second) throws Exception {
    HeldLock lock = first.lock("weekly-report");
    try (lock) {
      assertTrue(second.tryLock("weekly-report").isEmpty());
    }
  }
}
