import java.time.Duration;
import java.util.Optional;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.Outcome;

public class CronJob {
  private static final Duration MIN_HOLD = Duration.ofMinutes(1);

  public static void main(String[] args) throws InterruptedException {
    try (Evermind evermind = Evermind.create()) {
      Optional<HeldLock> lock = evermind.tryLock("nightly-report");
      if (lock.isEmpty()) {
        System.out.println("skipped");
        return;
      }
      long started = System.nanoTime();
      try {
        // The job goes here. A long job must call ensureHeld() between its steps.
        System.out.println("building the report");
        lock.get().recordOutcome(Outcome.SUCCESS);
      } catch (RuntimeException e) {
        lock.get().recordOutcome(Outcome.failure(e));
        throw e;
      } finally {
        Duration rest = MIN_HOLD.minusNanos(System.nanoTime() - started);
        lock.get().release(rest.isNegative() ? Duration.ZERO : rest);
      }
    }
  }
}
