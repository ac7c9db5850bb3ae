import java.time.Duration;
import sh.evermind.Evermind;
import sh.evermind.LockRequest;
import sh.evermind.errors.LockNotAcquiredException;

/** Works under a lock that renews itself, and gives up if the lock stays busy. */
public class RenewingLock {
  public static void main(String[] args) throws InterruptedException {
    var request =
        LockRequest.of("invoices")
            .withLease(Duration.ofSeconds(30))
            .withWait(Duration.ofSeconds(2));
    try (var evermind = Evermind.create();
        var lock = evermind.lock(request)) {
      for (int batch = 1; batch <= 2; batch++) {
        lock.ensureHeld(); // Stops the work if the lock is lost.
        System.out.println("sending batch " + batch + " with fencing token " + lock.fencingToken());
      }
    } catch (LockNotAcquiredException busy) {
      // An outage or a lost lock is a different exception, and must not pass for a busy lock.
      System.out.println("another process holds the lock");
    }
  }
}
