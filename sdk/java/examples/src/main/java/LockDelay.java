import java.time.Duration;
import java.util.List;
import sh.evermind.Evermind;
import sh.evermind.LockRequest;

/** Works under a lock that stays closed for 15 s after its holder has failed. */
public class LockDelay {
  public static void main(String[] args) throws InterruptedException {
    var request =
        LockRequest.of("service/reports")
            .withLease(Duration.ofSeconds(30))
            .withLockDelay(Duration.ofSeconds(15))
            .withUnlimitedWait();
    try (var evermind = Evermind.create();
        var lock = evermind.lock(request)) {
      for (var report : List.of("sales", "stock")) {
        lock.ensureHeld(); // Stops the work if the lock is lost.
        System.out.println("building " + report + " with fencing token " + lock.fencingToken());
      }
    }
  }
}
